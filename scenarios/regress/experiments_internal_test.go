package regress

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
)

// Every experiment file belongs to a bug that its claims can show. Its keys do not outlive the run.
func TestExperiments(t *testing.T) {
	files, _ := fs.Glob(experiments, "experiments/*.yaml")
	read, credentials := 0, ""
	err := WithAll(func(all []PublishedBug) error {
		for _, b := range all[len(PublishedBugs()):] {
			scenarios := []engine.Scenario{b.Scenario}
			if b.Control != nil {
				scenarios = append(scenarios, *b.Control)
			}
			if len(b.Fixed) == 0 && b.Control == nil || len(b.Signatures) == 0 {
				t.Errorf("%s: nothing must be clean, or it has no signature", b.ID)
			}
			for _, s := range scenarios {
				read++
				if server := b.plans[s.Name].Server; !slices.Contains(b.Affected, server) {
					t.Errorf("%s names %s, and the table of bugs %v", s.Name, server, b.Affected)
				}
				checkSignatures(t, s, b.Signatures)
				p, ok := b.PlanOf(s, "v2.15.2")
				if !ok || p.Server != "v2.15.2" || !strings.Contains(p.Command, "--bug "+b.ID) {
					t.Errorf("%s has the plan %+v", s.Name, p)
				}
				if p.Config.Credentials != "" {
					credentials = p.Config.Credentials
				}
			}
		}
		return nil
	})
	if err != nil || read != len(files) {
		t.Errorf("read %d of %d files: %v", read, len(files), err)
	}
	if _, err := os.Stat(credentials); credentials == "" || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the credentials %q are left: %v", credentials, err)
	}
}
