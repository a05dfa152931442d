package coverage_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// The manual leaves the workloads and their options to 'chaos list --workloads'.
func TestListHasEveryWorkloadAndOption(t *testing.T) {
	rest := coverage.Workloads()
	for _, d := range load.All() {
		wants := []string{d.Name, d.Summary(), d.Target()}
		for _, o := range d.Options() {
			wants = append(wants, o.Key, o.String())
		}
		for _, want := range wants {
			_, after, found := strings.Cut(rest, want)
			if !found {
				t.Fatalf("the entry of %s lacks %q", d.Name, want)
			}
			rest = after
		}
	}
}
