package groups

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate/crowd"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	poll = 20 * time.Millisecond

	// Answers get time to overtake a sync, also in the simulation.
	shortSync = 10 * time.Millisecond
	// Within half of this, a consumer also writes its state.
	longSync = time.Second
)

// An outage lets the clients work until the power fails or they are done. Its fault has the name of the stream.
type outage struct {
	write int           // that no longer happens, if it is counted
	sync  time.Duration // of a block
	cut   func(context.Context, *engine.Run, *crowd.Stream) error
}

// play reports whether the power has failed under a new stream. Only then does it judge the round.
func play(ctx context.Context, r *engine.Run, k crowd.Kind, o outage) (crashed bool, _ error) {
	err := r.Env.With(ctx, "crowd", func(c *workload.Client) error {
		s, err := k.Create(ctx, r.Env, c)
		if err != nil {
			return engine.ClusterFailed(err)
		}
		crashed, err = cutPower(ctx, r, s, o)
		if err == nil && crashed {
			err = judge(ctx, r, s, o.write)
		}
		if err != nil {
			return err
		}
		return engine.ClusterFailed(s.Delete(ctx))
	})
	return crashed, err
}

// cutPower plays an outage on a slow disk, and starts the node again.
func cutPower(ctx context.Context, r *engine.Run, s *crowd.Stream, o outage) (crashed bool, _ error) {
	disk, ok := r.Node(cluster.NodeID(s.Node())).(cluster.DiskFaulty)
	if !ok {
		return false, faults.ErrUnsupported
	}
	slow := cluster.DiskFault{ID: "slow blocks", Kind: cluster.DiskSlowSync, DelayMS: float64(o.sync.Milliseconds()),
		Under: "jetstream/BUS/streams/" + s.Name + "/msgs"}
	if err := disk.SetDiskFault(ctx, slow); err != nil {
		return false, err
	}
	if err := o.cut(ctx, r, s); err != nil {
		return false, err
	}
	crashed = isDown(ctx, r, s)
	if err := errors.Join(disk.ClearDiskFault(ctx, slow.ID), r.Heal(ctx, s.Name)); err != nil {
		return false, err
	}
	return crashed, engine.WaitHealthy().Do(ctx, r)
}

func isDown(ctx context.Context, r *engine.Run, s *crowd.Stream) bool {
	state, err := r.Node(cluster.NodeID(s.Node())).State(ctx)
	return err == nil && !state.Running
}

// amidSync cuts the power halfway through the sync of the publishes that have waited behind the first. keep is the
// percentage of the unsynced pages that survive.
func amidSync(keep int) outage {
	return outage{sync: longSync, cut: func(ctx context.Context, r *engine.Run, s *crowd.Stream) error {
		var clients sync.WaitGroup
		defer clients.Wait()
		working, stop := context.WithCancel(ctx)
		defer stop()
		before := s.HighestSeenSeq()
		clients.Go(func() {
			s.Work(working)
			stop()
		})
		await.Until(working, poll, func() bool { return s.HighestSeenSeq() > before })
		await.Sleep(working, longSync/2)
		return engine.PowerFail(s.Name, faults.Nodes(cluster.NodeID(s.Node())), keep).Do(ctx, r)
	}}
}

// beforeWrite cuts the power before the n-th change to the stream's files, if there are so many.
func beforeWrite(n int) outage {
	return outage{write: n, sync: shortSync, cut: func(ctx context.Context, r *engine.Run, s *crowd.Stream) error {
		if err := setTrap(ctx, r, s, n); err != nil {
			return err
		}
		powered, stop := context.WithCancel(ctx)
		defer stop()
		go func() {
			await.Until(powered, poll, func() bool { return isDown(ctx, r, s) })
			stop()
		}()
		s.Work(powered)
		return nil
	}}
}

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
	found, err := s.Verify(ctx)
	if err == nil {
		err = observe.GetJSON(ctx, r.Node(cluster.NodeID(s.Node())).Endpoints().Status, &status)
	}
	if err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure(s.Name, fmt.Sprintf("lost %v, skipped %v, returned %v", found.Lost, found.Skipped, found.Returned),
		map[string]any{WriteFigure: write, seen: found.Seen, lost: len(found.Lost), skipped: len(found.Skipped),
			returned: len(found.Returned), reported: len(status.Store.Lost)})
	return nil
}
