//go:build long

package explore_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// TestSilentDamage holds that explored runs reach the fast start: the audit misses the damage, and a
// lease stops the node before its server reads the block.
func TestSilentDamage(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds membershipd")
	}
	s, err := explore.Prepare(t.Context(), explore.Target{Experiment: "../experiment/examples/bit-rot.yaml"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	run := explore.Run{
		Start:   explore.Start{Seed: 1, FaultsFor: explore.Offset(10 * time.Second)},
		Reseeds: []explore.Reseed{{Seed: 1}},
		Steps: []engine.StepSpec{{Verb: "damage", Target: faults.Target{Nodes: []cluster.NodeID{"n2"}},
			Args: []byte(`{"file":"/EAGER/msgs/2.blk","pick":8000,"graceful":true}`),
			At:   new(faults.Duration(2 * time.Second)), For: faults.Duration(5 * time.Second)}},
	}
	var log strings.Builder
	res, err := explore.Replay(t.Context(), s, explore.Finding{Run: run}, explore.Output{Log: &log})
	if !errors.Is(err, explore.ErrPasses) || len(res.Failed)+len(res.Open) > 0 {
		t.Fatalf("failed: %v, open: %v (%v)", res.Failed, res.Open, err)
	}
	if want := "the next start repairs it: stream BUS/EAGER: block 2"; !strings.Contains(log.String(), want) {
		t.Errorf("no node has logged %q", want)
	}
}
