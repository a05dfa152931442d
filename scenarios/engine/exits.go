package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/exits"
	"github.com/unibus/unibus/sut/cluster"
)

// ExitsClaim is the id of [NoUnplannedExit].
const ExitsClaim = "no-unplanned-exit"

// exitSlack is how much later than a step a backend may notice an exit.
const exitSlack = 2 * time.Second

// NoUnplannedExit claims that the plan caused every exit of a server. The engine adds it to every
// scenario without [Observe.OutsideFaults].
func NoUnplannedExit(r *Run) reports.Claim {
	return Claim(ExitsClaim,
		"No server panicked, hung during shutdown, or exited for a reason that the scenario's steps do not explain.",
		r.exitChecker())
}

func (r *Run) exitChecker() check.Exits {
	return check.Exits{Membershipd: r.Plan.Server().Promises(cluster.DocumentsExits)}
}

// ExpectExit announces that later steps make a daemon exit once by itself, as when it must refuse to
// start. The exit must have that code, and a last error that contains says. Faults need no
// announcement.
func ExpectExit(id cluster.NodeID, code int, says string) Step {
	return Do(fmt.Sprintf("expect %s to exit with code %d", id, code), func(_ context.Context, r *Run) error {
		r.Rec.Event(history.MayExitEvent(string(id), code, says))
		return nil
	})
}

// watchMembers remembers the present members: their exits count also if they leave the cluster.
func (r *Run) watchMembers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.Cluster.Nodes() {
		if !slices.ContainsFunc(r.watched, func(known cluster.Node) bool { return known.ID() == n.ID() }) {
			r.watched = append(r.watched, n)
		}
		if _, ok := n.(cluster.Watched); !ok {
			r.unwatched = true
		}
	}
}

// endsWithStop reports whether the daemons get SIGTERM at the end, and not SIGKILL.
func (r *Run) endsWithStop() bool { return !r.unwatched && !r.Scenario.Observe.KillAtEnd }

// freeze keeps the daemons from changing their files. They get no chance to flush anything.
func (r *Run) freeze(ctx context.Context) {
	err := r.eachNode(func(n cluster.Node) error {
		if r.endsWithStop() {
			if err := n.Signal(ctx, cluster.SIGSTOP); err == nil {
				return nil
			}
		}
		return signalAndWait(ctx, n, syscall.SIGKILL)
	})
	if err != nil {
		r.fail("kill the daemons", err)
	}
}

// stopAtEnd stops the frozen daemons as an operator would, to see whether they can.
func (r *Run) stopAtEnd(ctx context.Context) {
	err := r.eachNode(func(n cluster.Node) error {
		if err := n.Signal(ctx, cluster.SIGCONT); err != nil {
			if errors.Is(err, cluster.ErrNotRunning) {
				return nil
			}
			return fmt.Errorf("continue %s: %w", n.ID(), err)
		}
		return stopOrKill(ctx, n, syscall.SIGTERM)
	})
	if err != nil {
		r.fail("stop the daemons", err)
	}
}

// endDaemons ends the daemons, and records all their exits. It has its own time limit.
func (r *Run) endDaemons(ctx context.Context, cutShort bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), check.StopLimit+collectTimeout)
	defer cancel()
	switch {
	case r.unwatched:
		r.NotExamined("Whether a server panicked or exited by itself: this backend does not record exits.")
		return
	case r.Scenario.Observe.KillAtEnd:
		r.NotExamined("Whether the servers can stop at the end of the run: they were killed.")
	case !cutShort:
		r.stopAtEnd(ctx)
	}
	r.recordExits(ctx)
}

func (r *Run) recordExits(ctx context.Context) {
	explain := func(x history.Exit, backendExit cluster.Exit) string {
		return r.machine.Problems(ctx).ExplainExit(x, backendExit, r.Scenario.Needs)
	}
	for _, n := range r.watched {
		events, err := exits.Explained(ctx, n, r.Rec.Start(), explain)
		if err != nil {
			r.fail("read the exits of "+string(n.ID()), err)
		}
		for _, e := range events {
			r.Rec.Event(e)
		}
	}
}

// claimsExits reports whether the engine adds [NoUnplannedExit].
func (r *Run) claimsExits() bool { return !r.unwatched && !r.Scenario.Observe.OutsideFaults }

// firstUnplannedExit returns when a server first ended against the plan.
func (r *Run) firstUnplannedExit() (at int64, found bool) {
	if !r.claimsExits() {
		return 0, false
	}
	r.Rec.Last(func(h *history.History) {
		for _, c := range r.exitChecker().Causes(h) {
			if !found || c.First < at {
				at, found = c.First, true
			}
		}
	})
	return at, found
}

// withExitsClaim adds the claim. If it fails it comes first: it is the likely cause of other failures.
func (r *Run) withExitsClaim(claims []reports.Claim) []reports.Claim {
	if _, failed := r.firstUnplannedExit(); failed {
		return slices.Insert(claims, 0, NoUnplannedExit(r))
	}
	if r.claimsExits() {
		claims = append(claims, NoUnplannedExit(r))
	}
	return claims
}

// blameExits withdraws the failures of the harness since the first unplanned exit. A step that finds a
// server dead fails, and that must not make the run inconclusive. The history keeps them as notes.
func (r *Run) blameExits() {
	first, found := r.firstUnplannedExit()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = slices.DeleteFunc(r.errs, func(f failure) bool { return found && f.at >= first-int64(exitSlack) })
}
