package conduct

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/history"
)

// This file checks a rule, such as "each message on orders.new leads to one on invoices.new with the
// same order number".
//
// Causes and effects are grouped into a chain by the value of the rule's key. An effect counts as
// repeated only if more effects certainly happened than there were causes. It counts as forgotten only
// if the cause was acked, no effect can have happened, no later stage of a pipeline is still working on
// it, and the grace period has passed. An effect whose publish has an unknown outcome therefore counts
// neither way, unless a delivery or the read-back resolves it.
//
// skipped.go covers causes that were stored but never finished, and abandoned.go covers readers that the
// application stopped.

// A chain holds the causes and effects that share one value of a rule's key.
type chain struct {
	causes      groups[string, struct{}]
	first       *traffic   // the first delivery of a cause; nil if none was delivered
	stored      []*traffic // one record for each stream sequence that holds a cause
	needNoAck   []*traffic // the deliveries by core NATS, and by consumers without acks
	deliveries  []*delivery
	effects     groups[string, *traffic] // the effects that certainly happened, by identity
	firstEffect *traffic                 // the first publish of an effect
	uncertain   bool                     // a further effect may have happened
}

// keyOf reports whether the subject of x matches filter, and returns the value of its key by, or "".
// The history has only digests of payloads, so a value that is compared with a payload is hashed too.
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

// effects holds the state for checking one rule.
type effects struct {
	*Run
	rule       history.Rule
	chains     groups[string, chain]
	reached    groups[consumer, uint64] // the highest sequence of a cause that each consumer delivered
	unfinished map[string]bool          // unsettled messages, keyed by [place]
	received   int                      // the number of chains with a delivery
	// Messages on the rule's subjects that lack its key.
	keylessCauses, keylessEffects int
}

// Effects checks a rule: each cause that the application acks has one effect, and the application skips
// no cause that a stream has stored.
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
		if have == 0 && !c.uncertain && (acked == nil || !e.passedOn(acked)) {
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
			r.addForMessage(repeated, placeOf(c.first).at(c.repeatedAt(last)), recordsOf(c.deliveries...),
				"%s led to %d messages on %s. Deliveries of it: %d.", name, have, last.Subject, max(len(c.deliveries), 1))
		case have > 0 && acked != nil && c.firstEffect != nil && c.firstEffect.Instance == acked.Instance &&
			acked.answer.At < c.firstEffect.At:
			early.addAt(placeOf(acked.answer), "%s acknowledged %s, and published %s only %s later.", acked.Instance,
				name, c.firstEffect.Subject, seconds(c.firstEffect.At-acked.answer.At))
		case have > 0 || c.uncertain:
		case acked != nil && r.hadTime(acked.answer.At, r.end) && !e.passedOn(acked):
			forgotten.addEvidence(e.forgotten(c, acked, name, lag))
		case acked == nil && r.hadTime(c.first.At+defaultAckWait, r.end):
			undone.addAt(placeOf(c.first), "%s got %s at %s. Nothing on %s followed.", c.first.Instance, name,
				seconds(c.first.At), rule.LeadsTo)
		}
	}
	for _, evidence := range e.abandonedReaders(skips) {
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

// repeatedAt returns the time of a repeated effect. A record from the read-back does not show when it
// was published, so the first publish of an effect stands in for it.
func (c *chain) repeatedAt(effect *traffic) int64 {
	if effect.Kind == history.AppStored && c.firstEffect != nil {
		return c.firstEffect.At
	}
	return effect.At
}

// doubt returns why the rule does not seem to fit the traffic, or "". done is the number of chains with
// an effect. A mistyped rule makes the check inconclusive instead of failing it.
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

// findCauses creates the chains for the delivered causes. Redeliveries of a stream message are one
// cause, whereas each core NATS delivery is a separate cause.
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
	for _, d := range e.deliveries {
		if d.next == nil && !d.settled() && e.ackWait(consumerOf(d.traffic)) > 0 {
			e.unfinished[place(d.traffic)] = true
		}
		if value, _ := e.keyOf(d.traffic, e.rule.Each, e.rule.By); value != "" &&
			(d.answer != nil || e.consumers[consumerOf(d.traffic)] == nil || e.ackWait(consumerOf(d.traffic)) > 0) {
			c, reached := e.chains.at(value), e.reached.at(consumerOf(d.traffic))
			c.deliveries, *reached = append(c.deliveries, d), max(*reached, d.Seq)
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

// place returns a map key for the stream and sequence of x.
func place(x *traffic) string { return x.Stream + " " + strconv.FormatUint(x.Seq, 10) }

// findEffects adds the effects to their chains. Publishes come first, so that deliveries and the
// read-back count only for streams to which the application published effects.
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
			c.firstEffect, homes[stream] = cmp.Or(c.firstEffect, x), true
		} else if stream == "" || !homes[stream] { // a core delivery, or a copy in another stream
			continue
		}
		switch state := e.streams[stream]; {
		case x.Outcome == history.Failed:
		// No stream acked this publish. If the read-back is complete and the message was stored, it is
		// counted through its own record.
		case x.Seq == 0 && stream != "":
			c.uncertain = c.uncertain || state == nil || !state.Whole
		case x.Seq == 0 && x.Reply && x.Outcome == history.Unknown:
			c.uncertain = true
		default:
			effect := c.effects.at(identity(x, i))
			*effect = cmp.Or(*effect, x)
		}
	}
}

// identity returns a key that is equal for all records of one effect. serial is used if nothing else
// identifies x. An ID that was stored twice is one effect here, because [Run.Duplicates] checks that.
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

// finished returns the last acked delivery of a chain's causes. It returns nil if a cause is unsettled
// or was terminated, or if another durable consumer has yet to reach it.
func (e *effects) finished(c *chain) (last *delivery) {
	for _, d := range c.deliveries {
		switch {
		case d.next != nil:
		case !d.settled() || d.answeredWith(history.SaidTerm):
			return nil
		case last == nil || d.answer.At > last.answer.At:
			last = d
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

// passedOn reports whether a later stage may still produce the effect: the instance published a message
// while it held the cause, and a consumer has received that message but not settled it.
func (e *effects) passedOn(cause *delivery) bool {
	all := e.of(history.AppPublish)
	from, _ := slices.BinarySearchFunc(all, cause.traffic, byTime)
	to, _ := slices.BinarySearchFunc(all, cause.answer, byTime)
	return slices.ContainsFunc(all[from:to], func(x *traffic) bool {
		return x.Instance == cause.Instance && e.unfinished[place(x)] && !history.Matches(e.rule.Each, x.Subject)
	})
}
