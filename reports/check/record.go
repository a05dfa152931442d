package check

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// writes are the operations that need a quorum.
var writes = []history.Kind{history.Publish, history.Append, history.Put, history.Create, history.Update,
	history.Delete}

// publishes store a message under an id of its own, unconditionally or not.
var publishes = []history.Kind{history.Publish, history.Append}

// about reports whether op is of one of the kinds, and on the target. No kinds and "" match
// everything.
func about(op *history.Op, target string, kinds ...history.Kind) bool {
	return (target == "" || op.Target == target) && (len(kinds) == 0 || slices.Contains(kinds, op.Kind))
}

// acked is about, for an operation that succeeded.
func acked(op *history.Op, target string, kinds ...history.Kind) bool {
	return op.Outcome == history.OK && about(op, target, kinds...)
}

// operations yields the operations of some kinds on a target, in the order of the record.
func operations(h *history.History, target string, kinds ...history.Kind) iter.Seq[*history.Op] {
	return func(yield func(*history.Op) bool) {
		for i := range h.Ops {
			if about(&h.Ops[i], target, kinds...) && !yield(&h.Ops[i]) {
				return
			}
		}
	}
}

// opFilter selects operations as the parameters of a checker do.
type opFilter struct {
	kinds   []history.Kind
	targets []string // empty for all
}

// newFilter selects the writes where no kinds are given.
func newFilter(kinds, targets []string) opFilter {
	f := opFilter{writes, targets}
	if len(kinds) > 0 {
		f.kinds = nil
		for _, k := range kinds {
			f.kinds = append(f.kinds, history.Kind(k))
		}
	}
	return f
}

func (f opFilter) has(op *history.Op) bool {
	return about(op, "", f.kinds...) && (len(f.targets) == 0 || slices.Contains(f.targets, op.Target))
}

// contradiction looks for operations that contradict themselves. Nothing can be concluded from such
// a record.
func contradiction(h *history.History) error {
	seen := newIDSet(h.Ops)
	for i := range h.Ops {
		op := &h.Ops[i]
		code := CodeBadRecord
		var why string
		switch {
		case op.Invoke < 0 || op.Complete < 0 || op.Complete != 0 && op.Complete < op.Invoke:
			code, why = CodeBadClock, "completes before it is invoked"
		case op.Outcome > history.Failed:
			why = "has an unknown outcome code"
		case op.Outcome != history.Unknown && op.Complete == 0:
			why = "has an answer but no time of completion"
		case op.ID <= 0 || !seen.add(op.ID):
			why = "has no id of its own"
		default:
			continue
		}
		return inconclusive(code, "The record contradicts itself: operation %d of client %s %s (invoke %d ns, "+
			"complete %d ns).", op.ID, op.Client, why, op.Invoke, op.Complete)
	}
	return nil
}

// idSet is a set of operation ids: a bitmap where they are dense, as a recorder makes them, else a
// map.
type idSet struct {
	bits []uint64
	rest map[int64]bool
}

func newIDSet(ops []history.Op) *idSet {
	var top int64
	for i := range ops {
		top = max(top, ops[i].ID)
	}
	s := &idSet{rest: map[int64]bool{}}
	if top < int64(len(ops))*8+1024 {
		s.bits = make([]uint64, top/64+1)
	}
	return s
}

// add returns false if the set has id already.
func (s *idSet) add(id int64) bool {
	if id/64 < int64(len(s.bits)) {
		word, bit := &s.bits[id/64], uint64(1)<<(id%64)
		had := *word&bit != 0
		*word |= bit
		return !had
	}
	had := s.rest[id]
	s.rest[id] = true
	return !had
}

// readback is the content of a target at its last drain.
type readback struct {
	drain history.Drain
	items []history.Item
}

// drained returns the last drain of target with its items. An incomplete or contradictory drain is
// no evidence.
func drained(h *history.History, target string) (readback, error) {
	var rb readback
	var drains, items int
	for _, d := range h.Drains {
		if d.Target == target {
			rb.drain = d
			drains++
			items += d.Items
		}
	}
	if drains == 0 {
		return rb, inconclusive(CodeNoDrain, "%s was never read back.", target)
	}
	if !rb.drain.Complete || rb.drain.Err != "" {
		return rb, inconclusive(CodeDrainPartial, "%s was not read back completely (%d {item|items}): %s", target,
			rb.drain.Items, orDash(rb.drain.Err))
	}
	all := itemsOf(h.Items, target)
	if len(all) != items {
		return rb, inconclusive(CodeBadRecord,
			"The record has %d {item|items} of %s; its drains report %d.", len(all), target, items)
	}
	rb.items = all[len(all)-rb.drain.Items:]
	return rb, nil
}

// drainedStream is drained for a stream, whose messages must be in the order of their sequences.
func drainedStream(h *history.History, target string) (readback, error) {
	rb, err := drained(h, target)
	if err != nil {
		return rb, err
	}
	for i := range rb.items {
		if rb.items[i].Seq == 0 || i > 0 && rb.items[i].Seq <= rb.items[i-1].Seq {
			return rb, inconclusive(CodeBadRecord, "The messages read back from %s are not in the order of their "+
				"sequences.", target)
		}
	}
	return rb, nil
}

// itemsOf returns the items of target. It copies them only where they are not contiguous.
func itemsOf(items []history.Item, target string) []history.Item {
	is := func(it history.Item) bool { return it.Target == target }
	from := slices.IndexFunc(items, is)
	if from < 0 {
		return nil
	}
	to := from
	for to < len(items) && is(items[to]) {
		to++
	}
	if !slices.ContainsFunc(items[to:], is) {
		return items[from:to:to]
	}
	return slices.DeleteFunc(slices.Clone(items), func(it history.Item) bool { return !is(it) })
}

// at returns the item at seq; the items must be in the order of their sequences.
func (rb readback) at(seq uint64) (history.Item, bool) {
	if len(rb.items) == 0 || seq < rb.items[0].Seq {
		return history.Item{}, false
	}
	// Without gaps the position follows from the sequence.
	if i := seq - rb.items[0].Seq; i < uint64(len(rb.items)) && rb.items[i].Seq == seq {
		return rb.items[i], true
	}
	i, ok := slices.BinarySearchFunc(rb.items, seq, bySeq)
	if !ok {
		return history.Item{}, false
	}
	return rb.items[i], true
}

// bySeq compares an item with a sequence, for a binary search.
func bySeq(it history.Item, seq uint64) int { return cmp.Compare(it.Seq, seq) }

// inFlight is the error of an operation that had not ended when its target was read back, or nil.
func (rb readback) inFlight(op *history.Op) error {
	if op.Invoke <= rb.drain.At && (op.Outcome != history.OK || op.Complete <= rb.drain.At) {
		return nil
	}
	return inconclusive(CodeOpsAfterDrain, "Operation %d of client %s was still in flight after %s had been read back.",
		op.ID, op.Client, op.Target)
}

// otherKey reports whether two subjects or keys differ. An empty one was not recorded.
func otherKey(a, b string) bool { return a != "" && b != "" && a != b }

// hasPrefix reports whether s starts with one of the prefixes; no prefixes match everything.
func hasPrefix(s string, prefixes []string) bool {
	return len(prefixes) == 0 || slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(s, p) })
}

func orDash(s string) string { return cmp.Or(s, "-") }

// Window is a part of the record between two marks. "" means the record's start or end.
type Window struct {
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// Span is a time in the record, in nanoseconds.
type Span struct{ From, To int64 }

// Has reports whether t is in the span.
func (s Span) Has(t int64) bool { return t >= s.From && t <= s.To }

func (s Span) length() int64 { return s.To - s.From }

// Span returns the window's times. A missing mark is an error, and so is an empty window.
func (w Window) Span(h *history.History) (Span, error) {
	var s Span
	if w.To == "" {
		s.To = h.End()
	}
	for _, end := range []struct {
		mark string
		at   *int64
	}{{w.From, &s.From}, {w.To, &s.To}} {
		if end.mark == "" {
			continue
		}
		var ok bool
		if *end.at, ok = h.Mark(end.mark); !ok {
			return Span{}, inconclusive(CodeNoMark, "The record has no mark %q.", end.mark)
		}
	}
	if s.From >= s.To {
		return Span{}, inconclusive(CodeNoMark, "The window from %q to %q is empty.", w.From, w.To)
	}
	return s, nil
}
