package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// StreamMetadata compares every later description of a stream with the first one. The stream must
// still exist with the same creation time, configuration and end, except for what recorded operator
// actions did to it.
type StreamMetadata struct {
	Target string `json:"target"`         // the stream, as in Op.Target
	Min    int    `json:"min,omitempty"`  // observations; fewer are Inconclusive; 0 means 2
	Last   string `json:"last,omitempty"` // the name of the observation that must be among them; "" for none
	// KeepsStart is for a stream that nothing may leave: its first sequence must not change.
	KeepsStart bool `json:"keeps_start,omitempty"`
}

// observation is a description of the stream with its event.
type observation struct {
	history.Metadata

	event *history.Event
}

// start is the first sequence, which an empty stream has yet to give.
func (o observation) start() uint64 {
	if o.Msgs == 0 {
		return o.Last + 1
	}
	return o.First
}

// Name implements Checker.
func (StreamMetadata) Name() string { return "stream-metadata" }

func (c StreamMetadata) judge(h *history.History) (judgement, error) {
	seen := c.observations(h)
	if len(seen) == 0 {
		return judgement{}, inconclusive(CodeNoOps, "The record has no description of %s.", c.Target)
	}
	gone := newViolation(CodeStreamGone, promiseMetadata,
		"{time|times} the cluster no longer knew %s, although no client had deleted it", c.Target)
	reset := newViolation(CodeStreamReset, promiseMetadata,
		"{time|times} %s was another stream or had lost its end", c.Target)
	changed := newViolation(CodeConfigChanged, promiseMetadata, "{time|times} %s had another configuration", c.Target)
	start := newViolation(CodeStartLost, promiseLog, "{time|times} %s had lost its start", c.Target)
	back := newViolation(CodeCameBack, promiseDeleted, "{time|times} %s existed although it had been deleted", c.Target)
	var first *observation
	var last uint64
	answered := 0
	for _, o := range seen {
		at, op := atTime(o.event.At), operatorEffectsBetween(h, first, o)
		switch {
		case o.Status == history.StreamSilence:
			continue
		case o.Status == history.StreamFound && first == nil:
			first = &o
		case first == nil: // it did not exist yet
			continue
		case o.Status == history.StreamAbsent && op.mayBeGone:
		case o.Status == history.StreamAbsent:
			gone.add(at, "%s: the cluster says that there is no stream %s, which existed earlier (%s); health of "+
				"the nodes: %s", o.event.Name, c.Target, first.event.Name, healthOf(o))
		case o.Status != history.StreamFound:
			return judgement{}, inconclusive(CodeBadRecord, "The observation %s of %s has the status %q, which does not "+
				"exist.", o.event.Name, c.Target, o.Status)
		case op.gone:
			back.add(at, "%s: %s was created %s, and has %d {message|messages}", o.event.Name, c.Target, o.Created, o.Msgs)
		case !op.reset && (o.Created != first.Created || o.Last < last):
			reset.add(at, "%s: %s was created %s and ends at %d; before it was created %s and ended at %d; health of the "+
				"nodes: %s", o.event.Name, c.Target, o.Created, o.Last, first.Created, last, healthOf(o))
		case !op.allows(first.Config, o.Config):
			changed.add(at, "%s: in %s, %s", o.event.Name, c.Target,
				strings.Join(op.differences(first.Config, op.latest(first.Config), o.Config), "; "))
		case c.KeepsStart && !op.reset && !op.purged && o.start() != first.start():
			start.add(at, "%s: %s begins at sequence %d (%d {message|messages}), it began at %d", o.event.Name, c.Target,
				o.start(), o.Msgs, first.start())
		}
		answered++
		last = max(last, o.Last)
	}
	for _, v := range []*violation{gone, reset, changed, start, back} {
		v.total = answered
	}
	pass := fmt.Sprintf("%s was described %s, and was always the same stream with the same configuration.", c.Target,
		text.Count(answered, "{time|times}"))
	if n := operatorEffectsBetween(h, first, seen[len(seen)-1]).changes; n > 0 {
		pass = fmt.Sprintf("%s is in the state that is expected after %s.", c.Target,
			text.Count(n, "{operator action|operator actions}"))
	}
	violations := []*violation{gone, reset, changed, start}
	if back.count > 0 { // results of other runs have no figure for it
		violations = append(violations, back)
	}
	return judgement{
		figures:    []Figure{count("observations", len(seen)), count("answered", answered)},
		violations: violations,
		whyInconclusive: cmp.Or(c.unanswered(seen),
			tooFew(CodeTooFewEvents, answered, cmp.Or(c.Min, 2), "descriptions of %s are in the record", c.Target)),
		passReason: pass,
	}, nil
}

// observations are those of the target, in order of time.
func (c StreamMetadata) observations(h *history.History) []observation {
	var seen []observation
	for i := range h.Events {
		if m, ok := h.Events[i].Metadata(); ok && m.Target == c.Target {
			seen = append(seen, observation{m, &h.Events[i]})
		}
	}
	slices.SortStableFunc(seen, func(a, b observation) int { return cmp.Compare(a.event.At, b.event.At) })
	return seen
}

// unanswered returns an error if the last observation, or the one that the claim names, got no
// answer. Nothing can be concluded about a stream that no leader describes.
func (c StreamMetadata) unanswered(seen []observation) error {
	i := len(seen) - 1
	if c.Last != "" {
		i = slices.IndexFunc(seen, func(o observation) bool { return o.event.Name == c.Last })
	}
	if i < 0 {
		return inconclusive(CodeNoMark, "The record has no observation %q of %s.", c.Last, c.Target)
	}
	if o := seen[i]; o.Status == history.StreamSilence {
		return inconclusive(CodeUnanswered, "%s: no node could describe %s (%s); health of the nodes: %s.", o.event.Name,
			c.Target, orDash(o.Err), healthOf(o))
	}
	return nil
}

// healthOf is "n1 200, n2 200, n3 no answer".
func healthOf(o observation) string {
	var all []string
	for _, n := range sortedKeys(o.Healthz) {
		answer := "no answer"
		if o.Healthz[n] != 0 {
			answer = fmt.Sprint(o.Healthz[n])
		}
		all = append(all, n+" "+answer)
	}
	return orDash(strings.Join(all, ", "))
}

func (c StreamMetadata) corruptions() []Corruption {
	const needs = "two descriptions of the stream"
	all := []Corruption{
		{"forget-stream", Fail, CodeStreamGone, needs,
			c.changeLast(func(m *history.Metadata) { m.Status = history.StreamAbsent })},
		{"recreate-stream", Fail, CodeStreamReset, needs, c.changeLast(func(m *history.Metadata) { m.Created += "x" })},
		{"change-config", Fail, CodeConfigChanged, needs, c.changeLast(addSetting)},
		{"silence-stream", Inconclusive, CodeUnanswered, needs,
			c.changeLast(func(m *history.Metadata) { m.Status = history.StreamSilence })},
	}
	if c.KeepsStart {
		all = append(all, Corruption{"lose-start", Fail, CodeStartLost, needs,
			c.changeLast(func(m *history.Metadata) { m.First, m.Msgs = max(m.First, m.Last)+1, max(m.Msgs, 1) })})
	}
	return all
}

// addSetting gives a description a setting that no stream has.
func addSetting(m *history.Metadata) {
	m.Config = `{"corrupted":true,` + strings.TrimPrefix(m.Config, "{")
}

// changeLast changes the last description of the target.
func (c StreamMetadata) changeLast(f func(m *history.Metadata)) corruptFunc {
	return func(h *history.History, _ *rand.Rand) string {
		h.Events = slices.Clone(h.Events)
		seen := c.observations(h)
		if len(seen) < 2 {
			return ""
		}
		o := seen[len(seen)-1]
		before := o.Metadata
		f(&o.Metadata)
		if operatorEffectsBetween(h, &seen[0], o).explains(before, o.Metadata) {
			return ""
		}
		o.event.Data = history.MetadataEvent(o.event.Name, o.Metadata).Data
		return fmt.Sprintf("changed the description %q of %s", o.event.Name, c.Target)
	}
}
