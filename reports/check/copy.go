package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// StreamCopy compares a stream that mirrors another one, or sources several, with its origins. The
// copy must have exactly their messages, each once, in the order of its origin. Origins that
// clients no longer write to must be read back first, and the copy once it had time to catch up.
type StreamCopy struct {
	Target  string   `json:"target"`           // the copy, as in Item.Target
	Origins []string `json:"origins"`          // the streams or buckets that it copies
	Mirror  bool     `json:"mirror,omitempty"` // it has the sequences of its only origin, too
	// fewer messages of an origin are Inconclusive; 0 means 1
	MinMessages int `json:"min_messages,omitempty" sparse:"true"`
}

// original is a message of an origin.
type original struct {
	history.Item

	copied bool
}

// Name implements Checker.
func (StreamCopy) Name() string { return "stream-copy" }

func (c StreamCopy) judge(h *history.History) (judgement, error) {
	if len(c.Origins) == 0 || c.Mirror && len(c.Origins) != 1 {
		return judgement{}, inconclusive(CodeBadParams, "%s mirrors or sources %q.", c.Target, c.Origins)
	}
	rb, err := drained(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	var originals []*original
	byValue := map[string]*original{}
	for _, origin := range c.Origins {
		from, err := drained(h, origin)
		if err == nil {
			err = tooFew(CodeTooFewOps, len(from.items), max(c.MinMessages, 1), "messages are in %s", origin)
		}
		if err != nil {
			return judgement{}, err
		}
		for _, it := range from.items {
			o := &original{Item: it}
			originals = append(originals, o)
			byValue[it.Value] = o
		}
	}

	never := newViolation(CodeNeverSent, promiseCopy, "{message|messages} of %s {is|are} in no origin", c.Target)
	subject := newViolation(CodeWrongSubject, promiseCopy,
		"{message|messages} of %s {has|have} a different subject than in {its|their} origin", c.Target)
	sequence := newViolation(CodeWrongSequence, promiseCopy,
		"{message|messages} of %s {has|have} a different sequence than in {its|their} origin", c.Target)
	twice := newViolation(CodeDuplicated, promiseCopy, "{message|messages} {is|are} in %s twice", c.Target)
	order := newViolation(CodeReordered, promiseCopy,
		"{message|messages} of %s {is|are} in a different order than in {its|their} origin", c.Target)
	skipped := newViolation(CodeSkipped, promiseCopy, "{message|messages} {was|were} skipped by %s", c.Target)
	behind := newViolation(CodeBehind, promiseCopy, "{message|messages} {has|have} not arrived in %s yet", c.Target)
	at := atTime(rb.drain.At)
	highest := map[string]uint64{} // by origin: the last sequence that the copy has
	for _, it := range rb.items {
		o := byValue[it.Value]
		switch {
		case o == nil:
			never.add(at, "sequence %d of %s holds %q, which no origin has", it.Seq, c.Target, it.Value)
			continue
		case o.copied:
			twice.add(at, "%q is in %s again, at sequence %d", it.Value, c.Target, it.Seq)
			continue
		case otherKey(o.Key, it.Key):
			subject.add(at, "%q has the subject %s in %s, and %s in %s", it.Value, o.Key, o.Target, it.Key, c.Target)
		case c.Mirror && o.Seq != it.Seq:
			sequence.add(at, "%q is at sequence %d of %s, and at %d of %s", it.Value, o.Seq, o.Target, it.Seq, c.Target)
		case o.Seq < highest[o.Target]:
			order.add(at, "%q (sequence %d of %s) comes in %s after sequence %d", it.Value, o.Seq, o.Target, c.Target,
				highest[o.Target])
		}
		o.copied = true
		highest[o.Target] = max(highest[o.Target], o.Seq)
	}
	for _, o := range originals {
		if o.copied {
			continue
		}
		missing := skipped
		if o.Seq > highest[o.Target] { // it may still come
			missing = behind
		}
		missing.add(at, "%s lacks %q, sequence %d of %s; it has that origin up to %d", c.Target, o.Value, o.Seq, o.Target,
			highest[o.Target])
	}
	return judgement{
		figures:    []Figure{count("messages", len(originals)), count("copied", len(rb.items))},
		violations: []*violation{skipped, never, subject, twice, order, sequence, behind},
		passReason: text.Sprintf("%s has {the|all} %d {message|messages} of %s: each once, and in the same order.", c.Target,
			len(originals), strings.Join(c.Origins, " and ")),
	}, nil
}

func (c StreamCopy) corruptions() []Corruption {
	const needs = "two copied messages of one origin"
	all := []Corruption{
		{"skip-message", Fail, CodeSkipped, needs, c.skipOne},
		{"drop-last", Fail, CodeBehind, needs, c.dropLast},
		{"swap-messages", Fail, CodeReordered, needs, c.swapTwo},
		{"copy-twice", Fail, CodeDuplicated, needs, c.copyTwice},
		{"insert-never-sent", Fail, CodeNeverSent, "", insertNeverSent(c.Target)},
	}
	if c.Mirror {
		all = append(all, Corruption{"move-last", Fail, CodeWrongSequence, needs, c.moveLast})
	}
	return all
}

// pair picks two messages of one origin in the copy, and copies the items so that they can be
// changed. The second one is the last of its origin. Both are nil if there are none.
func (c StreamCopy) pair(h *history.History, rng *rand.Rand) (earlier, last *history.Item) {
	origin, lastOf := map[string]string{}, map[string]int{}
	for _, it := range h.Items {
		if slices.Contains(c.Origins, it.Target) {
			origin[it.Value] = it.Target
		}
	}
	for i, it := range h.Items {
		if it.Target == c.Target {
			lastOf[origin[it.Value]] = i
		}
	}
	i := pick(rng, h.Items, func(it *history.Item) bool {
		return it.Target == c.Target && h.Items[lastOf[origin[it.Value]]].Seq > it.Seq
	})
	if i < 0 {
		return nil, nil
	}
	h.Items = slices.Clone(h.Items)
	return &h.Items[i], &h.Items[lastOf[origin[h.Items[i].Value]]]
}

func (c StreamCopy) skipOne(h *history.History, rng *rand.Rand) string {
	skipped, _ := c.pair(h, rng)
	return c.drop(h, rng, skipped)
}

func (c StreamCopy) dropLast(h *history.History, rng *rand.Rand) string {
	_, last := c.pair(h, rng)
	return c.drop(h, rng, last)
}

func (c StreamCopy) drop(h *history.History, rng *rand.Rand, gone *history.Item) string {
	if gone == nil {
		return ""
	}
	it, _ := removeItem(h, rng, func(it *history.Item) bool { return it == gone })
	return fmt.Sprintf("removed %q, sequence %d, from the copy", it.Value, it.Seq)
}

// moveLast gives the last message of a mirror another sequence.
func (c StreamCopy) moveLast(h *history.History, rng *rand.Rand) string {
	_, last := c.pair(h, rng)
	if last == nil {
		return ""
	}
	last.Seq++
	return fmt.Sprintf("moved the last message of the mirror to sequence %d", last.Seq)
}

func (c StreamCopy) swapTwo(h *history.History, rng *rand.Rand) string {
	a, b := c.pair(h, rng)
	if a == nil {
		return ""
	}
	a.Key, a.Value, b.Key, b.Value = b.Key, b.Value, a.Key, a.Value
	return fmt.Sprintf("swapped the messages at sequences %d and %d of the copy", a.Seq, b.Seq)
}

func (c StreamCopy) copyTwice(h *history.History, rng *rand.Rand) string {
	from, _ := c.pair(h, rng)
	if from == nil {
		return ""
	}
	it := appendItem(h, c.Target, history.Item{Key: from.Key, Value: from.Value})
	return fmt.Sprintf("copied %q again, to sequence %d", it.Value, it.Seq)
}
