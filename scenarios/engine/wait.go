package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	convergeTimeout = 60 * time.Second // generous: claims bound the time
	secondWait      = 10 * time.Second // for a cluster that has not converged in time
	opsTimeout      = 40 * time.Second // an election or two, on a busy machine
	healthyTimeout  = 30 * time.Second
	untilEvery      = 50 * time.Millisecond
	convergePoll    = 100 * time.Millisecond // of a run with all operations

	defaultReplicas = 3
)

// Hold leaves the cluster alone for d. Its name says what is the case meanwhile: Hold("one node
// down", time.Minute).
func Hold(what string, d time.Duration) Step {
	return Do(fmt.Sprintf("%s for %v", what, d), func(ctx context.Context, _ *Run) error {
		await.Sleep(ctx, d)
		return ctx.Err()
	}).As(StepSpec{Verb: verb.Wait, Label: what, For: faults.Duration(d)})
}

// Mark names a moment. Claims refer to the time between two marks, see [Window].
func Mark(name string) Step {
	return Step{Name: "mark " + name, Kind: KindMark, Do: func(_ context.Context, r *Run) error {
		r.Rec.Mark(name)
		return nil
	}}.As(StepSpec{Verb: verb.Mark, Label: name})
}

// Until polls a condition. If it does not become true in time the error is [ErrClusterFailed]; what
// names the missing thing.
func (r *Run) Until(ctx context.Context, limit time.Duration, what string, cond func(context.Context) bool) error {
	defer r.waitFor(what, limit)()
	limited, cancel := r.stalls.WithTimeout(ctx, limit)
	defer cancel()
	switch ok := await.Until(limited, untilEvery, func() bool { return cond(limited) }); {
	case ok:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: no %s within %v", errTimedOut, what, limit)
}

// MoreOps waits until n more operations have succeeded. A number of operations is a steadier
// measure than a time.
func MoreOps(n int64) Step { return MoreOpsWithin(n, opsTimeout) }

// MoreOpsWithin is [MoreOps] with another time limit.
func MoreOpsWithin(n int64, limit time.Duration) Step { return moreOps(n, limit, fewer) }

// thinning adapts a wait for n operations to the density of a run.
type thinning func(n int, limit time.Duration, density float64) (int, time.Duration)

func fewer(n int, limit time.Duration, density float64) (int, time.Duration) {
	return check.Sparser(n, density), limit
}

// longer keeps a count that a plan states.
func longer(n int, limit time.Duration, density float64) (int, time.Duration) {
	return n, time.Duration(float64(limit) / cmp.Or(density, 1))
}

func moreOps(n int64, limit time.Duration, thin thinning) Step {
	return Do(fmt.Sprintf("wait for %d more operations", n), func(ctx context.Context, r *Run) error {
		_, before := r.Rec.Counts()
		n, limit := thin(int(n), limit, r.Settings.Density)
		err := r.Until(ctx, limit, fmt.Sprintf("%d successful operations", n), func(context.Context) bool {
			_, now := r.Rec.Counts()
			return now-before >= int64(n)
		})
		if errors.Is(err, ErrClusterFailed) && r.Scenario.Observe.ConvergeTimeout > 0 && before > 0 {
			r.Note("clients are not served", err.Error())
			return nil
		}
		return err
	}).As(StepSpec{Verb: verb.WaitOps}.WithArgs(verb.Count{Count: int(n)})).withStatedTimeout(limit)
}

// MoreWrites waits until n more writes to one target, such as a stream, have succeeded.
func MoreWrites(target string, n int) Step { return moreWrites(target, n, opsTimeout, fewer) }

func moreWrites(target string, n int, limit time.Duration, thin thinning) Step {
	return Do(fmt.Sprintf("wait for %d more writes to %s", n, target), func(ctx context.Context, r *Run) error {
		before := r.written(target)
		n, limit := thin(n, limit, r.Settings.Density)
		return r.Until(ctx, limit, fmt.Sprintf("%d successful writes to %s", n, target), func(context.Context) bool {
			return r.written(target)-before >= n
		})
	}).As(StepSpec{Verb: verb.WaitOps, Target: faults.Target{Stream: target}}.WithArgs(verb.Count{Count: n})).
		withStatedTimeout(limit)
}

func (r *Run) written(target string) (n int) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Ops {
			op := &h.Ops[i]
			if op.Target == target && op.Outcome == history.OK && op.Kind != history.Get && op.Kind != history.Direct {
				n++
			}
		}
	})
	return n
}

// WaitReady waits until these nodes report that they are ready.
func WaitReady(limit time.Duration, ids ...cluster.NodeID) Step {
	return Do("wait until ready: "+JoinIDs(ids), func(ctx context.Context, r *Run) error {
		return r.Until(ctx, limit, "readiness of "+JoinIDs(ids), func(ctx context.Context) bool {
			for _, id := range ids {
				if code, _, err := observe.Get(ctx, r.Node(id).Endpoints().Ready); err != nil || code != http.StatusOK {
					return false
				}
			}
			return true
		})
	}).As(StepSpec{Verb: verb.WaitReady, Target: faults.Target{Nodes: ids}, For: faults.Duration(limit)}).
		withStatedTimeout(limit)
}

// WaitHealthy waits until every node's /healthz is 200. The steps continue if that does not happen:
// claims judge it.
func WaitHealthy() Step { return waitHealthy(healthyTimeout) }

func waitHealthy(limit time.Duration) Step {
	return Do("wait until every /healthz is 200", func(ctx context.Context, r *Run) error {
		err := r.Until(ctx, limit, "health of all nodes", func(ctx context.Context) bool {
			ok, _ := r.Env.HealthStatus(ctx)
			return ok
		})
		if errors.Is(err, ErrClusterFailed) {
			_, codes := r.Env.HealthStatus(ctx)
			r.Note("not all nodes are healthy", fmt.Sprintf("after %v: %v", limit, codes))
			return nil
		}
		return err
	}).As(StepSpec{Verb: verb.WaitHealthy}).withStatedTimeout(limit)
}

// Converge waits until the cluster has converged: all nodes ready, every bucket led and replicated,
// every replica current and identical. It records how long that took since the last start of a
// daemon, unless the cluster has converged since. The steps end if the cluster does not converge in
// time, unless [Observe.ConvergeTimeout] is set. The claim [Converged] judges it.
func Converge(when string) Step {
	return convergeStep(when, func(ctx context.Context, r *Run) error { return r.Converge(ctx, when) })
}

// ConvergeFromNow is [Converge] after a script that started daemons and waited for them: its time
// counts from now.
func ConvergeFromNow(when string) Step {
	return convergeStep(when, func(ctx context.Context, r *Run) error {
		r.setLastStart()
		return r.Converge(ctx, when)
	})
}

func convergeStep(when string, do func(ctx context.Context, r *Run) error) Step {
	return Step{Name: "converge: " + when, Kind: KindConverge, Do: do, Spec: StepSpec{Verb: verb.Converge, Label: when}}
}

// Converge is the step [Converge] as a part of another step.
func (r *Run) Converge(ctx context.Context, when string) error {
	began := r.lastStartedAt()
	if began.Before(r.converged) { // nothing has happened since
		began = time.Now()
	}
	limit := r.convergenceLimit(began, r.Scenario.recoveryTimeout())
	p, err := r.waitConverged(ctx, when, r.wholeCluster(), began, limit)
	switch {
	case err != nil:
		return err
	case p.OK && r.converged.IsZero():
		r.converged = time.Now()
		return r.detectFailover(ctx)
	case p.OK:
		r.converged = time.Now()
	default:
		r.gaveUp = time.Now()
		if r.Scenario.Observe.ConvergeTimeout == 0 || r.converged.IsZero() {
			return fmt.Errorf("%w: not converged after %v: %s", errTimedOut, limit, p.Why)
		}
	}
	return nil
}

// convergenceLimit shortens limit if the cluster has already failed to converge since the given time.
func (r *Run) convergenceLimit(since time.Time, limit time.Duration) time.Duration {
	if since.Before(r.gaveUp) {
		return min(limit, secondWait)
	}
	return limit
}

func (r *Run) wholeCluster() observe.Want {
	return observe.Want{Buckets: r.Plan.Server().Buckets(),
		Replicas: cmp.Or(r.replicas, r.Scenario.Cluster.Replicas, defaultReplicas)}
}

// ExpectReplicas tells later steps that membershipd's buckets were scaled to n replicas.
func (r *Run) ExpectReplicas(n int) { r.replicas = n }

// Settle gives the cluster time to converge. It records whether it did, and the steps continue
// either way.
func Settle(when string, limit time.Duration) Step {
	return Do(fmt.Sprintf("settle for up to %v: %s", limit, when), func(ctx context.Context, r *Run) error {
		_, err := r.WaitConverged(ctx, when, limit)
		return err
	}).As(StepSpec{Verb: verb.Settle, Label: when, For: faults.Duration(limit)})
}

// settleInPlan is [Settle] for a plan, whose claim about recovery judges each wait in the record. A wait that gives
// up sooner than that claim allows is only noted.
func settleInPlan(when string, limit time.Duration) Step {
	step := Settle(when, limit)
	step.Do = func(ctx context.Context, r *Run) error {
		began := time.Now()
		p := r.watchConvergence(ctx, r.wholeCluster(), limit)
		switch {
		case ctx.Err() != nil:
			return interrupted(ctx)
		case !p.OK && limit < r.Scenario.Observe.ConvergeTimeout:
			r.Note("not settled", p.Why)
		default:
			r.recordConvergence(when, began, p)
		}
		return nil
	}
	return step
}

// WaitConverged is the step [Settle] as a part of another step. It returns whether the cluster
// converged.
func (r *Run) WaitConverged(ctx context.Context, when string, limit time.Duration) (bool, error) {
	p, err := r.waitConverged(ctx, when, observe.Want{}, time.Now(), limit)
	return p.OK, err
}

func (r *Run) waitConverged(
	ctx context.Context, when string, want observe.Want, began time.Time, limit time.Duration,
) (observe.Progress, error) {
	p := r.watchConvergence(ctx, want, limit)
	if ctx.Err() != nil {
		return p, interrupted(ctx)
	}
	r.recordConvergence(when, began, p)
	return p, nil
}

func (r *Run) watchConvergence(ctx context.Context, want observe.Want, limit time.Duration) observe.Progress {
	defer r.waitFor(convergenceText, limit)()
	limited, cancel := r.stalls.WithTimeout(ctx, limit)
	defer cancel()
	if d := r.Settings.Density; d > 0 && !r.Scenario.Observe.PreciseConvergence {
		want.Every = time.Duration(float64(convergePoll) / d)
	}
	want.Uneven = r.Scenario.Observe.UnevenStream
	return observe.WaitConverged(limited, r.Cluster, want)
}

func (r *Run) recordConvergence(when string, began time.Time, p observe.Progress) {
	c := history.Convergence{
		OK: p.OK, Seconds: time.Since(began).Seconds(), Ready: p.Ready, Buckets: p.Buckets, Replicas: p.Replicas,
		Current: p.Current, Identical: p.Identical, Why: p.Why, Unmet: string(p.Condition), Stream: p.Stream,
		Exit: p.Exit,
	}
	if len(r.Scenario.Topology.Clusters) > 0 {
		c.Members = len(r.Cluster.Nodes())
	}
	if !p.Bootstrapped.IsZero() {
		c.Bootstrap = p.Bootstrapped.Sub(began).Seconds()
	}
	r.Rec.Event(history.ConvergedEvent(when, c))
}
