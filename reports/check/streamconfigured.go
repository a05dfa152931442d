package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file has what [StreamAccounting.AsConfigured] changes.

// evidence returns what was read back, and the model if the claim asks for one.
func (c StreamAccounting) evidence(h *history.History) (readback, *streamModel, error) {
	if !c.AsConfigured {
		rb, err := drainedStream(h, c.Target)
		return rb, nil, err
	}
	s, err := modelOf(h, c.Target)
	if err != nil {
		return readback{}, nil, err
	}
	return s.rb, s, nil
}

// hasOtherSource reports whether a message that no client published to the stream may be there.
func (l *ledger) hasOtherSource(it history.Item) bool {
	return l.config != nil && (!l.config.byValue[it.Value][0].unasked || l.config.mayHold(it.Value))
}

// subjectOf returns the subject under which a message must be stored; "" if that is unknown.
func (l *ledger) subjectOf(m *message, it history.Item) string {
	if l.config == nil {
		return m.op.Key
	}
	return l.config.bySeq[placement{it.Value, it.Seq}].subject
}

// mayRepeat reports whether the stream may have forgotten the id of a message between two attempts.
func (l *ledger) mayRepeat(it history.Item) bool {
	if l.config == nil {
		return false
	}
	s, attempts, n := l.config, Span{forever, 0}, 0
	for op := range operations(s.h, s.target, publishes...) {
		if op.Value == it.Value && op.Outcome != history.Failed {
			attempts, n = Span{min(attempts.From, op.Invoke), max(attempts.To, op.Complete)}, n+1
			if op.Outcome == history.Unknown {
				attempts.To = max(attempts.To, op.Invoke+lateArrival)
			}
		}
	}
	return n > 1 && (attempts.overlaps(s.clocks) ||
		!s.configs.always(attempts, func(c *streamConfig) bool { return c.Duplicates > attempts.length() }))
}

// mayBeRemoved reports whether the message of an ack is gone from its sequence, and may be.
func (l *ledger) mayBeRemoved(a publish) bool {
	if l.config == nil {
		return false
	}
	e := l.config.bySeq[placement{a.Value, a.Seq}]
	return !e.present && !l.config.mustHold(e)
}

func (l *ledger) configuredJudgement(lost [3]int) judgement {
	s := l.config
	if s.keepsAll() && !s.hasOtherWriters() && len(s.links) == 0 {
		l.findGaps()
	}
	j := l.judgement(lost)
	kept := len(without(l.order, func(m *message) bool { return m.acked == 0 || m.seq == 0 }))
	if removed := l.missing.of - kept; removed > 0 {
		j.pass = fmt.Sprintf("%s has %d of %d acked messages, each once and in order. Its configuration or an operator "+
			"action allows the removal of the other %d.", l.Target, kept, l.missing.of, removed)
	}
	return j
}

func (c StreamAccounting) configuredCorruptions() []Corruption {
	const needs = "an acked message that the stream must keep"
	corruptKept := c.keptCorrupter()
	return []Corruption{
		{"drop-acked", Fail, CodeAckedMissing, needs, corruptKept(func(items []history.Item, i int) []history.Item {
			return slices.Delete(items, i, i+1)
		})},
		{"change-subject", Fail, CodeWrongSubject, needs, corruptKept(func(items []history.Item, i int) []history.Item {
			items[i].Key = neverSent
			return items
		})},
		{"duplicate-one", Fail, CodeDuplicated, needs, corruptKept(func(items []history.Item, i int) []history.Item {
			again := items[i]
			again.Seq = items[len(items)-1].Seq + 1
			return append(items, again)
		})},
		{"damage-one", Fail, CodeNeverSent, needs, corruptKept(func(items []history.Item, _ int) []history.Item {
			return append(items, history.Item{Target: c.Target, Seq: items[len(items)-1].Seq + 1, Value: "damaged:"})
		})},
	}
}

// itemsEdit changes what was read back; i is the index of an acked message that the stream must keep.
type itemsEdit func(items []history.Item, i int) []history.Item

// keptCorrupter makes corruptions that share one model of the stream, which takes long to build.
func (c StreamAccounting) keptCorrupter() func(itemsEdit) corruptFunc {
	var rb readback
	var kept []int // indexes in rb.items
	return func(edit itemsEdit) corruptFunc {
		return func(h *history.History, rng *rand.Rand) string {
			if kept == nil {
				rb, kept = c.keptItems(h)
			}
			if len(kept) == 0 {
				return ""
			}
			i := kept[rng.IntN(len(kept))]
			rb.replace(h, edit(slices.Clone(rb.items), i))
			return fmt.Sprintf("damaged what was read back of %q", rb.items[i].Value)
		}
	}
}

// keptItems returns what was read back, and the indexes of the acked messages that must be there.
func (c StreamAccounting) keptItems(h *history.History) (readback, []int) {
	kept := []int{}
	s, err := modelOf(h, c.Target)
	if err != nil {
		return readback{}, kept
	}
	for i, it := range s.rb.items {
		e := s.bySeq[placement{it.Value, it.Seq}]
		if e.link == nil && e.once && e.op.Seq == e.seq && s.stores(e.op.Key, e.Span) != "" && s.mustHold(e) {
			kept = append(kept, i)
		}
	}
	return s.rb, kept
}
