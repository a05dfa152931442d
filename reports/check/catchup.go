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
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker CatchUp, which finds messages that a mirror or source has skipped, duplicated or
// reordered. It compares the read-back, what the stream held after the workload, with the stream's ledger. Package
// ledger derives that from the run's history, with one entry for each message that the stream stored or should have
// copied.

// codeNotCopied is the warning for messages that an origin may have removed before the mirror or
// source could fetch them. NATS does not promise to copy such messages.
const codeNotCopied = "not-copied"

// CatchUp checks a mirror, or a stream with sources, against its recorded configuration. The target
// stream must contain every message that its filters select from an origin (a mirrored or sourced
// stream), under the transformed subject, exactly once and in the origin's order. This includes
// messages that the origin has since removed, if there was time to copy them.
//
// Order is checked per link, that is per mirror or source entry, and not across links. The result
// is inconclusive if nothing was copied. Use [StreamCopy] if the history lacks the configuration.
type CatchUp struct {
	Target string `json:"target"` // the mirror or sourcing stream
	// Partly allows a pass even if the target is not required to contain all messages of some origin.
	// Without it, such a run is inconclusive.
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
	var whyInconclusive error
	for _, l := range s.Links {
		names = append(names, l.Name)
		// The target need not have all messages if, for example, the origin was restored from a backup.
		mayBeIncomplete := l.WhyIncomplete != ""
		if mayBeIncomplete && !c.Partly {
			whyInconclusive = inconclusive(CodeNotPromised, "Whether %s has all messages of %s: %s.", c.Target, l.Name,
				l.WhyIncomplete)
		}
	}
	origins := strings.Join(slices.Compact(names), " and ")
	// Count the entries that came over a link and that a client saw in the target. Unseen entries have sequence 0.
	copied := len(without(s.Entries, func(e *ledger.Entry) bool { return !e.IsCopy() || e.Seq == 0 }))
	if copied == 0 {
		whyInconclusive = cmp.Or(whyInconclusive,
			inconclusive(CodeNotPromised, "Whether %s catches up: the record shows no message of %s that it had to copy.",
				c.Target, orDash(origins)))
	}
	skipped, behind := judgeMissing(s, origins, copied)
	holes := newViolation(CodeSequenceGap, promiseLog, "{gap|gaps} {was|were} found in the sequences of %s", c.Target)
	for seq, at := range s.Holes {
		holes.add(atTime(at), "sequence %d is missing", seq)
	}
	// excused counts the missing messages by the reason for their absence, such as a limit.
	excused := s.CountAbsences(func(e *ledger.Entry) bool { return e.IsCopy() })
	missingSummary := "none is missing"
	if reasons := excused.String(); reasons != "" {
		missingSummary = "every missing message is explained: " + reasons
	}
	notCopied := newViolation(codeNotCopied, "", "")
	notCopied.count = excused[ledger.NotCopied]
	notCopied.reason = fmt.Sprintf("%s lacks %s of %s, which the origin may have removed before the mirror or source "+
		"caught up.",
		c.Target, text.Count(notCopied.count, "{message|messages}"), origins)
	twice, afterCrash := judgeRecopies(s)
	return judgement{
		figures: slices.Concat([]Figure{count("copied", copied), count("items", len(s.ReadBackItems))},
			excusedFigures(excused),
			firstMissedFigure(s)),
		warnings:        []*violation{notCopied, afterCrash},
		violations:      slices.Concat([]*violation{skipped}, judgeCopiedItems(s, twice), []*violation{behind, holes}),
		whyInconclusive: whyInconclusive,
		passReason: fmt.Sprintf("%s has caught up with %s: %s arrived, each once and in order, and %s.", c.Target, origins,
			text.Count(copied, "{message|messages}"), missingSummary),
	}, nil
}

// judgeMissing reports the messages that s should have copied but lacks. A message is skipped if a
// later message of the same link arrived. Otherwise the link is behind: it stopped before the
// message.
func judgeMissing(s *ledger.Stream, origins string, copied int) (skipped, behind *violation) {
	skipped = newViolation(CodeSkipped, promiseCopy,
		"{message|messages} of %s {is|are} missing from %s, which mirrors or sources it and has later ones", origins,
		s.Target)
	behind = newViolation(CodeBehind, promiseCopy,
		"{message|messages} of %s never arrived in %s, which mirrors or sources it and stopped before {it|them}",
		origins, s.Target)
	// highest has the last position in the origin that arrived over each link.
	highest := map[*ledger.Link]int{}
	for _, e := range s.Entries {
		if e.Seq != 0 {
			highest[e.Link] = max(highest[e.Link], e.OriginIndex)
		}
	}
	for _, e := range s.Entries {
		if !s.LacksRequiredCopy(e) {
			continue
		}
		category := skipped
		origin := e.Link.Origin.Target
		if e.OriginIndex > highest[e.Link] || highest[e.Link] == 0 {
			category = behind
		}
		if e.Origin.Incarnation > 0 {
			origin += " after it was created again" // the origin's sequences have started over
		}
		category.add(entryMoment(e), "%s lacks %q (%s), sequence %d of %s", s.Target, e.Value, e.Origin.Subject,
			e.Origin.Seq, origin)
	}
	skipped.total = copied + skipped.count + behind.count
	behind.total = skipped.total
	return skipped, behind
}

// judgeRecopies reports messages that s copied, removed, and then copied again. After a crash this
// is only a warning, because a node that lost its state may fetch such messages again.
func judgeRecopies(s *ledger.Stream) (twice, afterCrash *violation) {
	twice = newViolation(CodeDuplicated, promiseCopy,
		"{message|messages} {was|were} seen at two sequences of %s", s.Target)
	afterCrash = newViolation(CodeDuplicated, "", "")
	for _, r := range s.Recopies() {
		v := twice
		if r.Crashed {
			v = afterCrash
		}
		v.add(atTime(r.At), "%q was at sequence %d, and was copied again to %d", r.Value, r.FirstSeq, r.SecondSeq)
	}
	afterCrash.reason = fmt.Sprintf("%s seen at two sequences of %s. A node that loses its state may copy messages again "+
		"that the stream has already removed.", text.Count(afterCrash.count, "{message was|messages were}"), s.Target)
	return twice, afterCrash
}

// judgeCopiedItems checks the origin, subject, sequence and order of each message in the read-back. It
// adds duplicates to twice, which is among the returned violations.
//
// A message that no publish or origin explains was never sent. If only a second copy of it is unexplained, it is a
// duplicate. A mirror must keep the origin's sequences, whereas a source must only keep their order.
func judgeCopiedItems(s *ledger.Stream, twice *violation) []*violation {
	unexplained := newViolation(CodeNeverSent, promiseCopy,
		"{message|messages} of %s {is|are} in no origin, or outside its filters", s.Target)
	wrongSubject := newViolation(CodeWrongSubject, promiseCopy,
		"{message|messages} of %s {does|do} not have the subject that its configuration requires", s.Target)
	reordered := newViolation(CodeReordered, promiseCopy,
		"{message|messages} of %s {is|are} in a different order than in {its|their} origin", s.Target)
	wrongSequence := newViolation(CodeWrongSequence, promiseCopy,
		"{message|messages} of %s {has|have} a different sequence than in {its|their} origin", s.Target)
	at := atTime(s.ReadBack.At)
	mirror := s.Configs.Always(semantics.Since(0), func(c *semantics.StreamConfig) bool { return c.Mirror != nil })
	highest := map[*ledger.Link]int{}
	for _, it := range s.ReadBackItems {
		e := s.EntryAt(it.Value, it.Seq)
		first := s.ByValue[it.Value][0] // the first entry with this payload
		switch {
		// MayHold allows for messages from writers or origins that the history does not have.
		case first.Unexplained && !s.MayHold(e.Value):
			unexplained.add(at, "sequence %d holds %q (%s)", it.Seq, it.Value, it.Key)
		// AtMostOnce rules out that a publisher's retry has stored the message a second time.
		case e.Unexplained && first.IsCopy() && first.AtMostOnce && first.InReadBack:
			twice.add(at, "%q is at sequence %d and again at %d", it.Value, first.Seq, it.Seq)
		case !e.IsCopy(): // not copied from an origin
		case otherKey(e.Subject, it.Key):
			wrongSubject.add(at, "%q has the subject %s instead of %s", it.Value, it.Key, e.Subject)
		case e.OriginIndex < 0: // its position in the origin is unknown, so its order cannot be checked
		case mirror && e.Origin.Seq != it.Seq:
			wrongSequence.add(at, "%q is at sequence %d, and at %d of %s", it.Value, it.Seq, e.Origin.Seq, e.Link.Name)
		case e.OriginIndex < highest[e.Link]:
			reordered.add(at, "%q, sequence %d of %s, comes after a later one", it.Value, e.Origin.Seq, e.Link.Name)
		default:
			highest[e.Link] = e.OriginIndex
		}
	}
	return []*violation{unexplained, wrongSubject, twice, reordered, wrongSequence}
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c CatchUp) corruptions() []Corruption {
	const needs = "copied messages that the stream must keep"
	return []Corruption{
		{Name: "skip-message", Verdict: Fail, Code: CodeSkipped, Needs: needs,
			Apply: c.corrupt(func(items []history.Item, i, _ int) []history.Item {
				return slices.Delete(items, i, i+1)
			})},
		{Name: "change-subject", Verdict: Fail, Code: CodeWrongSubject, Needs: needs,
			Apply: c.corrupt(func(items []history.Item, i, _ int) []history.Item {
				items[i].Key = neverSent
				return items
			})},
		{Name: "copy-twice", Verdict: Fail, Code: CodeDuplicated, Needs: needs,
			Apply: c.corrupt(func(items []history.Item, i, last int) []history.Item {
				again := items[i]
				again.Seq = items[last].Seq + 1
				return append(items, again)
			})},
	}
}

// corrupt returns a corruption that lets f edit the read-back. f receives the index i of a message
// that the target must contain, and the index of the last item. The message is neither the first
// nor the last that was read back for its link.
func (c CatchUp) corrupt(f func(items []history.Item, i, last int) []history.Item) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := ledgerOf(h, c.Target)
		if err != nil {
			return ""
		}
		entryOf := func(it history.Item) *ledger.Entry { return s.EntryAt(it.Value, it.Seq) }
		// Without a later message of its link, a deleted message would be reported as behind, not as skipped.
		// An indexRange is the half-open range of origin positions between a link's first and last message in the
		// read-back. afterFirst is 0 until the first message is found.
		type indexRange struct{ afterFirst, last int }
		ranges := map[*ledger.Link]indexRange{}
		for _, it := range s.ReadBackItems {
			e := entryOf(it)
			r := ranges[e.Link]
			r.afterFirst = cmp.Or(r.afterFirst, e.OriginIndex+1)
			r.last = max(r.last, e.OriginIndex)
			ranges[e.Link] = r
		}
		i := pick(rng, s.ReadBackItems, func(it *history.Item) bool {
			e := entryOf(*it)
			interior := ranges[e.Link].afterFirst <= e.OriginIndex && e.OriginIndex < ranges[e.Link].last
			// ProvablyCopied means that the ledger still requires the message once the read-back no longer shows it.
			return e.IsCopy() && e.AtMostOnce && interior && s.ProvablyCopied(e)
		})
		if i < 0 {
			return ""
		}
		readBackOf(s).replace(h, f(slices.Clone(s.ReadBackItems), i, len(s.ReadBackItems)-1))
		return fmt.Sprintf("damaged the copy of %q", s.ReadBackItems[i].Value)
	}
}
