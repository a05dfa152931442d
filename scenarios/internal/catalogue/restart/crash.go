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

// This file builds scenarios that crash a node at one chosen disk write, so that a test can try every write in turn. A
// first run with Write 0 counts the writes. The stories (restart.go) are fixed series of calls on streams, whose
// result every replica must hold afterwards. The fault "crash" is armed when it is injected and fires at the given
// write; healing it starts the node again.

const (
	// WriteCountFigure is the name of the measurement, and of its figure, in which a [Crash] with Write 0 reports the
	// number of writes.
	WriteCountFigure = "writes"

	neverReached = 1_000_000 // a write number that no run reaches
)

// Crash identifies one disk write at which a node crashes. There is a scenario for every write, which is too many
// for the catalogue.
type Crash struct {
	Node     cluster.NodeID `json:"node"`
	Recovery bool           `json:"recovery"` // crash in the start after a kill of all nodes, not during the stories
	Power    bool           `json:"power"`    // the crash is a power failure
	Write    int            `json:"write"`    // 1-based; 0 counts the writes without crashing
}

// Scenario returns the scenario for this crash. It is meant for the simulation, in which runs with the same seed
// are identical up to the crash. The stories pause until the crashed node has restarted, and its replicas get no
// extra time to be resynced.
func (c Crash) Scenario() (engine.Scenario, error) {
	compiled, err := engine.Compile([]engine.StepSpec{
		// With 'within: 0s', the step only arms the crash, and does not wait for it.
		engine.StepSpec{Verb: "crash", Label: faultLabel, Target: faults.Target{Nodes: []cluster.NodeID{c.Node}}}.
			WithArgs(map[string]any{"write": cmp.Or(c.Write, neverReached), "power_failure": c.Power, "within": "0s"}),
		{Verb: verb.Heal, Of: faultLabel},
	})
	if err != nil {
		return engine.Scenario{}, err
	}
	armCrash, disarmCrash := compiled[0], compiled[1]
	v := &victim{Crash: c}
	steps := []engine.Step{armCrash, runStories(engine.Do("restart a crashed node", v.restart))}
	if c.Recovery {
		steps = []engine.Step{runStories(), engine.StopAll(syscall.SIGKILL), armCrash, engine.StartAll()}
	}
	if c.Write == 0 {
		steps = append(steps, engine.Converge("without a crash"), engine.Do("count the writes", v.countWrites), disarmCrash)
	} else {
		steps = append(steps, engine.Do("restart the node after its crash", v.restartAfterCrash))
	}
	// scenario completes the description with "edits, purges and expiry".
	s := scenario("restart-crash", "a node crashes at one write, during or after", noResync, steps...)
	s.Cluster.PowerFS = true   // the file system that counts writes and can lose unsynced data
	s.Observe.KillAtEnd = true // SIGKILL instead of a graceful stop
	return s, nil
}

// victim tracks the node that crashes.
type victim struct {
	Crash
	restarted bool
}

func (v *victim) isDown(ctx context.Context, r *engine.Run) bool {
	s, err := r.Node(v.Node).State(ctx)
	return err == nil && !s.Running
}

// restart restarts the node if it has crashed and has not been restarted yet.
func (v *victim) restart(ctx context.Context, r *engine.Run) error {
	if v.restarted || !v.isDown(ctx, r) {
		return nil
	}
	v.restarted = true
	if err := r.Heal(ctx, faultLabel); err != nil {
		return err
	}
	return engine.WaitHealthy().Do(ctx, r)
}

// restartAfterCrash waits until the node has crashed, and restarts it if that has not happened yet.
func (v *victim) restartAfterCrash(ctx context.Context, r *engine.Run) error {
	err := r.Until(ctx, time.Minute, "crash", func(ctx context.Context) bool { return v.restarted || v.isDown(ctx, r) })
	if err != nil {
		return err
	}
	return v.restart(ctx, r)
}

// countWrites records how many writes the armed crash fault has seen.
func (v *victim) countWrites(ctx context.Context, r *engine.Run) error {
	disk, ok := r.Node(v.Node).(cluster.DiskFaulty)
	if !ok {
		return fmt.Errorf("count the writes of %s: %w", v.Node, faults.ErrUnsupported)
	}
	crashes, err := disk.DiskFaults(ctx)
	for _, crash := range crashes {
		r.Measure(WriteCountFigure, "", map[string]any{WriteCountFigure: float64(crash.Seen)}, v.Node)
	}
	return err
}
