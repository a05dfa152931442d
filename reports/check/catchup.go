package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// CatchUp judges a mirror, or a stream with sources, by its own configuration. It must have every
// message that its filters select, under the transformed subject, once and in order. That includes
// messages that the origin has since removed, if there was time to copy them. [StreamCopy] compares
// streams of which the record has no configuration.
type CatchUp struct {
	Target string `json:"target"` // the copy
}

// Name implements Checker.
func (CatchUp) Name() string { return "catch-up" }

func (c CatchUp) judge(h *history.History) (judgement, error) {
	s, err := modelOf(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	var names []string
	var doubt error
	for _, l := range s.links {
		names = append(names, l.Name)
		if l.why != "" {
			doubt = inconclusive(CodeNotPromised, "Whether %s has all messages of %s: %s.", c.Target, l.Name, l.why)
		}
	}
	origins := strings.Join(slices.Compact(names), " and ")
	copied := len(without(s.entries, func(e *entry) bool { return e.link == nil || e.seq == 0 }))
	if copied == 0 {
		doubt = cmp.Or(doubt, inconclusive(CodeNotPromised,
			"Whether %s catches up: the record shows no message of %s that it had to copy.", c.Target, orDash(origins)))
	}
	skipped, behind := s.judgeMissing(origins, copied)
	return judgement{
		figures: []Figure{count("copied", copied), count("items", len(s.rb.items))},
		broken:  slices.Concat([]*violation{skipped}, s.judgeCopies(), []*violation{behind}),
		doubt:   doubt,
		pass: fmt.Sprintf("%s has caught up with %s: %d messages arrived, each once and in order, and none is missing.",
			c.Target, origins, copied),
	}, nil
}

// lacks reports whether the stream must have a copy of a message, and has none.
func (s *streamModel) lacks(e *entry) bool {
	return e.link != nil && !s.holds(e.value) && s.mustHold(e)
}

// judgeMissing tells messages that a link has gone past from those that may still come.
func (s *streamModel) judgeMissing(origins string, copied int) (skipped, behind *violation) {
	skipped = newViolation(CodeSkipped, promiseCopy, "messages of %s are missing from its copy %s, which has later ones",
		origins, s.target)
	behind = newViolation(CodeBehind, promiseCopy,
		"messages of %s never arrived in its copy %s, which stopped before them",
		origins, s.target)
	highest := map[*link]int{}
	for _, e := range s.entries {
		if e.seq != 0 {
			highest[e.link] = max(highest[e.link], e.rank)
		}
	}
	for _, e := range s.entries {
		if !s.lacks(e) {
			continue
		}
		v, of := skipped, e.link.from.target
		if e.rank > highest[e.link] || highest[e.link] == 0 {
			v = behind
		}
		if e.origin.epoch > 0 {
			of += " after it was created again"
		}
		v.add(e.place(), "%s lacks %q (%s), sequence %d of %s", s.target, e.value, e.origin.subject, e.origin.seq, of)
	}
	skipped.of = copied + skipped.count + behind.count
	behind.of = skipped.of
	return skipped, behind
}

// judgeCopies judges what was read back.
func (s *streamModel) judgeCopies() []*violation {
	never := newViolation(CodeNeverSent, promiseCopy, "messages of %s are in no origin, or outside its filters", s.target)
	subject := newViolation(CodeWrongSubject, promiseCopy, "messages of %s have another subject than it must give them",
		s.target)
	twice := newViolation(CodeDuplicated, promiseCopy, "messages are in %s twice", s.target)
	order := newViolation(CodeReordered, promiseCopy, "messages of %s are in another order than their origin", s.target)
	sequence := newViolation(CodeWrongSequence, promiseCopy, "messages of %s have another sequence than their origin",
		s.target)
	at, mirror := atTime(s.rb.drain.At), s.configs.always(since(0), func(c *streamConfig) bool { return c.Mirror != nil })
	highest := map[*link]int{}
	for _, it := range s.rb.items {
		e, first := s.bySeq[placement{it.Value, it.Seq}], s.byValue[it.Value][0]
		switch {
		case first.unasked && !s.mayHold(e.value):
			never.add(at, "sequence %d holds %q (%s)", it.Seq, it.Value, it.Key)
		case e.unasked && first.link != nil && first.once && first.present:
			twice.add(at, "%q is at sequence %d and again at %d", it.Value, first.seq, it.Seq)
		case e.link == nil:
		case otherKey(e.subject, it.Key):
			subject.add(at, "%q has the subject %s instead of %s", it.Value, it.Key, e.subject)
		case e.rank < 0:
		case mirror && e.origin.seq != it.Seq:
			sequence.add(at, "%q is at sequence %d, and at %d of %s", it.Value, it.Seq, e.origin.seq, e.link.Name)
		case e.rank < highest[e.link]:
			order.add(at, "%q, sequence %d of %s, comes after a later one", it.Value, e.origin.seq, e.link.Name)
		default:
			highest[e.link] = e.rank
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
		s, err := modelOf(h, c.Target)
		if err != nil {
			return ""
		}
		of := func(it history.Item) *entry { return s.bySeq[placement{it.Value, it.Seq}] }
		ranks := map[*link]Span{} // of the first and the last that were read back
		for _, it := range s.rb.items {
			e := of(it)
			ranks[e.link] = Span{cmp.Or(ranks[e.link].From, int64(e.rank+1)), max(ranks[e.link].To, int64(e.rank))}
		}
		i := pick(rng, s.rb.items, func(it *history.Item) bool {
			e := of(*it)
			return e.link != nil && e.once && int64(e.rank) >= ranks[e.link].From && int64(e.rank) < ranks[e.link].To &&
				s.provablyCopied(e)
		})
		if i < 0 {
			return ""
		}
		s.rb.replace(h, f(slices.Clone(s.rb.items), i, len(s.rb.items)-1))
		return fmt.Sprintf("damaged the copy of %q", s.rb.items[i].Value)
	}
}

// provablyCopied reports whether the model would demand an entry and its subject, had no client
// seen it.
func (s *streamModel) provablyCopied(e *entry) bool {
	subject, copied := e.link.Selects(e.origin.subject)
	limited := func(c *streamConfig) bool {
		return c.Consumes() || c.MaxPerSubject > 0 || s.room(c) > 0 && s.room(c) <= s.rb.drain.Last
	}
	return copied && e.origin.subject != "" && s.stores(subject, since(e.From)) != "" && s.mustCopy(e.link, e.origin) &&
		s.mustHold(e) && !s.configs.ever(since(0), limited) && !slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangePurged && s.effect(c).To >= e.From
	})
}
