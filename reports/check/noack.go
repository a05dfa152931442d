package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// NoAck demands that no operation which is invoked in the window is acked in it, and that clients
// get an error soon. An ack after the window does not count, because the quorum was back. Nor does
// the answer that a message id exists already, if it was published before the window: nothing is
// written then.
type NoAck struct {
	Window Window `json:"window"`
	// operations in the first seconds of the window are not judged
	GraceSeconds float64 `json:"grace_seconds,omitempty"`
	// empty means all writes: publish, put, create, update
	Kinds   []string `json:"kinds,omitempty"`
	Targets []string `json:"targets,omitempty"` // empty means all
	// only operations on a connection to one of them that lasted until the answer; empty means all
	Nodes []string `json:"nodes,omitempty"`
	// fewer operations are Inconclusive; 0 means 1
	MinAttempts       int     `json:"min_attempts,omitempty" sparse:"true"`
	MaxSilenceSeconds float64 `json:"max_silence_seconds,omitempty"` // longest time to an answer; 0 means any time
	UnchangedAllowed  bool    `json:"unchanged_allowed,omitempty"`   // the answer "nothing to do" (Dup) is no ack
}

// Name implements Checker.
func (NoAck) Name() string { return "no-ack" }

func (c NoAck) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	ack := newViolation(CodeAckedNoQuorum, promiseQuorum,
		"{operation|operations} {was|were} acked although there was no quorum")
	silent := newViolation(CodeSilent, promiseErrors,
		"{operation|operations} got neither an answer nor an error within %g s", c.MaxSilenceSeconds)
	var failed, unknown, later, unchanged int
	var waits []float64
	end, limit := h.End(), nanos(c.MaxSilenceSeconds)
	before := idsBefore(h, w.From)
	judged := c.judged(h, w)
	for _, op := range judged {
		wait := cmp.Or(op.Complete, end) - op.Invoke
		waits = append(waits, seconds(wait))
		switch {
		case op.Outcome == history.Failed:
			failed++
		case op.Outcome != history.OK:
			unknown++
		case op.Dup && (c.UnchangedAllowed || op.Kind == history.Publish && before[messageID{op.Target, op.Value}]):
			unchanged++
		case op.Complete > w.To:
			later++
		default:
			ack.add(atOps(op), "%s %d by %s, invoked %.3f s into the window, was acked %.3f s into it", op.Kind, op.ID,
				op.Client, seconds(op.Invoke-w.From), seconds(op.Complete-w.From))
		}
		if limit > 0 && wait > limit {
			d := longWaitDelay(Span{op.Invoke, op.Invoke + wait}, c.MaxSilenceSeconds, op.Complete == 0)
			silent.add(atOps(op).withDelays(d), "%s %d by %s got no answer for %.3f s", op.Kind, op.ID, op.Client, seconds(wait))
		}
	}
	slices.Sort(waits)
	ack.total, silent.total = len(judged), len(judged)
	return judgement{
		figures: []Figure{count("attempts", len(judged)), inSecs("answer_max_s", quantile(waits, 1)),
			count("acked_after", later), count("unchanged", unchanged), count("failed", failed), count("unknown", unknown),
			inSecs("answer_median_s", median(waits)), secs("window_s", w.length())},
		violations: []*violation{ack, silent},
		whyInconclusive: tooFew(CodeTooFewTries, len(judged), max(c.MinAttempts, 1),
			"operations were attempted in the window"),
		passReason: text.Sprintf("None of %d {operation|operations} invoked in %.1f s was acked; the slowest answer took "+
			"%.3f s.",
			len(judged), seconds(w.length()), quantile(waits, 1)),
	}, nil
}

// messageID is what a stream deduplicates by: clients send Op.Value as Nats-Msg-Id.
type messageID struct{ target, value string }

// idsBefore returns the messages that were first published before a time.
func idsBefore(h *history.History, at int64) map[messageID]bool {
	ids := map[messageID]bool{}
	for op := range operations(h, "", history.Publish) {
		if op.Invoke < at {
			ids[messageID{op.Target, op.Value}] = true
		}
	}
	return ids
}

// judged returns the operations invoked in the window, after the grace. Where nodes are named, only
// those that one of them answered. Clients send again what was in flight when they lose a
// connection, so another node may have answered it.
func (c NoAck) judged(h *history.History, w Span) []*history.Op {
	f := newFilter(c.Kinds, c.Targets)
	w.From += nanos(c.GraceSeconds)
	changes := map[string][]int64{} // of connections, by client
	if len(c.Nodes) > 0 {
		for _, x := range h.Conns {
			changes[x.Client] = append(changes[x.Client], x.At)
		}
	}
	var ops []*history.Op
	for op := range operations(h, "") {
		if !f.has(op) || !w.Has(op.Invoke) {
			continue
		}
		moved := slices.ContainsFunc(changes[op.Client], func(at int64) bool {
			return at >= op.Invoke && (op.Complete == 0 || at <= op.Complete)
		})
		if len(c.Nodes) == 0 || slices.Contains(c.Nodes, op.Node) && !moved {
			ops = append(ops, op)
		}
	}
	return ops
}

func (c NoAck) corruptions() []Corruption {
	all := []Corruption{{"ack-in-outage", Fail, CodeAckedNoQuorum, "an attempt in the window", c.ackInOutage}}
	if c.MaxSilenceSeconds > 0 {
		all = append(all, Corruption{"silence", Fail, CodeSilent, "an operation that failed in the window", c.silence})
	}
	return all
}

func (c NoAck) ackInOutage(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	return change(rng, &h.Ops, among(c.judged(h, w)),
		func(op *history.Op) string {
			op.Outcome, op.Err, op.Seq, op.Dup = history.OK, "", max(op.Seq, 1), false
			op.Complete = min(cmp.Or(op.Complete, w.To), w.To)
			return fmt.Sprintf("made operation %d, invoked in the window, acked", op.ID)
		})
}

func (c NoAck) silence(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	judged := among(c.judged(h, w))
	return change(rng, &h.Ops,
		func(op *history.Op) bool { return op.Outcome != history.OK && judged(op) },
		func(op *history.Op) string {
			op.Outcome, op.Complete = history.Unknown, op.Invoke+nanos(c.MaxSilenceSeconds)+1
			return fmt.Sprintf("made operation %d wait %g s for its answer", op.ID, c.MaxSilenceSeconds)
		})
}
