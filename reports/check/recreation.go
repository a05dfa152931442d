package check

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Recreation judges streams that clients delete, and create again under the same name. Each one
// must account for its own messages, as in [StreamAccounting], and have none of its predecessors.
type Recreation struct {
	// Target begins the names of the streams. The record has a target for each: "TEMP-0/3" is the third
	// stream that was called TEMP-0. What is published to TEMP-0 itself goes to a deleted stream. A name
	// is not used again after a request that was not answered.
	Target string `json:"target"`
	// streams that were read back and deleted; fewer are Inconclusive; 0 means 1
	MinStreams int `json:"min_streams,omitempty" sparse:"true"`
	// MaxSeconds bounds the time until a deleted stream can be created again; 0 means that it is only
	// reported.
	MaxSeconds float64 `json:"max_seconds,omitempty"`
}

// notFound is the error of a request for a stream that does not exist.
const notFound = "nats:10059"

// recreated is one of the streams with the same name.
type recreated struct {
	target, name string
	asked, made  *history.Op // the first request to create it, and the one that succeeded; nil for none
	drops        []*history.Op
}

// vanished reports whether the stream never answered a request to delete it.
func (s *recreated) vanished() bool {
	return len(s.drops) > 0 && !slices.ContainsFunc(s.drops, func(op *history.Op) bool { return op.Err != notFound })
}

// deleted returns the request after which the stream was certainly gone, or nil.
func (s *recreated) deleted() *history.Op {
	for _, op := range s.drops {
		if op.Outcome == history.OK || op.Err == notFound {
			return op
		}
	}
	return nil
}

// Name implements Checker.
func (Recreation) Name() string { return "stream-recreation" }

// streams returns the streams in the order in which they were created.
func (c Recreation) streams(h *history.History) []*recreated {
	var all []*recreated
	byTarget := map[string]*recreated{}
	for i := range h.Ops {
		op := &h.Ops[i]
		name, _, ok := strings.Cut(op.Target, "/")
		if !ok || !strings.HasPrefix(name, c.Target) || op.Kind != history.Make && op.Kind != history.Drop {
			continue
		}
		s := byTarget[op.Target]
		if s == nil {
			s = &recreated{target: op.Target, name: name, asked: op}
			byTarget[op.Target] = s
			all = append(all, s)
		}
		switch {
		case op.Kind == history.Drop:
			s.drops = append(s.drops, op)
		case op.Outcome == history.OK && s.made == nil:
			s.made = op
		}
	}
	return all
}

func (c Recreation) judge(h *history.History) (judgement, error) {
	streams := c.streams(h)
	if len(streams) == 0 {
		return judgement{}, inconclusive(CodeNoOps, "The record has no stream with a name that begins with %q.", c.Target)
	}
	gone := newViolation(CodeStreamGone, promiseMetadata,
		"{stream|streams} did not exist any more when {its|their} client deleted {it|them}")
	complete, unread := 0, 0
	var violations []*violation // of the first stream that has the wrong messages
	for _, s := range streams {
		if s.made == nil {
			continue
		}
		if op := c.lastAcked(h, s); op != nil && s.vanished() {
			gone.add(atOps(op, s.drops[0]), "%s took %q, was not deleted, and did not exist any more", s.target, op.Value)
		}
		j, err := StreamAccounting{Target: s.target}.judge(h)
		switch {
		case err != nil || j.whyInconclusive != nil && !j.violated():
			unread++
		case j.violated() && violations == nil:
			violations = j.violations
		case s.deleted() != nil:
			complete++
		}
	}
	slow, slowest := c.creations(h, streams)
	return judgement{
		figures: []Figure{count("streams", len(streams)), count("complete", complete), secs("slowest_creation_s", slowest),
			count("unread", unread)},
		violations:      append([]*violation{gone, c.returned(h, streams), c.served(h), slow}, violations...),
		whyInconclusive: tooFew(CodeTooFewOps, complete, max(c.MinStreams, 1), "streams were created, read back and deleted"),
		passReason: fmt.Sprintf(
			"%s deleted and created again, in %.3f s at most. Each had its own messages only, and lost none.",
			text.Count(complete, "{stream was|streams were}"), seconds(slowest)),
	}, nil
}

// lastAcked returns the last message that the stream acknowledged, or nil.
func (c Recreation) lastAcked(h *history.History, s *recreated) (last *history.Op) {
	for op := range operations(h, s.target, history.Publish) {
		if op.Outcome == history.OK {
			last = op
		}
	}
	return last
}

// violated reports whether anything is wrong.
func (j judgement) violated() bool {
	return slices.ContainsFunc(j.violations, func(v *violation) bool { return v.count > 0 })
}

// creations measures how long streams could not be created after their predecessors were deleted.
func (c Recreation) creations(h *history.History, streams []*recreated) (slow *violation, slowest int64) {
	slow = newViolation(CodeTooSlow, promiseAvail, "{stream|streams} could not be created again within %g s", c.MaxSeconds)
	before := map[string]*recreated{} // the latest stream of each name
	for _, s := range streams {
		last := before[s.name]
		before[s.name] = s
		if last == nil || last.deleted() == nil {
			continue
		}
		until := int64(0) // the request that succeeded, or the last one
		for op := range operations(h, s.target, history.Make) {
			if until = op.Complete; op.Outcome == history.OK {
				break
			}
		}
		took := until - last.deleted().Complete
		slowest = max(slowest, took)
		if c.MaxSeconds > 0 && took > nanos(c.MaxSeconds) {
			d := longWaitDelay(Span{until - took, until}, c.MaxSeconds, true)
			slow.add(atOps(s.asked).withDelays(d), "%s was deleted, and was not created again in %.3f s", s.name, seconds(took))
		}
	}
	return slow, slowest
}

// returned finds messages that were acknowledged by another stream of the same name.
func (c Recreation) returned(h *history.History, streams []*recreated) *violation {
	back := newViolation(CodeCameBack, promiseDeleted, "{message|messages} of deleted streams {was|were} in a later one")
	known := map[string]bool{}
	for _, s := range streams {
		known[s.target] = true
	}
	acked := map[string]*history.Op{}
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Kind == history.Publish && op.Outcome == history.OK && known[op.Target] {
			acked[op.Value] = op
		}
	}
	for _, it := range h.Items {
		if op := acked[it.Value]; op != nil && known[it.Target] && op.Target != it.Target {
			back.add(atOps(op), "%s has %q at sequence %d, a message of %s", it.Target, it.Value, it.Seq, op.Target)
		}
	}
	return back
}

// served finds messages that a deleted stream acknowledged.
func (c Recreation) served(h *history.History) *violation {
	served := newViolation(CodeServedDeleted, promiseDeleted,
		"{message|messages} {was|were} acknowledged by a stream that was deleted")
	for op := range c.late(h) {
		if op.Outcome == history.OK {
			served.add(atOps(op), "%s took %q at sequence %d, although it was deleted", op.Target, op.Value, op.Seq)
		}
	}
	return served
}

// late yields what was published to deleted streams.
func (c Recreation) late(h *history.History) iter.Seq[*history.Op] {
	return func(yield func(*history.Op) bool) {
		for i := range h.Ops {
			op := &h.Ops[i]
			if op.Kind == history.Publish && strings.HasPrefix(op.Target, c.Target+"-") && !strings.Contains(op.Target, "/") &&
				!yield(op) {
				return
			}
		}
	}
}

func (c Recreation) corruptions() []Corruption {
	all := []Corruption{
		{"return-deleted", Fail, CodeCameBack, "two streams of the same name with messages", c.returnDeleted},
		{"lose-stream", Fail, CodeStreamGone, "a deleted stream with an acked message", c.loseStream},
		{"serve-deleted", Fail, CodeServedDeleted, "a message to a deleted stream", func(h *history.History,
			rng *rand.Rand) string {
			late := map[int64]bool{}
			for op := range c.late(h) {
				late[op.ID] = true
			}
			return change(rng, &h.Ops, func(op *history.Op) bool { return late[op.ID] }, func(op *history.Op) string {
				op.Outcome, op.Err, op.Seq = history.OK, "", 1
				op.Complete = max(op.Complete, op.Invoke+1)
				return fmt.Sprintf("acknowledged publish %d to a deleted stream", op.ID)
			})
		}},
		{"lose-acked", Fail, CodeAckedMissing, "a stream with an acked message", c.loseAcked},
	}
	if c.MaxSeconds > 0 {
		all = append(all, Corruption{"delay-creation", Fail, CodeTooSlow, "a stream that was created again", c.delay})
	}
	return all
}

// loseStream makes every request to delete a stream find none.
func (c Recreation) loseStream(h *history.History, rng *rand.Rand) string {
	streams := c.streams(h)
	for _, i := range rng.Perm(len(streams)) {
		if s := streams[i]; s.made != nil && len(s.drops) > 0 && c.lastAcked(h, s) != nil {
			changeAll(&h.Ops, func(op *history.Op) bool { return about(op, s.target, history.Drop) }, func(op *history.Op) {
				op.Outcome, op.Err = history.Unknown, notFound
			})
			return fmt.Sprintf("made %s vanish before it was deleted", s.target)
		}
	}
	return ""
}

// loseAcked removes a message from a stream before it was deleted.
func (c Recreation) loseAcked(h *history.History, rng *rand.Rand) string {
	streams := c.streams(h)
	for _, i := range rng.Perm(len(streams)) {
		one := StreamAccounting{Target: streams[i].target}
		if _, err := drained(h, one.Target); err == nil && streams[i].made != nil {
			if note := one.dropAcked(h, rng); note != "" {
				return note
			}
		}
	}
	return ""
}

// returnDeleted stores an acked message of a deleted stream in the next one.
func (c Recreation) returnDeleted(h *history.History, _ *rand.Rand) string {
	old := map[string]*history.Op{} // by name
	for _, s := range c.streams(h) {
		if _, err := drained(h, s.target); err == nil && old[s.name] != nil {
			it := appendItem(h, s.target, history.Item{Key: old[s.name].Key, Value: old[s.name].Value})
			return fmt.Sprintf("stored %q of %s at sequence %d of %s", it.Value, old[s.name].Target, it.Seq, s.target)
		}
		for op := range operations(h, s.target, history.Publish) {
			if op.Outcome == history.OK {
				old[s.name] = op
			}
		}
	}
	return ""
}

// delay lets a creation succeed only after MaxSeconds.
func (c Recreation) delay(h *history.History, rng *rand.Rand) string {
	again := map[int64]bool{}
	before := map[string]*recreated{}
	for _, s := range c.streams(h) {
		if last := before[s.name]; last != nil && last.deleted() != nil && s.made != nil {
			again[s.made.ID] = true
		}
		before[s.name] = s
	}
	return change(rng, &h.Ops, func(op *history.Op) bool { return again[op.ID] }, func(op *history.Op) string {
		op.Complete += nanos(c.MaxSeconds + 1)
		return fmt.Sprintf("delayed the creation of %s", op.Target)
	})
}
