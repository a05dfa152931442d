package bugs

import (
	"os"
	"regexp"
	"testing"
)

func TestAcceptedFailuresAreTracedAndNarrow(t *testing.T) {
	open, err := os.ReadFile("../../../regress/OPEN.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range accepted {
		traced := regexp.MustCompile(`\| \[` + a.finding + `\].*\| Traced`).Match(open)
		if !traced || a.reason == "" || len(a.stream) < 2 {
			t.Errorf("%s needs a traced row in OPEN.md, a reason, and two conditions", a.finding)
		}
	}
}
