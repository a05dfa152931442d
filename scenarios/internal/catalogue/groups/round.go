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
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// With group commit, the daemon covers several writes with one sync, and must not reveal a write to any client
// before that sync. This file runs one round of the test for that: it creates a stream with one replica, slows its
// syncs so that writes queue up behind them, and cuts the node's power. After the restart, the stream must have
// everything that its clients saw. A crowd.Stream is the stream together with those clients.

const (
	pollInterval = 20 * time.Millisecond

	// shortSyncDelay is a sync delay that gives responses time to overtake the sync, even in the simulation.
	shortSyncDelay = 10 * time.Millisecond
	// longSyncDelay is a sync delay so long that a consumer writes its state within the first half.
	longSyncDelay = time.Second
)

// An outage describes when the power fails in a round.
type outage struct {
	writeNumber int           // number of the write that the power failure prevents, or 0
	syncDelay   time.Duration // delay added to each sync of a message block
	// runUntilCut runs the clients until the power fails or they finish. It injects its fault under the stream's name.
	runUntilCut func(context.Context, *engine.Run, *crowd.Stream) error
}

// runRound creates a stream, runs an outage on it and deletes it. It reports whether the power failed; only then
// does it check the stream.
func runRound(ctx context.Context, r *engine.Run, k crowd.Kind, o outage) (crashed bool, _ error) {
	err := r.Env.With(ctx, "crowd", func(c *workload.Client) error {
		s, err := k.Create(ctx, r.Env, c)
		if err != nil {
			return engine.ClusterFailed(err)
		}
		crashed, err = cutPower(ctx, r, s, o)
		if err != nil {
			return err
		}
		if crashed {
			if err := checkRound(ctx, r, s, o.writeNumber); err != nil {
				return err
			}
		}
		// ClusterFailed blames an error on the cluster rather than on the harness, and passes nil through.
		return engine.ClusterFailed(s.Delete(ctx))
	})
	return crashed, err
}

// cutPower slows the stream's syncs, runs an outage and restarts the node. It reports whether the power failed.
func cutPower(ctx context.Context, r *engine.Run, s *crowd.Stream, o outage) (crashed bool, _ error) {
	disk, ok := r.Node(cluster.NodeID(s.Node())).(cluster.DiskFaulty)
	if !ok {
		return false, faults.ErrUnsupported
	}
	slow := cluster.DiskFault{ID: "slow blocks", Kind: cluster.DiskSlowSync, DelayMS: float64(o.syncDelay.Milliseconds()),
		Under: "jetstream/BUS/streams/" + s.Name + "/msgs"}
	if err := disk.SetDiskFault(ctx, slow); err != nil {
		return false, err
	}
	if err := o.runUntilCut(ctx, r, s); err != nil {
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

// duringSync returns an outage that cuts the power halfway through the second sync, which covers the publishes that
// queued up behind the first. keep is the percentage of unsynced pages that survive.
func duringSync(keep int) outage {
	return outage{syncDelay: longSyncDelay,
		runUntilCut: func(ctx context.Context, r *engine.Run, s *crowd.Stream) (err error) {
			var clients sync.WaitGroup
			var workErr error
			defer func() {
				clients.Wait()
				err = errors.Join(err, workErr)
			}()
			working, stop := context.WithCancel(ctx)
			defer stop()
			before := s.HighestSeenSeq() // the highest sequence that a client has seen
			clients.Go(func() {
				workErr = s.Work(working)
				stop()
			})
			// A client sees its first message when the first sync ends, which is when the second begins.
			await.Until(working, pollInterval, func() bool { return s.HighestSeenSeq() > before })
			await.Sleep(working, longSyncDelay/2)
			return engine.PowerFail(s.Name, faults.Nodes(cluster.NodeID(s.Node())), keep).Do(ctx, r)
		}}
}

// beforeWrite returns an outage that cuts the power before the n-th write to the stream's files, if there are that
// many.
func beforeWrite(n int) outage {
	return outage{writeNumber: n, syncDelay: shortSyncDelay,
		runUntilCut: func(ctx context.Context, r *engine.Run, s *crowd.Stream) error {
			if err := armCrash(ctx, r, s, n); err != nil {
				return err
			}
			powered, stop := context.WithCancel(ctx)
			defer stop()
			go func() {
				await.Until(powered, pollInterval, func() bool { return isDown(ctx, r, s) })
				stop()
			}()
			return s.Work(powered)
		}}
}

// armCrash injects a fault that cuts the node's power before the given write to the stream's files.
func armCrash(ctx context.Context, r *engine.Run, s *crowd.Stream, write int) error {
	victim := cluster.NodeID(s.Node())
	keep := []int{0, 0, 50, 50, 100}[r.Plan.Rand.IntN(5)] // percentage of unsynced pages and file names that survive
	crash, _ := faults.Lookup("crash")
	// "within": "0s" arms the crash without waiting for it, because the clients start to write only afterwards.
	crashFault, err := crash.Make(faults.Call{Victims: []cluster.NodeID{victim}, Seed: r.Plan.Rand.Uint64(),
		Args: fmt.Appendf(nil, `{"file": "streams/%s/", "write": %d, "power_failure": true, "keep": %d, "within": "0s"}`,
			s.Name, write, keep)})
	if err != nil {
		return err
	}
	return r.Inject(ctx, s.Name, func(...cluster.NodeID) faults.Fault { return crashFault }, faults.Nodes(victim))
}

// checkRound compares the recovered stream with what the clients saw, and records the result as a measurement.
func checkRound(ctx context.Context, r *engine.Run, s *crowd.Stream, write int) error {
	found, err := s.Verify(ctx)
	if err != nil {
		return engine.ClusterFailed(err)
	}
	// The node's status lists the losses that the daemon itself has noticed.
	var status struct{ Store struct{ Lost []string } }
	if err := observe.FetchJSON(ctx, r.Node(cluster.NodeID(s.Node())).Endpoints().Status, &status); err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure(s.Name, fmt.Sprintf("lost %v, skipped %v, returned %v", found.Lost, found.Skipped, found.Returned),
		map[string]any{WriteFigure: write, seen: found.Seen, lost: len(found.Lost), skipped: len(found.Skipped),
			returned: len(found.Returned), reported: len(status.Store.Lost)})
	return nil
}
