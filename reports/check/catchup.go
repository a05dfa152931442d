package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// codeNotCopied warns of messages that NATS does not promise to copy.
const codeNotCopied = "not-copied"

// CatchUp judges a mirror, or a stream with sources, by its own configuration. It must have every
// message that its filters select, under the transformed subject, once and in order. That includes
// messages that the origin has since removed, if there was time to copy them. [StreamCopy] compares
// streams of which the record has no configuration.
type CatchUp struct {
	Target string `json:"target"` // the copy
	// Partly passes although the copy need not have all messages of some origin.
	Partly bool `json:"partly,omitempty"`
}

// Name implements Checker.
func (CatchUp) Name() string { return "catch-up" }

func (c CatchUp) judge(h *history.History) (judgement, error) {
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	var names []string
	var doubt error
	for _, l := range s.Links {
		names = append(names, l.Name)
		if l.Why != "" && !c.Partly {
			doubt = inconclusive(CodeNotPromised, "Whether %s has all messages of %s: %s.", c.Target, l.Name, l.Why)
		}
	}
	origins := strings.Join(slices.Compact(names), " and ")
	copied := len(without(s.Entries, func(e *ledger.Entry) bool { return e.Link == nil || e.Seq == 0 }))
	if copied == 0 {
		doubt = cmp.Or(doubt, inconclusive(CodeNotPromised,
			"Whether %s catches up: the record shows no message of %s that it had to copy.", c.Target, orDash(origins)))
	}
	skipped, behind := judgeMissing(s, origins, copied)
	holes := newViolation(CodeSequenceGap, promiseLog, "gaps are among the sequences of %s", c.Target)
	for seq, at := range s.Holes {
		holes.add(atTime(at), "sequence %d is missing", seq)
	}
	excused, rest := s.Excused(func(e *ledger.Entry) bool { return e.Link != nil }), "none is missing"
	if reasons := excused.String(); reasons != "" {
		rest = "each missing one has a reason: " + reasons
	}
	outrun := newViolation(codeNotCopied, "", "messages of %s are not in its copy %s. The origin may have removed them "+
		"before the copy could get them", origins, c.Target)
	outrun.count = excused[ledger.NotCopied]
	twice, afterCrash := judgeRecopies(s)
	return judgement{
		figures: slices.Concat([]Figure{count("copied", copied), count("items", len(s.Items))}, excusedFigures(excused),
			firstMissed(s)),
		warned: []*violation{outrun, afterCrash},
		broken: slices.Concat([]*violation{skipped}, judgeCopies(s, twice), []*violation{behind, holes}),
		doubt:  doubt,
		pass: fmt.Sprintf("%s has caught up with %s: %d messages arrived, each once and in order, and %s.",
			c.Target, origins, copied, rest),
	}, nil
}

// judgeMissing tells messages that a link has gone past from those that may still come.
func judgeMissing(s *ledger.Stream, origins string, copied int) (skipped, behind *violation) {
	skipped = newViolation(CodeSkipped, promiseCopy, "messages of %s are missing from its copy %s, which has later ones",
		origins, s.Target)
	behind = newViolation(CodeBehind, promiseCopy,
		"messages of %s never arrived in its copy %s, which stopped before them",
		origins, s.Target)
	highest := map[*ledger.Link]int{}
	for _, e := range s.Entries {
		if e.Seq != 0 {
			highest[e.Link] = max(highest[e.Link], e.Rank)
		}
	}
	for _, e := range s.Entries {
		if !s.Lacks(e) {
			continue
		}
		v, of := skipped, e.Link.Origin.Target
		if e.Rank > highest[e.Link] || highest[e.Link] == 0 {
			v = behind
		}
		if e.Origin.Epoch > 0 {
			of += " after it was created again"
		}
		v.add(atEntry(e), "%s lacks %q (%s), sequence %d of %s", s.Target, e.Value, e.Origin.Subject, e.Origin.Seq, of)
	}
	skipped.of = copied + skipped.count + behind.count
	behind.of = skipped.of
	return skipped, behind
}

// judgeRecopies judges what came again after the copy had removed it.
func judgeRecopies(s *ledger.Stream) (twice, afterCrash *violation) {
	twice = newViolation(CodeDuplicated, promiseCopy, "messages were seen at two sequences of %s", s.Target)
	afterCrash = newViolation(CodeDuplicated, "", "messages were seen at two sequences of %s. A node that loses its "+
		"state may copy again what the stream no longer has", s.Target)
	for _, r := range s.Recopies() {
		v := twice
		if r.Crashed {
			v = afterCrash
		}
		v.add(atTime(r.At), "%q was at sequence %d, and was copied again to %d", r.Value, r.First, r.Again)
	}
	return twice, afterCrash
}

// judgeCopies judges what was read back.
func judgeCopies(s *ledger.Stream, twice *violation) []*violation {
	never := newViolation(CodeNeverSent, promiseCopy, "messages of %s are in no origin, or outside its filters", s.Target)
	subject := newViolation(CodeWrongSubject, promiseCopy, "messages of %s have another subject than it must give them",
		s.Target)
	order := newViolation(CodeReordered, promiseCopy, "messages of %s are in another order than their origin", s.Target)
	sequence := newViolation(CodeWrongSequence, promiseCopy, "messages of %s have another sequence than their origin",
		s.Target)
	at := atTime(s.Drain.At)
	mirror := s.Configs.Always(semantics.Since(0), func(c *semantics.StreamConfig) bool { return c.Mirror != nil })
	highest := map[*ledger.Link]int{}
	for _, it := range s.Items {
		e, first := s.At(it.Value, it.Seq), s.ByValue[it.Value][0]
		switch {
		case first.Unasked && !s.MayHold(e.Value):
			never.add(at, "sequence %d holds %q (%s)", it.Seq, it.Value, it.Key)
		case e.Unasked && first.Link != nil && first.Once && first.Present:
			twice.add(at, "%q is at sequence %d and again at %d", it.Value, first.Seq, it.Seq)
		case e.Link == nil:
		case otherKey(e.Subject, it.Key):
			subject.add(at, "%q has the subject %s instead of %s", it.Value, it.Key, e.Subject)
		case e.Rank < 0:
		case mirror && e.Origin.Seq != it.Seq:
			sequence.add(at, "%q is at sequence %d, and at %d of %s", it.Value, it.Seq, e.Origin.Seq, e.Link.Name)
		case e.Rank < highest[e.Link]:
			order.add(at, "%q, sequence %d of %s, comes after a later one", it.Value, e.Origin.Seq, e.Link.Name)
		default:
			highest[e.Link] = e.Rank
		}
	}
	return []*violation{never, subject, twice, order, sequence}
}

func (c CatchUp) corruptions() []Corruption {
	const needs = "copied messages that the stream must keep"
	return []Corruption{
		{"skip-message", Fail, CodeSkipped, needs, c.corrupt(func(items []history.Item, i, _ int) []history.Item {
			return slices.Delete(items, i, i+1)
		})},
		{"change-subject", Fail, CodeWrongSubject, needs, c.corrupt(func(items []history.Item, i, _ int) []history.Item {
			items[i].Key = neverSent
			return items
		})},
		{"copy-twice", Fail, CodeDuplicated, needs, c.corrupt(func(items []history.Item, i, last int) []history.Item {
			again := items[i]
			again.Seq = items[last].Seq + 1
			return append(items, again)
		})},
	}
}

// corrupt gives f what was read back, the index of the last item, and that of a message which the
// copy must have and which is not the last of its link.
func (c CatchUp) corrupt(f func(items []history.Item, i, last int) []history.Item) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := ledgerOf(h, c.Target)
		if err != nil {
			return ""
		}
		of := func(it history.Item) *ledger.Entry { return s.At(it.Value, it.Seq) }
		ranks := map[*ledger.Link]Span{} // of the first and the last that were read back
		for _, it := range s.Items {
			e := of(it)
			ranks[e.Link] = Span{cmp.Or(ranks[e.Link].From, int64(e.Rank+1)), max(ranks[e.Link].To, int64(e.Rank))}
		}
		i := pick(rng, s.Items, func(it *history.Item) bool {
			e := of(*it)
			return e.Link != nil && e.Once && int64(e.Rank) >= ranks[e.Link].From && int64(e.Rank) < ranks[e.Link].To &&
				s.ProvablyCopied(e)
		})
		if i < 0 {
			return ""
		}
		readBackOf(s).replace(h, f(slices.Clone(s.Items), i, len(s.Items)-1))
		return fmt.Sprintf("damaged the copy of %q", s.Items[i].Value)
	}
}
