package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file implements [StreamAccounting.AsConfigured]. By default, StreamAccounting expects a
// stream to hold exactly what the test clients published. With AsConfigured it consults the
// stream's ledger (accounts.config), which allows for removed messages, transformed subjects and
// other writers as far as the recorded configuration and operator actions explain them. Without
// AsConfigured the ledger is nil, and the helpers here allow nothing extra.

// evidence returns the stream's read-back and, if AsConfigured is set, its ledger.
func (c StreamAccounting) evidence(h *history.History) (readback, *ledger.Stream, error) {
	if !c.AsConfigured {
		rb, err := drainedStream(h, c.Target)
		return rb, nil, err
	}
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return readback{}, nil, err
	}
	return readBackOf(s), s, nil
}

// hasOtherSource reports whether the ledger explains a message that no test client published to
// this stream.
func (l *accounts) hasOtherSource(it history.Item) bool {
	return l.config != nil && (!l.config.ByValue[it.Value][0].Unexplained || l.config.MayHold(it.Value))
}

// subjectOf returns the subject under which a message must be stored; "" if that is unknown.
func (l *accounts) subjectOf(m *message, it history.Item) string {
	if l.config == nil {
		return m.op.Key
	}
	return l.config.At(it.Value, it.Seq).Subject
}

// mayBeRemoved reports whether an acked message is absent from its sequence for a legitimate
// reason.
func (l *accounts) mayBeRemoved(a publish) bool {
	if l.config == nil {
		return false
	}
	e := l.config.At(a.Value, a.Seq)
	return !e.Present && !l.config.Lost(e)
}

// cameAgain reports whether a removed message reappeared at another sequence, although no retry or
// other writer can have stored it there.
func (l *accounts) cameAgain(a publish) bool {
	s := l.config
	return a.seq != 0 && s.At(a.Value, a.Seq).AtMostOnce && s.At(a.Value, a.seq).Unexplained && !s.MayHold(a.Value)
}

// maxDeliverNote returns a suffix for a lost message's witness if the message had reached a consumer's
// max_deliver, and "" otherwise. It skips the search once no more witnesses are kept.
func (l *accounts) maxDeliverNote(a publish) string {
	if l.config == nil || len(l.missing.seen) == MaxWitnesses {
		return ""
	}
	for _, name := range sortedKeys(l.config.Consumers) {
		c := l.config.Consumers[name]
		if limit := c.Configs.Latest().MaxDeliver; limit > 0 && len(c.ByEntry[l.config.At(a.Value, a.Seq)]) >= limit {
			return fmt.Sprintf("; it had reached the max_deliver of %s (%d)", name, limit)
		}
	}
	return ""
}

// configuredJudgement extends the basic judgement with the findings that need the ledger.
func (l *accounts) configuredJudgement(lost [3]int) judgement {
	s := l.config
	// Sequence gaps are checked only if the stream removes nothing and only test clients write to it.
	if s.KeepsAll() && !s.HasOtherWriters() && len(s.Links) == 0 {
		l.findGaps()
	}
	j := l.judgement(lost)
	j.broken = append(j.broken, shortReplicas(s))
	excused := s.CountAbsences(func(e *ledger.Entry) bool { return e.Link == nil && e.Op != nil && e.Op.Outcome == history.OK })
	j.figures = slices.Concat(j.figures, excusedFigures(excused), firstMissed(s))
	j = withStreamFailures(s, j)
	kept := len(without(l.order, func(m *message) bool { return m.acked == 0 || m.seq == 0 }))
	if removed := l.missing.of - kept; removed > 0 {
		j.pass = fmt.Sprintf("%s has %d of %d acked messages, each once and in order. Each of the other %d had a "+
			"reason to be gone: %s.", l.Target, kept, l.missing.of, removed, excused)
	}
	return j
}

// shortReplicas reports replicas that hold fewer messages than the stream must keep. It applies
// only to streams with per-message TTLs. When TTLs race with a limit, each replica may evict
// different messages, so comparing replicas cannot prove a loss. [ReplicaAgreement] covers other
// streams.
func shortReplicas(s *ledger.Stream) *violation {
	short := newViolation(CodeAckedMissing, promiseReplicas, "replicas of %s lack messages that nothing removed", s.Target)
	if !s.Configs.Latest().AllowTTL {
		return short
	}
	reports := newReplicaSet(s.History, history.SourceJsz).last[s.Last.Use.Group]
	for _, node := range sortedKeys(reports) {
		r := reports[node]
		var required, inRange uint64
		for _, e := range s.Entries {
			if e.Present && e.Op != nil && e.Seq <= r.Last && s.AbsenceReason(e, r.At) == ledger.NoReason {
				required++
				if e.Seq >= r.First {
					inRange++
				}
			}
		}
		if most := min(r.Msgs, inRange); most < required {
			short.add(atTime(r.At), "%s has %s, so at most %d of the %d that it must keep", node, describe(r), most, required)
		}
	}
	return short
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
			return append(items, history.Item{Target: c.Target, Seq: items[len(items)-1].Seq + 1, Value: history.Damaged})
		})},
	}
}

// An itemsEdit modifies a read-back. i is the index of an acked message that the stream must keep.
type itemsEdit func(items []history.Item, i int) []history.Item

// keptCorrupter returns a factory for corruptions that share one result of keptItems, because
// building the ledger is slow.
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

// keptItems returns the read-back, and the indexes of the acked messages that the stream must keep.
// The slice is never nil, so that keptCorrupter can cache an empty result.
func (c StreamAccounting) keptItems(h *history.History) (readback, []int) {
	kept := []int{}
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return readback{}, kept
	}
	for i, it := range s.Items {
		e := s.At(it.Value, it.Seq)
		if !s.App && e.Link == nil && e.AtMostOnce && e.Op.Seq == e.Seq && s.StoredSubject(e.Op.Key, e.Span) != "" && s.MustHold(e) {
			kept = append(kept, i)
		}
	}
	return readBackOf(s), kept
}
