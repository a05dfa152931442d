package nightly_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/sut/cluster"
)

func TestBuiltInPlanSkipsExactlyWhatAPlatformLacks(t *testing.T) {
	plan, err := nightly.Parse(nightly.DefaultPlan)
	if err != nil {
		t.Fatal(err)
	}
	policy, err := gate.Default()
	if err != nil {
		t.Fatal(err)
	}
	for _, platform := range []struct {
		name     string
		mac, arm bool
	}{
		{"linux/amd64", false, false}, {"linux/arm64", false, true},
		{"darwin/amd64", true, false}, {"darwin/arm64", true, true},
	} {
		mac := platform.mac
		lacks := map[cluster.Capability]bool{cluster.CapClock: platform.arm, cluster.CapPowerFail: mac,
			cluster.CapDiskFaults: mac, cluster.CapMemory: mac, cluster.CapCounts: mac, cluster.CapThreads: mac}
		for _, c := range plan {
			var want []string
			all, _ := c.SplitByPlatform("")
			for _, s := range all {
				if s.Mode.SystemdHosts && mac || slices.ContainsFunc(s.Needs, func(c cluster.Capability) bool { return lacks[c] }) {
					want = append(want, s.Name)
				}
			}
			if _, skipped := c.SplitByPlatform(platform.name); !slices.Equal(nightly.Names(skipped), want) {
				t.Errorf("%s on %s skips %v, want %v", c.Build, platform.name, nightly.Names(skipped), want)
			}
		}
		if required := plan[0].SkippedSelectors(platform.name, policy.Require); (len(required) > 0) != mac {
			t.Errorf("on %s the gate lacks %v", platform.name, required)
		}
	}
}
