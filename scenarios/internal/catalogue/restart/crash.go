package restart

import (
	"cmp"
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	// Writes names the measurement and the figure of a [Crash] that only counts.
	WriteCountFigure = "writes"

	unreached = 1_000_000 // a write
)

// Crash is one point at which a node crashes. These scenarios are too many for the catalogue.
type Crash struct {
	Node     cluster.NodeID `json:"node"`
	Recovery bool           `json:"recovery"` // in the start after a kill of all nodes, and not in the stories
	Power    bool           `json:"power"`
	Write    int            `json:"write"` // from 1; 0 only counts them
}

// Scenario is for the simulation, where equal seeds give equal runs up to the crash. The stories wait
// for the crashed node, and its replicas get no time to be healed.
func (c Crash) Scenario() (engine.Scenario, error) {
	trap, err := engine.Compile([]engine.StepSpec{
		engine.StepSpec{Verb: "crash", Label: fault, Target: faults.Target{Nodes: []cluster.NodeID{c.Node}}}.
			WithArgs(map[string]any{"write": cmp.Or(c.Write, unreached), "power_failure": c.Power, "within": "0s"}),
		{Verb: verb.Heal, Of: fault},
	})
	if err != nil {
		return engine.Scenario{}, err
	}
	v := &victim{Crash: c}
	steps := []engine.Step{trap[0], tell(engine.Do("restart a crashed node", v.restart))}
	if c.Recovery {
		steps = []engine.Step{tell(), engine.StopAll(syscall.SIGKILL), trap[0], engine.StartAll()}
	}
	if c.Write == 0 {
		steps = append(steps, engine.Converge("without a crash"), engine.Do("count the writes", v.count), trap[1])
	} else {
		steps = append(steps, engine.Do("restart the node after its crash", v.await))
	}
	s := scenario("restart-crash", "a node crashes at one write, during or after", 0, steps...)
	s.PowerFS, s.KillAtEnd = true, true
	return s, nil
}

type victim struct {
	Crash
	restarted bool
}

func (v *victim) down(ctx context.Context, r *engine.Run) bool {
	s, err := r.Node(v.Node).State(ctx)
	return err == nil && !s.Running
}

func (v *victim) restart(ctx context.Context, r *engine.Run) error {
	if v.restarted || !v.down(ctx, r) {
		return nil
	}
	v.restarted = true
	if err := r.Heal(ctx, fault); err != nil {
		return err
	}
	return engine.WaitHealthy().Do(ctx, r)
}

func (v *victim) await(ctx context.Context, r *engine.Run) error {
	err := r.Until(ctx, time.Minute, "crash", func(ctx context.Context) bool { return v.restarted || v.down(ctx, r) })
	return cmp.Or(err, v.restart(ctx, r))
}

func (v *victim) count(ctx context.Context, r *engine.Run) error {
	disk, ok := r.Node(v.Node).(cluster.DiskFaulty)
	if !ok {
		return fmt.Errorf("count the writes of %s: %w", v.Node, faults.ErrUnsupported)
	}
	traps, err := disk.DiskFaults(ctx)
	for _, trap := range traps {
		r.Measure(WriteCountFigure, "", map[string]any{WriteCountFigure: float64(trap.Seen)}, v.Node)
	}
	return err
}
