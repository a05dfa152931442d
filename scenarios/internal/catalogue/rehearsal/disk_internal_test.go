package rehearsal

import (
	"os"
	"strings"
	"testing"
)

// TestGuideShowsRehearsedCommands checks that the manual has the commands that the rehearsal runs, line for line.
func TestGuideShowsRehearsedCommands(t *testing.T) {
	const guide = "../../../../docs/troubleshoot.md"
	page, err := os.ReadFile(guide)
	if err != nil {
		t.Fatal(err)
	}
	for _, commands := range []string{unmountDisk, mountDisk, setStoreAside} {
		if !strings.Contains(string(page), "\n"+commands+"\n") {
			t.Errorf("%s lacks these commands of the rehearsal:\n%s", guide, commands)
		}
	}
}
