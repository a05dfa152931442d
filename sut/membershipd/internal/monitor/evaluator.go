// Package monitor collects facts about this node and the cluster. Several times a second, it passes them to
// package health, which decides whether the node is ready.
package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const evaluateInterval = 250 * time.Millisecond

// Evaluator judges several times a second. View returns the latest judgement at once, even while
// the embedded server holds a lock. A judgement that is too old counts as not ready.
type Evaluator struct {
	log     *slog.Logger
	collect func() health.Facts
	latest  atomic.Pointer[health.Snapshot]
	kicks   chan struct{}
	changed func(before, after *health.Snapshot)
	quorum  atomic.Pointer[time.Time] // when a quorum was last seen
}

// NewEvaluator returns an Evaluator. It calls changed after every judgement; before is nil the
// first time.
func NewEvaluator(log *slog.Logger, collect func() health.Facts,
	changed func(before, after *health.Snapshot)) *Evaluator {
	return &Evaluator{log: log, collect: collect, changed: changed, kicks: make(chan struct{}, 1)}
}

// Kick asks for a judgement now.
func (e *Evaluator) Kick() {
	select {
	case e.kicks <- struct{}{}:
	default:
	}
}

// Run judges until ctx ends.
func (e *Evaluator) Run(ctx context.Context) {
	ticks := tick.Every(ctx, evaluateInterval)
	for {
		e.evaluate()
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		case <-e.kicks:
		}
	}
}

func (e *Evaluator) evaluate() {
	at := time.Now()
	f := e.collect()
	next := &health.Snapshot{At: at, Facts: f, Judgement: health.Judge(f)}
	before := e.latest.Swap(next)
	if next.Quorum.Have >= next.Quorum.Need {
		e.quorum.Store(&at)
	}
	e.report(before, next)
	e.changed(before, next)
}

// report logs changes of readiness and of the reasons against it.
func (e *Evaluator) report(before, after *health.Snapshot) {
	switch {
	case after.Ready && (before == nil || !before.Ready):
		e.log.Info("ready", "meta_leader", after.Facts.Meta.Leader, "posture", after.Posture.State,
			"why", after.Posture.Why)
	case before != nil && before.Ready && !after.Ready:
		e.log.Warn("not ready", "reasons", strings.Join(after.Reasons, "; "))
	case before != nil && !before.Ready && !slices.Equal(before.Reasons, after.Reasons):
		e.log.Debug("not ready", "reasons", strings.Join(after.Reasons, "; "))
	case before != nil && after.Ready && before.Posture.State != after.Posture.State:
		e.log.Info("posture", "state", after.Posture.State, "why", after.Posture.Why)
	}
}

// View returns the latest judgement. Without one it returns the reason.
func (e *Evaluator) View() health.Snapshot {
	s := e.latest.Load()
	if s == nil {
		return health.Snapshot{Judgement: health.Judgement{Reasons: []string{"starting: no health check yet"}}}
	}
	out := *s
	if age := time.Since(s.At); age > health.StaleLimit {
		out.Ready, out.Serves, out.Data.Examined = false, false, false
		out.Reasons = append([]string{fmt.Sprintf("stale: the last health check is %s old",
			age.Round(100*time.Millisecond))}, out.Reasons...)
	}
	return out
}

// Facts returns the latest facts, or false if they are missing or too old.
func (e *Evaluator) Facts() (health.Facts, bool) {
	s := e.latest.Load()
	if s == nil || time.Since(s.At) > health.StaleLimit {
		return health.Facts{}, false
	}
	return s.Facts, true
}

// QuorumAge returns the time since this node last saw a quorum.
func (e *Evaluator) QuorumAge() time.Duration {
	if seen := e.quorum.Load(); seen != nil {
		return time.Since(*seen)
	}
	return health.Never
}

// Traffic reports whether load balancers may send clients to this node, and otherwise why not.
func (e *Evaluator) Traffic() (ok bool, reasons []string) {
	s := e.View()
	if s.At.IsZero() || time.Since(s.At) > health.ElectionLimit {
		return false, s.Reasons
	}
	return len(s.Rejects) == 0, s.Rejects
}
