//go:build long

package regress_test

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

func TestScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	const runs = 12 // a few of the bugs are races
	for id, f := range scripts(t) {
		t.Run(id, func(t *testing.T) {
			if _, err := explore.Renew(t.Context(), built.setup(t, f.Target), f, runs, io.Discard); err != nil {
				t.Errorf("%s: %v", f.Build, err)
			}
			if slices.Contains(inherited, id) {
				return
			}
			f.Topology, f.Settings = "", nil
			daemon := built.setup(t, explore.Target{Build: "membershipd"})
			for res, err := range explore.Variations(t.Context(), daemon, f.Run, 1) {
				if err != nil || len(res.Failed)+len(res.Open) > 0 {
					t.Errorf("membershipd fails %+v, and leaves %v open (%v)", res.Failed, res.Open, err)
				}
			}
		})
	}
}

// A node is away while a message of S1 expires and max_age is lifted. It returns with that message, and is healed.
func TestAHealingFailsTheStepIntact(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the daemon for the simulation")
	}
	f, err := explore.ReadFinding("testdata/healed/expired-while-away.json")
	if err != nil {
		t.Fatal(err)
	}
	res, err := explore.Replay(t.Context(), built.setup(t, f.Target), f, explore.Output{})
	if err != nil || len(res.Failed) != 1 ||
		!strings.Contains(res.Failed[0].Detail, "[stream S1]: the answer is a healing on n3") {
		t.Errorf("the script fails with %+v (%v)", res.Failed, err)
	}
}
