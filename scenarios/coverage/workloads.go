package coverage

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// Workloads describes every workload, with its target and its options, as text for a terminal.
func Workloads() string {
	var b strings.Builder
	for _, d := range load.All() {
		fmt.Fprintf(&b, "%s\n  %s\n", d.Name, d.Summary())
		if d.To != load.ToNothing {
			fmt.Fprintf(&b, "    %-12s %s\n", "to", d.Target())
		}
		for _, o := range d.Options() {
			fmt.Fprintf(&b, "    %-12s %s\n", o.Key, o)
		}
	}
	return b.String() + "\nEach also takes 'account', and 'from': the cluster or node that its clients connect to.\n"
}
