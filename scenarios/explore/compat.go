//go:build !wasip1

package explore

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// earlierFormats had no [Start]: all their runs had the same workloads, and faults for the same time.
var earlierFormats = map[string]struct {
	faultsFor        time.Duration
	plain, daemonToo []string
}{
	"unibus-finding/1": {8 * time.Second, []string{"stream", "kv", "work-queue"}, []string{"settings"}},
	"unibus-finding/2": {5 * time.Second, []string{"stream", "kv", "work-queue", rescaling, "recreate"},
		[]string{"settings", "permissions"}},
}

var earlierKinds = map[string]string{"power-off": PowerOff, "clock": ClockJump}

// translate gives a finding of an earlier format today's. Its faults stay; its exact run is lost.
func (f *Finding) translate() {
	old, ok := earlierFormats[f.Format]
	if !ok {
		return
	}
	f.Format, f.FaultsFor = FindingFormat, Offset(old.faultsFor)
	if len(f.Reseeds) > 0 {
		f.Seed = f.Reseeds[0].Seed
	}
	if f.Claim == "acl-enforced" {
		f.Claim = "changes-enforced"
	}
	if f.Experiment == "" {
		f.Workloads = slices.Clone(old.plain)
		if !strings.HasPrefix(f.Build, string(cluster.NATSServer)) {
			f.Workloads = append(f.Workloads, old.daemonToo...)
		}
	}
	for i, x := range f.Faults {
		f.Faults[i].Kind = cmp.Or(earlierKinds[x.Kind], x.Kind)
	}
}
