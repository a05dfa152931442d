package conduct

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file checks that the application makes progress. An idle application would pass every other
// check, so a run in which it did no work from the first fault on is inconclusive.
//
// The input is the traffic that a proxy recorded between the application and NATS. An instance is one replica of the
// application, and a process is one execution of an instance.

// Progress checks that the instances did some work from the first fault on, and finds consumers and
// publishers that stopped making progress. It also warns of acked messages that were delivered again.
//
// Work is either NATS traffic, or a successful operation that the history attributes to the instance.
func (r *Run) Progress(instances []string) (rep Report) {
	isChecked := func(x *traffic) bool { return slices.Contains(instances, x.Instance) }
	var since int64
	// If recording stopped early, the work under the faults may be missing from the record, so all work counts.
	if len(r.faults) > 0 && !r.truncated {
		since = r.faults[0].From
	}
	for _, x := range r.history.Traffic {
		if x.At >= since && x.IsWork() && isChecked(x) {
			rep.Examined++
		}
	}
	for i := range r.history.Ops {
		if op := &r.history.Ops[i]; op.Invoke >= since && op.Outcome == history.OK && slices.Contains(instances, op.Client) {
			rep.Examined++
		}
	}
	names := strings.Join(instances, ", ")
	rep.Summary = fmt.Sprintf("%s handled %s after the first fault began.", names,
		text.Count(rep.Examined, "{message or operation|messages and operations}"))
	if rep.Examined == 0 {
		rep.WhyInconclusive = names + " did no work during or after the faults: it received no message, and " +
			"none of its publishes succeeded. Give it work with 'drive', or name it in 'checks.unjudged'."
	}
	if len(instances) == 0 {
		rep.WhyInconclusive =
			"No application was tested: none has connected to NATS. The lines 'Not checked', or the logs in " +
				"the report's folder, say why."
	}
	if !r.truncated { // the end of a truncated record would look like a stall
		r.findStalledConsumers(&rep, isChecked)
		r.findHungPublishers(&rep, isChecked)
	}
	r.findHandledTwice(&rep, isChecked)
	return rep
}

// findStalledConsumers finds consumers that, after their last ack, rejected several deliveries or let
// them expire. If a consumer has acked anything, its redeliveries do not count, so that one poison
// message does not look like a stall.
func (r *Run) findStalledConsumers(rep *Report, isChecked func(*traffic) bool) {
	finding := rep.newFailure("finishes-nothing", "{consumer|consumers} stopped acknowledging messages", lookAtHandler)
	for consumer, deliveries := range byConsumer(r.deliveries).all {
		if r.ackWait(consumer) == 0 {
			continue // the consumer takes no acks, or its configuration is unknown
		}
		var lastAckAt int64
		for _, d := range *deliveries {
			if d.answeredWith(history.SaidAck) {
				lastAckAt = max(lastAckAt, d.answer.At)
			}
		}
		// Keep the deliveries after the last ack that were rejected or have expired.
		unacked := slices.DeleteFunc(slices.Clone(*deliveries), func(d *delivery) bool {
			stillOpen := d.answer == nil && d.redelivery == nil // no ack, nak or term yet, and no redelivery
			mayBePoison := lastAckAt > 0 && d.prev != nil       // a redelivery, to a consumer that has acked others
			return d.At <= lastAckAt || stillOpen || !isChecked(d.traffic) || mayBePoison
		})
		// Blame the application only if it then had a fault-free grace period in which to recover.
		if len(unacked) >= minOccurrences && r.hadGracePeriod(unacked[0].At, r.end) {
			finding.addAt(placeOf(unacked[0].traffic),
				"The consumer %s of %s acknowledged nothing after %s. It rejected %d {delivery|deliveries}, or let their "+
					"AckWait expire.",
				consumer, unacked[0].Instance, seconds(unacked[0].At), len(unacked))
		}
	}
}

// findHungPublishers finds subject families whose regular publishes end with an unanswered one,
// although the process keeps running. That is how a publish without a timeout looks. A family is a
// subject with its IDs replaced by "*".
func (r *Run) findHungPublishers(rep *Report, isChecked func(*traffic) bool) {
	finding := rep.newFailure("publisher-hangs", "{publisher|publishers} stopped publishing after a lost ack", fixTimeout)
	var families orderedMap[string, []*traffic]
	for _, x := range r.records(history.AppPublish) {
		if isChecked(x) {
			publishes := families.getOrCreate(x.Family())
			*publishes = append(*publishes, x)
		}
	}
	for family, publishes := range families.all {
		first, last := (*publishes)[0], (*publishes)[len(*publishes)-1]
		// The publish has a reply subject, and either a fault hit it or no reply came.
		unanswered := last.Reply && (last.Fault != "" || last.Outcome == history.Unknown)
		usualPause := (last.At - first.At) / int64(len(*publishes))
		regular := len(*publishes) >= minOccurrences && last.At-first.At >= second
		// The process must still run, and have been silent for several of its usual pauses plus a grace period.
		if unanswered && regular && r.processOf(last).endedBy == "" &&
			r.hadGracePeriod(last.At+minOccurrences*usualPause, r.end) {
			finding.addAt(placeOf(last), "%s It had published %d {time|times} on %s, and never did again.",
				describePublish(last), len(*publishes), family)
		}
	}
}

// findHandledTwice warns of acked messages that were delivered again: either their consumer was
// deleted, or they were acked twice and the history does not show their effects.
func (r *Run) findHandledTwice(rep *Report, isChecked func(*traffic) bool) {
	replayed := rep.newWarning("consumer-deleted",
		"acknowledged {message|messages} {was|were} delivered again because the consumer was deleted", fixBind)
	twice := rep.newWarning("handled-twice",
		"{message|messages} {was|were} handled twice, with effects that the test cannot see", fixAddVerify)
	deleted := r.consumerDeletions()
	for c, deliveries := range byConsumer(r.deliveries).all {
		deletions := deleted[c]
		// An effect is what handling a message causes, such as a database row. Effects are visible if one of the user's
		// 'verify' commands printed some, or if nearly every delivery leads to a publish.
		effectsVisible := len(r.records(history.AppEffect)) > 0 ||
			nearlyAll(countPublishing(*deliveries, r.records(history.AppPublish)), len(*deliveries))
		for _, d := range *deliveries {
			switch {
			case d.prev == nil || !d.prev.answeredWith(history.SaidAck) || !isChecked(d.traffic):
				// Only a delivery whose previous delivery was acked is of interest.
			case d.Count == 1 && deletions.Overlap(between(d.prev.At, d.At)): // a new consumer counts from 1 again
				replayed.addAt(placeOf(d.traffic),
					"%s had acknowledged %s at %s. %s was deleted and recreated, and delivered it again at %s.", d.prev.Instance, d,
					seconds(d.prev.answer.At), c, seconds(d.At))
			case d.answeredWith(history.SaidAck) && !effectsVisible && len(d.Keys) == 0:
				// A delivery with Keys is skipped, because one of the user's 'follows' rules matches it with its effects.
				r.addForMessage(twice, placeOf(d.traffic), recordsOf(d.prev),
					"%s acknowledged %s as %s at %s, and again at %s.",
					d.Instance, label(d.traffic), d, seconds(d.prev.answer.At), seconds(d.answer.At))
			}
		}
	}
}
