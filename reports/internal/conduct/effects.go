package conduct

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/history"
)

// chain is the causes and effects that have one value of a rule's key.
type chain struct {
	causes    groups[string, struct{}]
	first     *traffic   // delivery of a cause; nil if none was delivered
	stored    []*traffic // one record for each place at which a stream stored a cause
	needNoAck []*traffic // the deliveries by core NATS, and by consumers without acks
	work      []*work
	effects   groups[string, *traffic] // that certainly happened
	begun     *traffic                 // the first publish of an effect
	unsure    bool                     // one more may have happened
}

// keyOf returns the value by which the rule matches x. The record has only the digest of a payload, so a value that
// is compared with one becomes a digest too.
func (e *effects) keyOf(x *traffic, filter, by string) (value string, matches bool) {
	if !history.Matches(filter, x.Subject) {
		return "", false
	}
	if i := slices.IndexFunc(x.Keys, func(k history.Key) bool { return k.By == by }); i >= 0 {
		value = x.Keys[i].Value
	}
	const payload = "payload"
	meetsPayload := e.rule.By == payload || e.rule.As == payload
	if meetsPayload && by != payload && value != "" {
		digest := fnv.New64a()
		_, _ = digest.Write([]byte(value)) // a hash takes every write
		value = strconv.FormatUint(digest.Sum64(), 16)
	}
	return value, true
}

// effects has the chains of one rule.
type effects struct {
	*Run
	rule       history.Rule
	chains     groups[string, chain]
	reached    groups[consumer, uint64] // the highest sequence of a cause
	unfinished map[string]bool          // places of messages that will be delivered again
	received   int                      // chains with a delivery
	// Messages on the rule's subjects that lack its key.
	keylessCauses, keylessEffects int
}

// Effects holds an application to a rule: each cause that it acknowledges has one effect, and it skips no cause that
// a stream has stored.
func (r *Run) Effects(rule history.Rule, readBack ReadBack) (rep Report) {
	forgotten := rep.proof("acked-without-work", "Messages acknowledged although their work was not done",
		fixAckAfterResult)
	skipped := rep.proof("message-skipped", "Stored messages that the application skipped", fixKeepConsumer)
	repeated := rep.proof("repeated-effect", "Messages whose effect happened twice", fixRedelivery)
	stopped := rep.proof("stays-silent", "Consumers or watchers that were stopped although a rule needs them",
		fixReadAgain)
	early := rep.hint("ack-before-work", "Messages acknowledged before their work was done", fixAckAfterResult)
	undone := rep.hint("no-effect", "Messages without an ack that led to nothing", lookAtGivenUp)
	unread := rep.hint("maybe-skipped", "Stored messages that no worker finished", lookAtRemoved)

	e := &effects{Run: r, rule: rule, unfinished: map[string]bool{}}
	e.findCauses()
	e.findStored()
	e.findEffects()
	skips := e.newSkipFinder(readBack)
	lag := e.longestLag()
	done, undelivered := 0, 0
	for value, c := range e.chains.all {
		name, have := fmt.Sprintf("%s (%s %s)", c.subject(), rule.By, value), len(c.effects.keys)
		acked := e.finished(c)
		var s *skip
		if have == 0 && !c.unsure && (acked == nil || !e.passedOn(acked)) {
			s = skips.find(c)
		}
		if c.first == nil && s == nil && have == 0 {
			undelivered++
			continue
		}
		rep.Examined++
		done += min(have, 1)
		switch {
		case s != nil && s.doubt == "":
			skipped.addEvidence(skips.evidence(s, name))
		case s != nil && acked == nil:
			unread.addEvidence(skips.evidence(s, name))
		case c.first == nil:
		case have > len(c.causes.keys) && !rule.OrMore:
			last := *c.effects.at(c.effects.keys[have-1])
			r.addAbout(repeated, placeOf(c.first).at(c.repeatedAt(last)), deliveries(c.work...),
				"%s led to %d messages on %s. Deliveries of it: %d.", name, have, last.Subject, max(len(c.work), 1))
		case have > 0 && acked != nil && c.begun != nil && c.begun.Instance == acked.Instance && acked.answer.At < c.begun.At:
			early.addAt(placeOf(acked.answer), "%s acknowledged %s, and published %s only %s later.", acked.Instance,
				name, c.begun.Subject, seconds(c.begun.At-acked.answer.At))
		case have > 0 || c.unsure:
		case acked != nil && r.hadTime(acked.answer.At, r.end) && !e.passedOn(acked):
			forgotten.addEvidence(e.forgotten(c, acked, name, lag))
		case acked == nil && r.hadTime(c.first.At+usualAckWait, r.end):
			undone.addAt(placeOf(c.first), "%s got %s at %s. Nothing on %s followed.", c.first.Instance, name,
				seconds(c.first.At), rule.LeadsTo)
		}
	}
	for _, evidence := range e.abandoned(skips) {
		stopped.addEvidence(evidence)
	}
	if rep.Doubt = e.doubt(done); rep.Doubt != "" {
		rep.Findings = nil
	}
	rep.Summary = fmt.Sprintf("%d of %d messages had led to their effect by the end. None was acknowledged and forgotten.",
		done, rep.Examined)
	if e.keylessCauses > 0 {
		rep.Summary += fmt.Sprintf(" %d deliveries have no %s, and are not judged.", e.keylessCauses, rule.By)
	}
	if undelivered > 0 {
		rep.Summary += fmt.Sprintf(" %d stored messages were not delivered, and are not checked: they were still "+
			"pending, or no consumer selected them when they were stored.", undelivered)
	}
	return rep
}

func (c *chain) subject() string {
	if c.first != nil {
		return c.first.Subject
	}
	return c.stored[0].Subject
}

func (c *chain) repeatedAt(effect *traffic) int64 {
	if effect.Kind == history.AppStored && c.begun != nil {
		return c.begun.At
	}
	return effect.At
}

// doubt tells of a rule that does not fit the traffic.
func (e *effects) doubt(done int) string {
	finished := func(value string) bool { return e.finished(e.chains.at(value)) != nil }
	switch rule := e.rule; {
	case e.received == 0 && e.keylessCauses == 0:
		return fmt.Sprintf("The application received no message on %s.", rule.Each)
	case e.received == 0:
		return fmt.Sprintf("No message on %s has %s.", rule.Each, rule.By)
	case done == 0 && e.keylessEffects > 0:
		return fmt.Sprintf("No message on %s has %s; 'as' says where an effect has the value.", rule.LeadsTo,
			cmp.Or(rule.As, rule.By))
	case done == 0 && !slices.ContainsFunc(e.chains.keys, finished):
		return fmt.Sprintf("The application acknowledged no message on %s, and none led to %s.", rule.Each, rule.LeadsTo)
	}
	return ""
}

func (e *effects) findCauses() {
	for i, x := range e.of(history.AppDeliver) {
		value, matches := e.keyOf(x, e.rule.Each, e.rule.By)
		if value == "" {
			if matches {
				e.keylessCauses++
			}
			continue
		}
		c := e.chains.at(value)
		if c.first = cmp.Or(c.first, x); x.Stream == "" {
			c.causes.at(strconv.Itoa(i))
		} else {
			c.causes.at(place(x))
		}
		if e.ackWait(consumerOf(x)) == 0 {
			c.needNoAck = append(c.needNoAck, x)
		}
	}
	e.received = len(e.chains.keys)
	for _, w := range e.work {
		if w.next == nil && !w.settled() && e.ackWait(consumerOf(w.traffic)) > 0 {
			e.unfinished[place(w.traffic)] = true
		}
		if value, _ := e.keyOf(w.traffic, e.rule.Each, e.rule.By); value != "" &&
			(w.answer != nil || e.consumers[consumerOf(w.traffic)] == nil || e.ackWait(consumerOf(w.traffic)) > 0) {
			c, reached := e.chains.at(value), e.reached.at(consumerOf(w.traffic))
			c.work, *reached = append(c.work, w), max(*reached, w.Seq)
		}
	}
}

// findStored adds the causes that streams have stored, whether or not they were delivered.
func (e *effects) findStored() {
	known := map[string]bool{}
	for _, x := range e.of(history.AppPublish, history.AppDriven, history.AppStored) {
		if value, _ := e.keyOf(x, e.rule.Each, e.rule.By); value != "" && x.Seq > 0 && !known[place(x)] {
			known[place(x)] = true
			c := e.chains.at(value)
			c.stored = append(c.stored, x)
		}
	}
}

func place(x *traffic) string { return x.Stream + " " + strconv.FormatUint(x.Seq, 10) }

func (e *effects) findEffects() {
	streamOf, homes := e.streamFinder(), map[string]bool{}
	for i, x := range slices.Concat(e.of(history.AppPublish), e.of(history.AppDeliver), e.of(history.AppStored)) {
		value, matches := e.keyOf(x, e.rule.LeadsTo, cmp.Or(e.rule.As, e.rule.By))
		if matches && value == "" {
			e.keylessEffects++
		}
		c, stream := e.chains.by[value], x.Stream
		if c == nil {
			continue
		}
		if x.Kind == history.AppPublish {
			stream = streamOf(x)
			c.begun, homes[stream] = cmp.Or(c.begun, x), true
		} else if stream == "" || !homes[stream] { // a copy of one that is counted
			continue
		}
		switch state := e.streams[stream]; {
		case x.Outcome == history.Failed:
		case x.Seq == 0 && stream != "":
			c.unsure = c.unsure || state == nil || !state.Whole
		case x.Seq == 0 && x.Reply && x.Outcome == history.Unknown:
			c.unsure = true
		default:
			effect := c.effects.at(identity(x, i))
			*effect = cmp.Or(*effect, x)
		}
	}
}

// identity is equal for records of one effect. [Run.Duplicates] judges an id that is stored twice.
func identity(x *traffic, serial int) string {
	switch {
	case inBucket(x):
		return x.Subject
	case x.MsgID != "":
		return "id " + x.MsgID
	case x.Seq > 0:
		return place(x)
	}
	return strconv.Itoa(serial)
}

// finished returns the last acknowledged delivery of a cause, once no consumer has any work on it left.
func (e *effects) finished(c *chain) (last *work) {
	for _, w := range c.work {
		switch {
		case w.next != nil:
		case !w.settled() || w.said(history.SaidTerm):
			return nil
		case last == nil || w.answer.At > last.answer.At:
			last = w
		}
	}
	for name, reached := range e.reached.all {
		state := e.consumers[name]
		if last != nil && name.stream == last.Stream && *reached < last.Seq && state != nil && state.Durable &&
			matchesAny(state.Subjects, last.Subject) {
			return nil
		}
	}
	return last
}

// passedOn reports whether the effect may still come through a later stage: the application published
// something while it held the cause, and a consumer has not finished that.
func (e *effects) passedOn(cause *work) bool {
	all := e.of(history.AppPublish)
	from, _ := slices.BinarySearchFunc(all, cause.traffic, byTime)
	to, _ := slices.BinarySearchFunc(all, cause.answer, byTime)
	return slices.ContainsFunc(all[from:to], func(x *traffic) bool {
		return x.Instance == cause.Instance && e.unfinished[place(x)] && !history.Matches(e.rule.Each, x.Subject)
	})
}
