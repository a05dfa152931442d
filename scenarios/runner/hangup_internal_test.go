package runner

import "testing"

func TestSuiteSurvivesAHangup(t *testing.T) {
	out, err := ignoringHangups(t.Context(), "sh", "-c", "kill -HUP $$; echo alive").Output()
	if string(out) != "alive\n" {
		t.Errorf("the command printed %q: %v", out, err)
	}
}
