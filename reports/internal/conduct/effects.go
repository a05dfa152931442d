package conduct

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file checks a rule that the user states about their application, such as "each message on orders.new (a cause)
// leads to one on invoices.new (its effect) with the same order number (the key)". The input is the traffic that a
// proxy recorded between the application and NATS, and the read-back, a final read of the streams.
//
// Causes and effects are grouped into a chain by the value of the rule's key. An effect counts as repeated only if more
// effects certainly happened than there were causes. It counts as forgotten only if the cause was acked, no effect can
// have happened, no later stage of a pipeline is still working on it, and the grace period has passed. An effect whose
// publish has an unknown outcome therefore counts neither way, unless a delivery or the read-back resolves it.
//
// The grace period is the uninterrupted time without faults that the application gets to finish its work. A delivery's
// answer is the application's ack, nak or term, and a delivery is settled by an ack or term that no fault dropped.
//
// skipped.go finds skips: stored causes that the application moved past without finishing them. abandoned.go covers
// readers that the application stopped.

// A chain holds the causes and effects that share one value of a rule's key.
type chain struct {
	causes             orderedMap[string, struct{}] // the set of distinct causes that were delivered
	firstDelivery      *traffic                     // nil if no cause was delivered
	stored             []*traffic                   // one record for each stream sequence that holds a cause
	acklessDeliveries  []*traffic                   // the deliveries by core NATS, and by consumers without acks
	deliveries         []*delivery
	effects            orderedMap[string, *traffic] // the effects that certainly happened, by [effectKey]
	firstEffect        *traffic                     // the first publish of an effect
	mayHaveMoreEffects bool                         // the publish of a further effect has an unknown outcome
}

// keyOf reports whether the subject of x matches filter. It also returns the value that x has at the location by, which
// is a rule's By or As, or "" if x has none. The history has only digests of payloads, so a value that is compared with
// a whole payload is hashed too.
func (e *ruleCheck) keyOf(x *traffic, filter, by string) (value string, matches bool) {
	if !history.Matches(filter, x.Subject) {
		return "", false
	}
	if i := slices.IndexFunc(x.Keys, func(k history.Key) bool { return k.By == by }); i >= 0 {
		value = x.Keys[i].Value
	}
	const payload = "payload"
	// By locates the key in a cause, and As in an effect if that differs.
	comparedWithPayload := e.rule.By == payload || e.rule.As == payload
	if comparedWithPayload && by != payload && value != "" {
		digest := fnv.New64a()
		_, _ = digest.Write([]byte(value)) // a hash takes every write
		value = strconv.FormatUint(digest.Sum64(), 16)
	}
	return value, true
}

// A ruleCheck holds the state for checking one rule.
type ruleCheck struct {
	*Run
	rule            history.Rule
	chains          orderedMap[string, chain]
	highestCauseSeq orderedMap[consumer, uint64] // the highest sequence of a cause that each consumer delivered
	unfinished      map[string]bool              // messages that are neither acked nor terminated, keyed by [streamSeqKey]
	received        int                          // the number of chains with a delivery
	lag             int64                        // the longest time from an ack to its effect; used only for evidence
	// Messages on the rule's subjects that lack its key.
	keylessCauses, keylessEffects int
}

// ruleFindings has the kinds of mistake that the check of a rule can find.
type ruleFindings struct {
	ackedWithoutEffect, skipped, repeated, readerStopped *Finding // failures
	ackedEarly, neverAcked, maybeSkipped                 *Finding // warnings
}

func newRuleFindings(rep *Report) (f ruleFindings) {
	f.ackedWithoutEffect = rep.newFailure("acked-without-work",
		"{message|messages} {was|were} acknowledged although the work was not done", fixAckAfterResult)
	f.skipped = rep.newFailure("message-skipped", "stored {message|messages} {was|were} skipped by the application",
		fixKeepConsumer)
	f.repeated = rep.newFailure("repeated-effect", "{message|messages} took effect twice", fixRedelivery)
	f.readerStopped = rep.newFailure("stays-silent",
		"{consumer or watcher|consumers or watchers} that a rule needs {was|were} stopped", fixReadAgain)
	f.ackedEarly = rep.newWarning("ack-before-work", "{message|messages} {was|were} acknowledged before the work was done",
		fixAckAfterResult)
	f.neverAcked = rep.newWarning("no-effect", "{message|messages} {was|were} never acknowledged and had no effect",
		lookAtGivenUp)
	f.maybeSkipped = rep.newWarning("maybe-skipped", "stored {message|messages} {was|were} not finished by any worker",
		lookAtRemoved)
	return f
}

// Effects checks a rule: each cause that the application acks has one effect, and the application skips
// no cause that a stream has stored.
func (r *Run) Effects(rule history.Rule, readBack ReadBack) (rep Report) {
	findings := newRuleFindings(&rep)
	e := &ruleCheck{Run: r, rule: rule, unfinished: map[string]bool{}}
	e.findCauses()
	e.findStored()
	e.findEffects()
	skips := e.newSkipFinder(readBack)
	e.lag = e.longestLag()
	withEffect, undelivered := 0, 0
	for value, c := range e.chains.all {
		name := fmt.Sprintf("%s (%s %s)", c.subject(), rule.By, value)
		effectCount := len(c.effects.keys)
		acked := e.finishingDelivery(c)
		// A cause can have been skipped only if it has no effect, and none can still be on its way.
		var s *skip
		if effectCount == 0 && !c.mayHaveMoreEffects && (acked == nil || !e.awaitsLaterStage(acked)) {
			s = skips.find(c)
		}
		if c.firstDelivery == nil && s == nil && effectCount == 0 {
			undelivered++
			continue
		}
		rep.Examined++
		withEffect += min(effectCount, 1)
		switch {
		case s != nil && s.whyUnproven == "": // a proven skip
			findings.skipped.addEvidence(skips.evidence(s, name))
		case s != nil && acked == nil: // a skip that the stream or the server may have caused
			findings.maybeSkipped.addEvidence(skips.evidence(s, name))
		case c.firstDelivery == nil: // an effect without a recorded delivery; nothing to compare
		default:
			e.checkDelivered(findings, c, acked, name)
		}
	}
	for _, evidence := range e.abandonedReaders(skips) {
		findings.readerStopped.addEvidence(evidence)
	}
	if rep.WhyInconclusive = e.whyInconclusive(withEffect); rep.WhyInconclusive != "" {
		rep.Findings = nil
	}
	rep.Summary = fmt.Sprintf(
		"%d of %s had the expected effect by the end of the run. No lost effect was found.", withEffect,
		text.Count(rep.Examined, "{message|messages}"))
	if e.keylessCauses > 0 {
		rep.Summary += fmt.Sprintf(" %s not checked because %s is missing.",
			text.Count(e.keylessCauses, "{delivery was|deliveries were}"), rule.By)
	}
	if undelivered > 0 {
		rep.Summary += fmt.Sprintf(
			" %s not delivered, and so not checked: still pending, or not selected by any consumer when stored.",
			text.Count(undelivered, "stored {message was|messages were}"))
	}
	return rep
}

// checkDelivered compares the effects of a chain with its delivered causes. acked is the delivery that finished the
// causes, or nil, and name identifies the chain in the evidence.
func (e *ruleCheck) checkDelivered(findings ruleFindings, c *chain, acked *delivery, name string) {
	effectCount := len(c.effects.keys)
	switch {
	case effectCount > len(c.causes.keys) && !e.rule.OrMore: // OrMore allows several effects per cause
		last := *c.effects.getOrCreate(c.effects.keys[effectCount-1])
		e.addForMessage(findings.repeated, placeOf(c.firstDelivery).withTime(c.repeatedAt(last)), recordsOf(c.deliveries...),
			"%s led to %d {message|messages} on %s. It was delivered %s.", name, effectCount, last.Subject,
			text.Count(max(len(c.deliveries), 1), "{time|times}"))
	case effectCount > 0 && c.ackedBeforeEffect(acked):
		findings.ackedEarly.addAt(placeOf(acked.answer), "%s acknowledged %s, and published %s only %s later.",
			acked.Instance, name, c.firstEffect.Subject, seconds(c.firstEffect.At-acked.answer.At))
	case effectCount > 0 || c.mayHaveMoreEffects: // the rule holds, or may hold
	// The effect is missing. That counts only after a fault-free grace period.
	case acked != nil && e.hadGracePeriod(acked.answer.At, e.end) && !e.awaitsLaterStage(acked):
		findings.ackedWithoutEffect.addEvidence(e.missingEffectEvidence(c, acked, name))
	// The cause was never acked. Its grace period starts when a redelivery would be due by default.
	case acked == nil && e.hadGracePeriod(c.firstDelivery.At+defaultAckWait, e.end):
		findings.neverAcked.addAt(placeOf(c.firstDelivery), "%s got %s at %s. No message on %s followed.",
			c.firstDelivery.Instance, name, seconds(c.firstDelivery.At), e.rule.LeadsTo)
	}
}

// ackedBeforeEffect reports whether one instance acked the cause, and only then published its first
// effect. A crash in between would lose the work. acked may be nil.
func (c *chain) ackedBeforeEffect(acked *delivery) bool {
	if acked == nil || c.firstEffect == nil {
		return false
	}
	return c.firstEffect.Instance == acked.Instance && acked.answer.At < c.firstEffect.At
}

func (c *chain) subject() string {
	if c.firstDelivery != nil {
		return c.firstDelivery.Subject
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

// whyInconclusive returns why the rule does not seem to fit the traffic, or "". withEffect is the number of chains that
// have an effect. A mistyped rule makes the check inconclusive instead of failing it.
func (e *ruleCheck) whyInconclusive(withEffect int) string {
	finished := func(value string) bool { return e.finishingDelivery(e.chains.getOrCreate(value)) != nil }
	switch rule := e.rule; {
	case e.received == 0 && e.keylessCauses == 0:
		return fmt.Sprintf("The application received no message on %s.", rule.Each)
	case e.received == 0:
		return fmt.Sprintf("No message on %s has %s.", rule.Each, rule.By)
	case withEffect == 0 && e.keylessEffects > 0:
		return fmt.Sprintf("No message on %s has %s. If those messages have the value in another place, name it with 'as'.",
			rule.LeadsTo, cmp.Or(rule.As, rule.By))
	case withEffect == 0 && !slices.ContainsFunc(e.chains.keys, finished):
		return fmt.Sprintf("The application acknowledged no message on %s, and none led to %s.", rule.Each, rule.LeadsTo)
	}
	return ""
}

// findCauses creates the chains for the delivered causes. Redeliveries of a stream message are one
// cause, whereas each core NATS delivery is a separate cause.
func (e *ruleCheck) findCauses() {
	causeSubject, causeKey := e.rule.Each, e.rule.By
	for i, x := range e.records(history.AppDeliver) {
		value, matches := e.keyOf(x, causeSubject, causeKey)
		if value == "" {
			if matches {
				e.keylessCauses++
			}
			continue
		}
		c := e.chains.getOrCreate(value)
		c.firstDelivery = cmp.Or(c.firstDelivery, x)
		if x.Stream == "" {
			c.causes.getOrCreate(strconv.Itoa(i))
		} else {
			c.causes.getOrCreate(streamSeqKey(x))
		}
		if e.ackWait(consumerOf(x)) == 0 { // no acks, or the consumer's configuration is unknown
			c.acklessDeliveries = append(c.acklessDeliveries, x)
		}
	}
	e.received = len(e.chains.keys)
	for _, d := range e.deliveries {
		// The message still awaits an ack or a term.
		if d.redelivery == nil && !d.settled() && e.ackWait(consumerOf(d.traffic)) > 0 {
			e.unfinished[streamSeqKey(d.traffic)] = true
		}
		value, _ := e.keyOf(d.traffic, causeSubject, causeKey)
		if value == "" {
			continue
		}
		consumer := consumerOf(d.traffic)
		// Leave out only the unanswered deliveries of a consumer that is known to need no acks.
		if d.answer != nil || e.consumers[consumer] == nil || e.ackWait(consumer) > 0 {
			c := e.chains.getOrCreate(value)
			c.deliveries = append(c.deliveries, d)
			reached := e.highestCauseSeq.getOrCreate(consumer)
			*reached = max(*reached, d.Seq)
		}
	}
}

// findStored adds the causes that streams have stored, whether or not they were delivered.
func (e *ruleCheck) findStored() {
	known := map[string]bool{}
	for _, x := range e.records(history.AppPublish, history.AppDriven, history.AppStored) {
		if value, _ := e.keyOf(x, e.rule.Each, e.rule.By); value != "" && x.Seq > 0 && !known[streamSeqKey(x)] {
			known[streamSeqKey(x)] = true
			c := e.chains.getOrCreate(value)
			c.stored = append(c.stored, x)
		}
	}
}

// streamSeqKey returns a map key for the stream and sequence of x.
func streamSeqKey(x *traffic) string { return x.Stream + " " + strconv.FormatUint(x.Seq, 10) }

// findEffects adds the effects to their chains. Publishes come first, so that deliveries and the
// read-back count only for streams to which the application published effects.
func (e *ruleCheck) findEffects() {
	streamOf := e.streamFinder()
	effectStreams := map[string]bool{}
	records := slices.Concat(e.records(history.AppPublish), e.records(history.AppDeliver), e.records(history.AppStored))
	for i, x := range records {
		value, matches := e.keyOf(x, e.rule.LeadsTo, cmp.Or(e.rule.As, e.rule.By))
		if matches && value == "" {
			e.keylessEffects++
		}
		c := e.chains.byKey[value]
		stream := x.Stream
		if c == nil {
			continue
		}
		if x.Kind == history.AppPublish {
			stream = streamOf(x)
			c.firstEffect = cmp.Or(c.firstEffect, x)
			effectStreams[stream] = true
		} else if stream == "" || !effectStreams[stream] { // a core delivery, or a copy in another stream
			continue
		}
		switch state := e.streams[stream]; {
		case x.Outcome == history.Failed: // the publish certainly had no effect
		// No stream acked this publish. If the stream has removed nothing and was read back completely (Whole), a
		// stored message is counted through its own record.
		case x.Seq == 0 && stream != "":
			c.mayHaveMoreEffects = c.mayHaveMoreEffects || state == nil || !state.Whole
		case x.Seq == 0 && x.Reply && x.Outcome == history.Unknown: // a core request without an answer
			c.mayHaveMoreEffects = true
		default:
			effect := c.effects.getOrCreate(effectKey(x, i))
			*effect = cmp.Or(*effect, x)
		}
	}
}

// effectKey returns a key that is equal for all records of one effect. serial is used if nothing else
// identifies x. An ID that was stored twice is one effect here, because [Run.Duplicates] checks that.
func effectKey(x *traffic, serial int) string {
	switch {
	case isBucketSubject(x): // all writes of one key count as one effect
		return x.Subject
	case x.MsgID != "":
		return "id " + x.MsgID
	case x.Seq > 0:
		return streamSeqKey(x)
	}
	return strconv.Itoa(serial)
}

// finishingDelivery returns the last acked delivery of a chain's causes. It returns nil if a cause is unsettled
// or was terminated, or if another durable consumer has yet to reach it.
func (e *ruleCheck) finishingDelivery(c *chain) (last *delivery) {
	for _, d := range c.deliveries {
		switch {
		case d.redelivery != nil: // only the last delivery of a message counts
		case !d.settled() || d.answeredWith(history.SaidTerm):
			return nil
		case last == nil || d.answer.At > last.answer.At:
			last = d
		}
	}
	for name, reached := range e.highestCauseSeq.all {
		state := e.consumers[name]
		behind := last != nil && name.stream == last.Stream && *reached < last.Seq
		durable := state != nil && state.Durable
		if behind && durable && matchesAny(state.Subjects, last.Subject) {
			return nil
		}
	}
	return last
}

// awaitsLaterStage reports whether a later stage may still produce the effect: the instance published a message
// while it held the cause, and a consumer has received that message but not settled it.
func (e *ruleCheck) awaitsLaterStage(cause *delivery) bool {
	publishes := e.records(history.AppPublish)
	from, _ := slices.BinarySearchFunc(publishes, cause.traffic, byTime)
	to, _ := slices.BinarySearchFunc(publishes, cause.answer, byTime)
	return slices.ContainsFunc(publishes[from:to], func(x *traffic) bool {
		return x.Instance == cause.Instance && e.unfinished[streamSeqKey(x)] && !history.Matches(e.rule.Each, x.Subject)
	})
}
