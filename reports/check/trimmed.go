package check

import (
	"cmp"
	"errors"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file implements Trimmed, which wraps another checker. For example, a KV bucket with a max_age of 10 s acks a
// put at 1 s, and lacks the key at 60 s. KVDurable would report a loss. Trimmed shows it the put as timed out
// instead, and a put that timed out need not have been stored.
//
// What may have been removed comes from the stream's ledger, which package ledger derives from the history. The ledger
// has one entry for each message that may have been stored. A limit or an operator may have removed the message from
// the time KeptUntil on. TrimmableAt, which MayBeTrimmed tests, is the same time except that it ignores the stream's
// initial max_msgs_per_subject: that is a bucket's history length, which the KV checkers allow for themselves. The
// read-back is what the stream held after the workload.

// Trimmed adapts a checker that assumes nothing is ever removed to a stream with limits or operator
// actions.
//
// The inner checker receives a view of the history that is modified so that a legitimate removal is not reported as a
// loss. For [KVDurable] and [WorkQueue], an acked write that may have been removed gets an unknown outcome, and so may
// be either present or absent. The method view has the rules for the other supported checkers. A limit that the run
// never reached changes nothing. If messages may have been removed and the inner checker is not supported, the result
// is inconclusive.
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
	if view == h { // the history needed no modification
		return j, nil
	}
	j.figures = withExcused(j.figures, s, view)
	if !isTooFew(j.whyInconclusive) {
		return j, nil
	}
	// The view has too little evidence, possibly only because it hides the removed writes. That is the case if the
	// unmodified history has enough. Evidence that the run never produced, such as deliveries, is missing from both.
	unmodified, err := inner.judge(h)
	j.whyInconclusive = unmodified.whyInconclusive
	return j, err
}

// withEarlierLosses adds the losses that inventories, the lists of stored sequences taken during the run, have
// revealed. It does so for inner checkers that look only at the final state. By the end, a lost write may have
// expired or been overwritten anyway, which would hide the loss.
func withEarlierLosses(s *ledger.Stream, inner Checker, j judgement) judgement {
	switch inner.(type) {
	case KVDurable, WorkQueue, Deduplication:
	default:
		return j
	}
	if len(s.Inventories) == 0 {
		return j
	}
	if !slices.ContainsFunc(j.violations, func(v *violation) bool { return v.count > 0 }) {
		missing := newViolation(CodeAckedMissing, promiseAck,
			"acked {write|writes} went missing from %s", cmp.Or(s.Bucket, s.Target))
		for _, e := range s.Entries {
			if !e.IsCopy() && e.Publish != nil && s.Lost(e) { // published by a client, not mirrored or sourced
				missing.add(entryMoment(e), "%q was acked at sequence %d, and was not there at %.1f s", e.Value, e.Seq,
					seconds(s.Absence(e).At))
			}
		}
		j.violations = append([]*violation{missing}, j.violations...)
	}
	j.figures = append(j.figures, firstMissedFigure(s)...)
	return withStreamFailures(s, j) // adds any disappearance or rollback of the stream
}

// withExcused adds the acks that the view hid back to the "acked" figure, and appends figures for
// the reasons why writes were removed.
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
	return append(figures, excusedFigures(s.CountAbsences(func(e *ledger.Entry) bool { return all[e.Value] }))...)
}

// isTooFew reports whether err was created by [tooFew], and so says that there is too little evidence for a verdict.
func isTooFew(err error) bool {
	few, ok := errors.AsType[*insufficient](err)
	return ok && few.missingShare > 0
}

// corruptions returns the inner checker's self-tests. [RunSelfTests] applies them to the view.
func (c Trimmed) corruptions() []Corruption {
	inner, err := c.Check.checker()
	if err != nil {
		return nil
	}
	return inner.corruptions()
}

// view returns the inner checker and the history to give it. It returns s.History itself if no
// modification is needed, and never modifies s.History.
func (c Trimmed) view(s *ledger.Stream) (Checker, *history.History, error) {
	h := s.History
	inner, err := c.Check.checker()
	if err != nil {
		return nil, nil, inconclusive(CodeBadParams, "%v.", err)
	}
	if appends, ok := inner.(Appends); ok { // it can allow for the stream's limits by itself
		appends.AsConfigured = !s.KeepsAll()
		return appends, h, nil
	}
	target := cmp.Or(s.Bucket, s.Target) // operations on a bucket name the bucket, not its stream
	view := *h
	// hideAcks resets view.Ops, gives an unknown outcome to the acked writes that may be gone, and
	// returns their number. Each call replaces the effect of the previous call.
	hideAcks := func(mayBeGone func(*ledger.Entry) bool) int {
		view.Ops = h.Ops
		return changeAll(&view.Ops, func(op *history.Op) bool {
			return acked(op, target, writes...) && slices.ContainsFunc(s.ByValue[op.Value], mayBeGone)
		}, timeOut)
	}
	readBack, err := finalContents(h, target, drained)
	if err != nil {
		return nil, nil, err
	}
	if _, ok := inner.(Deduplication); ok { // keep its acks, and put the removed messages back instead
		readBack.replace(&view, readBackWithRemoved(s))
		return inner, &view, nil
	}
	if hideAcks(func(e *ledger.Entry) bool { return e.MayBeTrimmed(readBack.drain.At) }) == 0 {
		return inner, h, nil
	}
	switch inner.(type) {
	case KVLinearizable:
		view.Ops = withoutAbsences(s)
	case KVDurable: // the revision that overwrote a write may be gone too
		hideAcks(func(e *ledger.Entry) bool { return e.KeptUntil <= readBack.drain.At && !s.Lost(e) })
	case WorkQueue: // hide the deliveries too, since they prove that the job was stored
		// A job that a consumer passed over while the stream had to hold it is not excused.
		gone := func(e *ledger.Entry) bool {
			return !e.InReadBack && e.MayBeTrimmed(readBack.drain.At) && !s.SkippedByConsumer(e)
		}
		hideAcks(gone)
		view.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
			return d.Target == s.Target && slices.ContainsFunc(s.ByValue[d.Value], gone)
		})
	case KeyRemoval:
		view.Ops = withRemovalsByLimits(s, readBack.drain.At)
	case DeliveryTimes, StaleReads, Consumers: // these do not require removed messages
		view.Ops = h.Ops
	default:
		return nil, nil, inconclusive(CodeNotPromised, "%s has removed messages that %s needs.", c.Stream, inner.Name())
	}
	if s.Configs.Latest().MarkerTTL > 0 { // hide delete markers, which no client wrote
		readBack.replace(&view, without(readBack.items, func(it history.Item) bool { return it.Del }))
		view.Deliveries = without(view.Deliveries, func(d history.Delivery) bool {
			return d.Kind == kindWatch && d.Value == ""
		})
	}
	return inner, &view, nil
}

// readBackWithRemoved returns the read-back plus the messages that the stream may legitimately have
// removed.
func readBackWithRemoved(s *ledger.Stream) (items []history.Item) {
	for _, e := range s.Entries {
		if e.InReadBack || e.Seq != 0 && !s.MustHold(e) {
			items = append(items, history.Item{Target: s.Target, Seq: e.Seq, Key: e.Subject, Value: e.Value})
		}
	}
	return slices.CompactFunc(items, func(a, b history.Item) bool { return a.Seq == b.Seq })
}

// withRemovalsByLimits rewrites the operations for [KeyRemoval], whose keys are each written once.
// It drops reads that found a key absent after a limit may have removed it. For each such key it
// also adds a delete with an unknown outcome at the time readBack, so the read-back may lack the
// key.
func withRemovalsByLimits(s *ledger.Stream, readBack int64) (ops []history.Op) {
	keptUntil := map[string]int64{}
	var removals []history.Op
	for op := range operations(s.History, s.Bucket, history.Create) {
		keptUntil[op.Key] = semantics.Forever
		for _, e := range s.ByValue[op.Value] {
			// Rollups are ignored: only the key's deletion causes one.
			keptUntil[op.Key] = min(keptUntil[op.Key], e.TrimmableWithoutRollupAt)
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
		removals[i].ID = lastID + 1 + int64(i)
		removals[i].Invoke = readBack
		removals[i].Complete = readBack
	}
	return append(ops, removals...)
}

// withoutAbsences rewrites the operations for [KVLinearizable], whose model has no expiry. While a
// limit may have removed a key, reads that found nothing and conflicts are dropped, and a create
// becomes an unconditional put. A key may be absent from the time its value can have been removed
// until the next write is stored.
//
// The first loop builds those periods. An entry that a limit may remove opens a period without an end, and the next
// write on the subject that is known to be stored closes the open ones. A period that ends before it begins is
// dropped: the key was overwritten before it could be removed.
func withoutAbsences(s *ledger.Stream) (ops []history.Op) {
	absent := map[string]semantics.Spans{} // by subject
	for _, e := range s.Entries {
		times := absent[e.Subject]
		storedWrite := e.Publish != nil && e.Seq != 0
		for i := len(times) - 1; i >= 0 && storedWrite && times[i].To == semantics.Forever; i-- {
			times[i].To = e.Stored.To
		}
		if e.Publish != nil && e.TrimmableAt < semantics.Forever {
			absent[e.Subject] = append(times, semantics.Since(e.TrimmableAt))
		}
	}
	for subject, times := range absent {
		absent[subject] = slices.DeleteFunc(times, func(t semantics.Span) bool { return t.To < t.From }).Merged()
	}
	for _, op := range s.History.Ops {
		during := semantics.Between(op.Invoke, op.Complete)
		if op.Outcome == history.Unknown { // it may take effect after its timeout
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
