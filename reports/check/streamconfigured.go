package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/text"
)

// This file implements [StreamAccounting.AsConfigured]. By default, StreamAccounting expects a stream to hold exactly
// what the test clients published. With AsConfigured it consults the stream's ledger, which allows for removed
// messages, transformed subjects and other writers as far as the recorded configuration and operator actions explain
// them. Without AsConfigured the ledger is nil, and the helpers here allow nothing extra.
//
// The ledger has one entry for each message that may have been stored, and knows what may have removed it. The
// checker compares it with the read-back: the messages (items) that the stream held after the workload. A link is a
// mirror or source configuration, and its origin is the stream that it copies from.
//
// The type accounts (stream.go) is the checker's state for one stream. It has a violation, such as l.missing, for each
// kind of failure, with a count and a few example lines for the report (witnesses).

// evidence returns the stream's read-back and, if AsConfigured is set, its ledger.
func (c StreamAccounting) evidence(h *history.History) (readback, *ledger.Stream, error) {
	if !c.AsConfigured {
		rb, err := finalContents(h, c.Target, drainedStream)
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
	// The message is legitimate if a publish or an origin explains the first entry with its payload, or if the stream may
	// hold messages from writers that the history lacks (MayHold).
	return l.ledger != nil && (!l.ledger.ByValue[it.Value][0].Unexplained || l.ledger.MayHold(it.Value))
}

// subjectOf returns the subject under which a message must be stored; "" if that is unknown.
func (l *accounts) subjectOf(m *message, it history.Item) string {
	if l.ledger == nil {
		return m.op.Key // the subject of the publish
	}
	return l.ledger.EntryAt(it.Value, it.Seq).Subject
}

// mayBeRemoved reports whether an acked message is absent from its sequence for a legitimate
// reason.
func (l *accounts) mayBeRemoved(pub publish) bool {
	if l.ledger == nil {
		return false
	}
	e := l.ledger.EntryAt(pub.Value, pub.Seq)
	return !e.InReadBack && !l.ledger.Lost(e)
}

// reappeared reports whether a removed message reappeared at another sequence, although no retry or
// other writer can have stored it there.
func (l *accounts) reappeared(pub publish) bool {
	s := l.ledger
	ackedSeq := pub.Seq
	foundSeq := pub.seq // in the read-back; 0 if the message is absent
	return foundSeq != 0 && s.EntryAt(pub.Value, ackedSeq).AtMostOnce && s.EntryAt(pub.Value, foundSeq).Unexplained &&
		!s.MayHold(pub.Value)
}

// maxDeliverNote returns a suffix for a lost message's witness if the message had reached a consumer's max_deliver, and
// "" otherwise. It skips the search once no more witnesses are kept.
func (l *accounts) maxDeliverNote(pub publish) string {
	if l.ledger == nil || len(l.missing.witnesses) == MaxWitnesses {
		return ""
	}
	for _, name := range sortedKeys(l.ledger.Consumers) {
		c := l.ledger.Consumers[name]
		deliveries := c.ByEntry[l.ledger.EntryAt(pub.Value, pub.Seq)]
		if limit := c.Configs.Latest().MaxDeliver; limit > 0 && len(deliveries) >= limit {
			return fmt.Sprintf("; it had reached the max_deliver of %s (%d)", name, limit)
		}
	}
	return ""
}

// configuredJudgement extends the basic judgement with the findings that need the ledger.
//
// lost counts the lost messages before, among and after the stream's remaining sequences.
func (l *accounts) configuredJudgement(lost [3]int) judgement {
	s := l.ledger
	// Sequence gaps are checked only if the stream removes nothing and only test clients write to it.
	if s.KeepsAll() && !s.HasOtherWriters() && len(s.Links) == 0 {
		l.findGaps()
	}
	j := l.judgement(lost)
	j.violations = append(j.violations, shortReplicas(s))
	// Count the reasons why acked messages that were published directly, not copied over a link, may be missing.
	excused := s.CountAbsences(func(e *ledger.Entry) bool {
		return !e.IsCopy() && e.Publish != nil && e.Publish.Outcome == history.OK
	})
	j.figures = slices.Concat(j.figures, excusedFigures(excused), firstMissedFigure(s))
	j = withStreamFailures(s, j)
	unackedOrAbsent := func(m *message) bool { return m.acked == 0 || m.seq == 0 }
	kept := len(without(l.order, unackedOrAbsent))
	acked := l.missing.total
	if removed := acked - kept; removed > 0 {
		j.passReason = text.Sprintf(
			"%s has %d of %d acked {message|messages}, each once and in order. The other %s legitimately removed: %s.", l.Target,
			kept,
			acked, text.Count(removed, "{was|were}"), excused)
	}
	return j
}

// shortReplicas reports replicas that hold fewer messages than the stream must keep. It applies
// only to streams with per-message TTLs. When TTLs race with a limit, each replica may evict
// different messages, so comparing replicas cannot prove a loss. [ReplicaAgreement] covers other
// streams.
func shortReplicas(s *ledger.Stream) *violation {
	short := newViolation(CodeAckedMissing, promiseReplicas,
		"{replica|replicas} of %s {lacks|lack} messages that nothing removed", s.Target)
	if !s.Configs.Latest().AllowTTL {
		return short
	}
	// Each node's last jsz report about the Raft group that the stream had at the end.
	reports := newReplicaSet(s.History, history.SourceJsz).last[s.Final.Use.Group]
	for _, node := range sortedKeys(reports) {
		r := reports[node]
		var required, inRange uint64
		for _, e := range s.Entries {
			if e.InReadBack && e.Publish != nil && e.Seq <= r.Last && s.AbsenceReason(e, r.At) == ledger.NoReason {
				required++
				if e.Seq >= r.First {
					inRange++
				}
			}
		}
		// The replica cannot hold more of the required messages than its total, nor any before its first sequence.
		if most := min(r.Msgs, inRange); most < required {
			short.add(atTime(r.At), "%s has %s, so at most %d of the %d that it must keep", node, describe(r), most, required)
		}
	}
	return short
}

// configuredCorruptions returns the checker's self-tests, which damage the read-back of a passing history to show that
// the checker notices.
func (c StreamAccounting) configuredCorruptions() []Corruption {
	const needs = "an acked message that the stream must keep"
	corruptKept := c.keptCorrupter()
	return []Corruption{
		{Name: "drop-acked", Verdict: Fail, Code: CodeAckedMissing, Needs: needs,
			Apply: corruptKept(func(items []history.Item, i int) []history.Item {
				return slices.Delete(items, i, i+1)
			})},
		{Name: "change-subject", Verdict: Fail, Code: CodeWrongSubject, Needs: needs,
			Apply: corruptKept(func(items []history.Item, i int) []history.Item {
				items[i].Key = neverSent
				return items
			})},
		{Name: "duplicate-one", Verdict: Fail, Code: CodeDuplicated, Needs: needs,
			Apply: corruptKept(func(items []history.Item, i int) []history.Item {
				again := items[i]
				again.Seq = items[len(items)-1].Seq + 1
				return append(items, again)
			})},
		{Name: "damage-one", Verdict: Fail, Code: CodeNeverSent, Needs: needs,
			Apply: corruptKept(func(items []history.Item, _ int) []history.Item {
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
	for i, it := range s.ReadBackItems {
		e := s.EntryAt(it.Value, it.Seq)
		// The self-tests need a message that is certain to be checked: published directly, stored only once and at
		// the sequence in its ack, under a known subject.
		fromTestClients := !s.App
		ackedHere := fromTestClients && !e.IsCopy() && e.AtMostOnce && e.Publish.Seq == e.Seq
		if ackedHere && s.StoredSubject(e.Publish.Key, e.Stored) != "" && s.MustHold(e) {
			kept = append(kept, i)
		}
	}
	return readBackOf(s), kept
}
