package groups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/generate/crowd"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	poll        = 20 * time.Millisecond
	syncDelayMS = 10
)

// play reports whether a new stream has had so many writes. Only then does it judge the round.
func play(ctx context.Context, r *engine.Run, k crowd.Kind, write int) (crashed bool, _ error) {
	err := r.Env.With(ctx, "crowd", func(c *workload.Client) error {
		s, err := k.Create(ctx, r.Env, c)
		if err != nil {
			return engine.ClusterFailed(err)
		}
		crashed, err = cutPower(ctx, r, s, write)
		if err == nil && crashed {
			err = judge(ctx, r, s, write)
		}
		if err != nil {
			return err
		}
		return engine.ClusterFailed(s.Delete(ctx))
	})
	return crashed, err
}

// cutPower lets the clients work until the power fails or they are done, and starts the node again.
func cutPower(ctx context.Context, r *engine.Run, s *crowd.Stream, write int) (crashed bool, _ error) {
	victim := cluster.NodeID(s.Node())
	disk, ok := r.Node(victim).(cluster.DiskFaulty)
	if !ok {
		return false, faults.ErrUnsupported
	}
	// Answers and the consumer's state get time to overtake a sync, also in the simulation.
	slow := cluster.DiskFault{ID: "slow blocks", Kind: cluster.DiskSlowSync, DelayMS: syncDelayMS,
		Under: "jetstream/BUS/streams/" + s.Name + "/msgs"}
	if err := errors.Join(setTrap(ctx, r, s, write), disk.SetDiskFault(ctx, slow)); err != nil {
		return false, err
	}
	down := func() bool {
		state, err := r.Node(victim).State(ctx)
		return err == nil && !state.Running
	}
	powered, stop := context.WithCancel(ctx)
	go func() {
		await.Until(powered, poll, down)
		stop()
	}()
	s.Work(powered)
	stop()
	crashed = down()
	if err := errors.Join(disk.ClearDiskFault(ctx, slow.ID), r.Heal(ctx, s.Name)); err != nil {
		return false, err
	}
	return crashed, engine.WaitHealthy().Do(ctx, r)
}

// setTrap injects a fault with the name of the stream.
func setTrap(ctx context.Context, r *engine.Run, s *crowd.Stream, write int) error {
	victim := cluster.NodeID(s.Node())
	keep := []int{0, 0, 50, 50, 100}[r.Plan.Rand.IntN(5)] // percent of the unsynced pages and names
	crash, _ := faults.Lookup("crash")
	trap, err := crash.Make(faults.Call{Victims: []cluster.NodeID{victim}, Seed: r.Plan.Rand.Uint64(),
		Args: fmt.Appendf(nil, `{"file": "streams/%s/", "write": %d, "power_failure": true, "keep": %d, "within": "0s"}`,
			s.Name, write, keep)})
	if err != nil {
		return err
	}
	return r.Inject(ctx, s.Name, func(...cluster.NodeID) faults.Fault { return trap }, faults.Nodes(victim))
}

func judge(ctx context.Context, r *engine.Run, s *crowd.Stream, write int) error {
	var status struct{ Store struct{ Lost []string } }
	found, err := s.Judge(ctx)
	if err == nil {
		err = observe.GetJSON(ctx, r.Node(cluster.NodeID(s.Node())).Endpoints().Status, &status)
	}
	if err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure(s.Name, fmt.Sprintf("lost %v, skipped %v, returned %v", found.Lost, found.Skipped, found.Returned),
		map[string]any{Write: write, seen: found.Seen, lost: len(found.Lost), skipped: len(found.Skipped),
			returned: len(found.Returned), reported: len(status.Store.Lost)})
	return nil
}
