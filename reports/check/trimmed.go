package check

import (
	"cmp"
	"errors"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Trimmed lets a checker that knows neither limits nor operator actions judge a stream that has them.
// A write that one of them may have removed counts as one with an unknown outcome. A limit that the run
// did not reach changes nothing.
type Trimmed struct {
	Stream string `json:"stream"` // as in Metadata.Target
	Check  Spec   `json:"check"`
}

// Name implements Checker.
func (Trimmed) Name() string { return "trimmed" }

func (c Trimmed) headline(r Result) Headline { return c.Check.Headline(r) }

func (c Trimmed) judge(h *history.History) (judgement, error) {
	s, err := ledgerOf(h, c.Stream)
	if s == nil {
		return judgement{}, inconclusive(CodeNotPromised, "The record has no configuration of %s.", c.Stream)
	}
	if err != nil {
		return judgement{}, err
	}
	inner, view, err := c.view(s)
	if err != nil {
		return judgement{}, err
	}
	j, err := inner.judge(view)
	if err != nil {
		return j, err
	}
	j = withEarlierLosses(s, inner, j)
	if watchers, ok := inner.(Consumers); ok {
		j = watchers.withRemovedRevisions(s, j)
	}
	if view == h {
		return j, nil
	}
	j.figures = withExcused(j.figures, s, view)
	if shortage(j.doubt) == "" {
		return j, nil
	}
	// Removals explain a lack of evidence only if the writers had given enough.
	whole, err := inner.judge(h)
	j.doubt = nil
	if slices.Contains([]string{CodeTooFewAcked, CodeTooFewKeys, CodeTooFewOps}, shortage(whole.doubt)) {
		j.doubt = whole.doubt
	}
	return j, err
}

// withEarlierLosses adds the writes that went missing during the run, for the checkers that look only at the end.
// By then a write may have expired, or was replaced.
func withEarlierLosses(s *ledger.Stream, inner Checker, j judgement) judgement {
	switch inner.(type) {
	case KVDurable, WorkQueue, Deduplication:
	default:
		return j
	}
	if len(s.Inventories) == 0 {
		return j
	}
	if !slices.ContainsFunc(j.broken, func(v *violation) bool { return v.count > 0 }) {
		missing := newViolation(CodeAckedMissing, promiseAck, "acked writes went missing from %s", cmp.Or(s.Bucket, s.Target))
		for _, e := range s.Entries {
			if e.Link == nil && e.Op != nil && s.Lost(e) {
				missing.add(atEntry(e), "%q was acked at sequence %d, and was not there at %.1f s", e.Value, e.Seq,
					seconds(s.Absence(e).At))
			}
		}
		j.broken = append([]*violation{missing}, j.broken...)
	}
	j.figures = append(j.figures, firstMissed(s)...)
	return withLifeOf(s, j)
}

// withExcused completes the figures of a checker from which a view has hidden some acks.
func withExcused(figures []Figure, s *ledger.Stream, view *history.History) []Figure {
	i := slices.IndexFunc(figures, func(f Figure) bool { return f.Name == "acked" })
	if i < 0 {
		return figures
	}
	ackedIn := func(h *history.History) map[string]bool {
		values := map[string]bool{}
		for op := range operations(h, cmp.Or(s.Bucket, s.Target), writes...) {
			if op.Outcome == history.OK {
				values[op.Value] = true
			}
		}
		return values
	}
	all := ackedIn(s.History)
	figures[i].Value += float64(len(all) - len(ackedIn(view)))
	return append(figures, excusedFigures(s.Excused(func(e *ledger.Entry) bool { return all[e.Value] }))...)
}

// shortage returns the code of an error of [tooFew], and "" for any other.
func shortage(doubt error) string {
	if few, ok := errors.AsType[*insufficient](doubt); ok && few.short > 0 {
		return few.code
	}
	return ""
}

// corruptions are applied to the history that the inner checker gets, see [RunSelfTests].
func (c Trimmed) corruptions() []Corruption {
	inner, err := c.Check.checker()
	if err != nil {
		return nil
	}
	return inner.corruptions()
}

// view returns the inner checker, and the history as it must see it.
func (c Trimmed) view(s *ledger.Stream) (Checker, *history.History, error) {
	h := s.History
	inner, err := c.Check.checker()
	if err != nil {
		return nil, nil, inconclusive(CodeBadParams, "%v.", err)
	}
	if appends, ok := inner.(Appends); ok {
		appends.AsConfigured = !s.KeepsAll()
		return appends, h, nil
	}
	view := *h
	excuse := func(mayBeGone func(*ledger.Entry) bool) int {
		view.Ops = h.Ops
		return changeAll(&view.Ops, func(op *history.Op) bool {
			return acked(op, cmp.Or(s.Bucket, s.Target), writes...) && slices.ContainsFunc(s.ByValue[op.Value], mayBeGone)
		}, timeOut)
	}
	rb, err := drained(h, cmp.Or(s.Bucket, s.Target))
	if err != nil {
		return nil, nil, err
	}
	if _, ok := inner.(Deduplication); ok {
		rb.replace(&view, withRemoved(s))
		return inner, &view, nil
	}
	if excuse(func(e *ledger.Entry) bool { return e.MayBeTrimmed(rb.drain.At) }) == 0 {
		return inner, h, nil
	}
	switch inner.(type) {
	case KVLinearizable:
		view.Ops = withoutAbsences(s)
	case KVDurable: // the revisions that replaced one may be gone too
		excuse(func(e *ledger.Entry) bool { return e.Kept <= rb.drain.At && !s.Lost(e) })
	case WorkQueue: // a delivery would show that the job was stored
		gone := func(e *ledger.Entry) bool { return !e.Present && e.MayBeTrimmed(rb.drain.At) && !s.LeftBehind(e) }
		excuse(gone)
		view.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
			return d.Target == s.Target && slices.ContainsFunc(s.ByValue[d.Value], gone)
		})
	case KeyRemoval:
		view.Ops = withRemovalsByLimits(s, rb.drain.At)
	case DeliveryTimes, StaleReads, Consumers: // they demand no message that is gone
		view.Ops = h.Ops
	default:
		return nil, nil, inconclusive(CodeNotPromised, "%s has removed messages that %s needs.", c.Stream, inner.Name())
	}
	if s.Configs.Latest().MarkerTTL > 0 { // no client wrote the markers
		rb.replace(&view, without(rb.items, func(it history.Item) bool { return it.Del }))
		view.Deliveries = without(view.Deliveries, func(d history.Delivery) bool {
			return d.Kind == kindWatch && d.Value == ""
		})
	}
	return inner, &view, nil
}

// withRemoved returns what was read back, and the messages that the stream may have removed.
func withRemoved(s *ledger.Stream) (items []history.Item) {
	for _, e := range s.Entries {
		if e.Present || e.Seq != 0 && !s.MustHold(e) {
			items = append(items, history.Item{Target: s.Target, Seq: e.Seq, Key: e.Subject, Value: e.Value})
		}
	}
	return slices.CompactFunc(items, func(a, b history.Item) bool { return a.Seq == b.Seq })
}

// withRemovalsByLimits returns the operations on keys that are written once. It leaves out the reads that missed a
// key when a limit may have removed it. For the read-back, such a key gets a deletion with an unknown outcome.
func withRemovalsByLimits(s *ledger.Stream, readBack int64) (ops []history.Op) {
	keptUntil := map[string]int64{}
	var removals []history.Op
	for op := range operations(s.History, s.Bucket, history.Create) {
		keptUntil[op.Key] = semantics.Forever
		for _, e := range s.ByValue[op.Value] {
			keptUntil[op.Key] = min(keptUntil[op.Key], e.Limited) // only its own deletion rolls a key up
		}
		if keptUntil[op.Key] <= readBack {
			removal := *op
			removal.Kind = history.Delete
			timeOut(&removal)
			removals = append(removals, removal)
		}
	}
	var lastID int64
	for _, op := range s.History.Ops {
		lastID = max(lastID, op.ID)
		if acked(&op, s.Bucket, history.Get) && op.Value == "" && op.Complete >= keptUntil[op.Key] {
			continue
		}
		ops = append(ops, op)
	}
	for i := range removals {
		removals[i].ID, removals[i].Invoke, removals[i].Complete = lastID+1+int64(i), readBack, readBack
	}
	return append(ops, removals...)
}

// withoutAbsences returns the operations without those that found a key absent while it may have been.
// A creation at such a time becomes a put.
func withoutAbsences(s *ledger.Stream) (ops []history.Op) {
	absent := map[string]semantics.Spans{} // by key
	for _, e := range s.Entries {
		times := absent[e.Subject]
		for i := len(times) - 1; i >= 0 && e.Op != nil && e.Seq != 0 && times[i].To == semantics.Forever; i-- {
			times[i].To = e.To
		}
		if e.Op != nil && e.Trimmed < semantics.Forever {
			absent[e.Subject] = append(times, semantics.Since(e.Trimmed))
		}
	}
	for subject, times := range absent {
		absent[subject] = slices.DeleteFunc(times, func(t semantics.Span) bool { return t.To < t.From }).Merged()
	}
	for _, op := range s.History.Ops {
		during := semantics.Between(op.Invoke, op.Complete)
		if op.Outcome == history.Unknown { // it may arrive after its timeout
			during.To = semantics.Forever
		}
		mayLack := op.Target == s.Bucket && absent["$KV."+s.Bucket+"."+op.Key].Overlap(during)
		switch {
		case !mayLack:
		case op.Err == errConflict, op.Kind == history.Get && op.Seq == 0:
			continue
		case op.Kind == history.Create:
			op.Kind = history.Put
		}
		ops = append(ops, op)
	}
	return ops
}
