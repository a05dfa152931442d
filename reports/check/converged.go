package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Converged judges the waits for convergence: all nodes ready, all replicas current, the same
// contents everywhere.
type Converged struct {
	Min int `json:"min,omitempty"` // fewer events are Inconclusive; 0 means 1
	// control-plane buckets; 0 means 6, -1 means none (plain nats-server)
	Buckets    int     `json:"buckets,omitempty"`
	Replicas   int     `json:"replicas,omitempty"`    // 0 means 3
	Nodes      int     `json:"nodes,omitempty"`       // that must be ready, if an event has no members; 0 means 3
	MaxSeconds float64 `json:"max_seconds,omitempty"` // 0 means that the time is only reported
}

const (
	defaultBuckets  = 6
	defaultReplicas = 3
)

// Name implements Checker.
func (Converged) Name() string { return "converged" }

func (c Converged) judge(h *history.History) (judgement, error) {
	promise := promiseConverge
	if c.Buckets < 0 { // plain nats-server
		promise = promiseRecovery
	}
	failed := newViolation(CodeNotConverged, promise, "{time|times} the cluster did not converge")
	under := newViolation(CodeUnderRepl, promise, "{time|times} a bucket had fewer than %d replicas", c.replicas())
	differ := newViolation(CodeContentsDiffer, promise, "{time|times} the replicas differed")
	slow := newViolation(CodeTooSlow, promise, "{time|times} it took longer than %g s", c.MaxSeconds)
	var took []float64
	n, bootstrap := 0, 0. // of the first start
	for _, e := range h.Events {
		if e.Kind != "converged" {
			continue
		}
		n++
		v, ok := e.Convergence()
		if !ok {
			return judgement{}, inconclusive(CodeBadRecord, "The event %q has no details.", e.Name)
		}
		if v.OK {
			took = append(took, v.Seconds)
		}
		if n == 1 {
			bootstrap = v.Bootstrap
		}
		var wrong *violation
		var why string
		at, wait := atTime(e.At), Span{e.At - nanos(v.Seconds), e.At}
		switch {
		case c.underReplicated(v):
			wrong, why = under, cmp.Or(v.Why, fmt.Sprintf("the smallest R was %d", v.Replicas))
		case !v.OK || !v.Current || len(v.Ready) < cmp.Or(v.Members, c.Nodes, defaultNodes) || c.buckets() > v.Buckets:
			said, byNATS := complaint(h, e.At, v)
			about := About{Event: &e}
			if byNATS { // for membershipd, exploration quotes the log instead
				about.Quote = said + "; "
			}
			at = at.about(about)
			wrong, why = failed, text.JoinSome("; ", unmetCondition(v), said)
			if diverged := v.Current && !v.Identical && !agreedAtEnd(h); !v.OK && !diverged {
				at = at.withDelays(abandonedWaitDelay(wait))
			}
		case !v.Identical:
			wrong, why = differ, "the replicas differ"
		case c.MaxSeconds > 0 && v.Seconds > c.MaxSeconds:
			wrong, why, at = slow, "too slow", at.withDelays(overrunDelay(wait, c.MaxSeconds))
		default:
			continue
		}
		wrong.add(at, "%s, %.3f s after the last start: %s", e.Name, v.Seconds, why)
	}
	first, again := 0., 0. // later ones mostly follow a restart
	if len(took) > 0 {
		first, again = took[0], median(slices.Sorted(slices.Values(took[1:])))
	}
	slices.Sort(took)
	failed.total, under.total, differ.total, slow.total = n, n, n, n
	return judgement{
		figures: []Figure{count("converged", len(took)), inSecs("median_s", median(took)),
			inSecs("max_s", quantile(took, 1)), inSecs("first_s", first), inSecs("again_s", again),
			inSecs("bootstrap_s", bootstrap), count("events", n)},
		violations:      []*violation{under, failed, differ, slow},
		whyInconclusive: tooFew(CodeTooFewEvents, n, max(c.Min, 1), "waits for convergence are in the record"),
		passReason: fmt.Sprintf("The cluster converged %d of %s, in %.3f s (median), %.3f s at most.", n,
			text.Count(n, "{time|times}"), median(took), quantile(took, 1)),
	}, nil
}

// unmetCondition says why a cluster had not converged.
func unmetCondition(v history.Convergence) string {
	if v.Why != "" {
		return v.Why
	}
	return fmt.Sprintf("ready: %s; all replicas current: %t; buckets: %d", orDash(strings.Join(v.Ready, ", ")), v.Current,
		v.Buckets)
}

// complaint quotes the last reason that a node gave for not being ready, among the nodes that were not ready at the
// given time. It is "" without such a reason. nats-server answers in JSON, and membershipd with one reason per line.
func complaint(h *history.History, at int64, v history.Convergence) (said string, byNATS bool) {
	if v.Members > 0 && len(v.Ready) >= v.Members { // any other node has been removed
		return "", false
	}
	for _, s := range slices.Backward(h.Health) {
		refused := s.Probe == "ready" && s.Code >= http.StatusBadRequest && s.Reason != ""
		if !refused || s.At > at || slices.Contains(v.Ready, s.Node) {
			continue
		}
		var answer struct{ Error string }
		if json.Unmarshal([]byte(s.Reason), &answer) == nil && answer.Error != "" {
			return fmt.Sprintf("%s says %q", s.Node, answer.Error), true
		}
		first, _, _ := strings.Cut(s.Reason, "\n")
		return fmt.Sprintf("%s says %q", s.Node, first), false
	}
	return "", false
}

func (c Converged) buckets() int { return cmp.Or(c.Buckets, defaultBuckets) }

func (c Converged) replicas() int { return cmp.Or(c.Replicas, defaultReplicas) }

// underReplicated reports whether all buckets exist, but with too few replicas. That is a better
// reason than a timeout.
func (c Converged) underReplicated(v history.Convergence) bool {
	return c.buckets() > 0 && v.Buckets >= c.buckets() && v.Replicas < c.replicas()
}

func (c Converged) corruptions() []Corruption {
	const needs = "a wait for convergence"
	all := []Corruption{
		{"unconverged", Fail, CodeNotConverged, needs, changeConvergence(func(v *history.Convergence) { v.OK = false })},
		{"replica-not-current", Fail, CodeNotConverged, needs,
			changeConvergence(func(v *history.Convergence) { v.Current = false })},
		{"contents-differ", Fail, CodeContentsDiffer, needs,
			changeConvergence(func(v *history.Convergence) { v.Identical = false })},
	}
	if c.buckets() > 0 {
		all = append(all, Corruption{"under-replicate", Fail, CodeUnderRepl, needs,
			changeConvergence(func(v *history.Convergence) { v.Replicas = c.replicas() - 1 })})
	}
	return all
}

// changeConvergence changes one convergence event.
func changeConvergence(f func(v *history.Convergence)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		return change(rng, &h.Events, func(e *history.Event) bool { return e.Kind == "converged" },
			func(e *history.Event) string {
				v, _ := e.Convergence()
				f(&v)
				e.Data = history.ConvergedEvent(e.Name, v).Data
				return fmt.Sprintf("changed the convergence %q", e.Name)
			})
	}
}
