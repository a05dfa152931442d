package runner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
)

func required(s engine.Scenario) bool { return slices.Contains(scenarios.RequiredFamilies, s.Family) }

// sortByStart puts the required families first, so that their verdict is known early. Otherwise the
// longest scenario is first: the last one to end decides how long the run takes.
func sortByStart(list []engine.Scenario) {
	slices.SortStableFunc(list, func(a, b engine.Scenario) int {
		switch {
		case required(a) == required(b):
			return b.Seconds - a.Seconds
		case required(a):
			return -1
		}
		return 1
	})
}

// firstVerdict collects the results of the required families while other scenarios still run.
type firstVerdict struct {
	families []string
	open     map[string]bool // scenarios without a result
	total    int
	other    []string // the results that are no pass
}

func newFirstVerdict(list []engine.Scenario) *firstVerdict {
	v := &firstVerdict{open: map[string]bool{}}
	for _, s := range list {
		if required(s) {
			v.open[s.Name], v.families = true, append(v.families, s.Family)
		}
	}
	v.total, v.families = len(v.open), slices.Compact(slices.Sorted(slices.Values(v.families)))
	return v
}

// add takes a result. It returns the verdict if that was the last one, and otherwise "".
func (v *firstVerdict) add(scenario string, status reports.Status) string {
	if !v.open[scenario] {
		return ""
	}
	delete(v.open, scenario)
	if status != reports.StatusPass {
		v.other = append(v.other, "; "+scenario+" "+status.Word())
	}
	if len(v.open) > 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d scenarios pass in %s%s", v.total-len(v.other), v.total,
		strings.Join(v.families, ", "), strings.Join(v.other, ""))
}
