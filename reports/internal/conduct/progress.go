package conduct

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file checks that the application makes progress. An idle application would pass every other
// check, so a run in which it did no work from the first fault on is inconclusive.

// Works checks that the instances did some work from the first fault on, and finds consumers and
// publishers that stopped making progress.
func (r *Run) Works(instances []string) (rep Report) {
	own := func(x *traffic) bool { return slices.Contains(instances, x.Instance) }
	var since int64
	if len(r.faults) > 0 && !r.truncated {
		since = r.faults[0].From
	}
	for _, x := range r.history.Traffic {
		if x.At >= since && x.IsWork() && own(x) {
			rep.Examined++
		}
	}
	for i := range r.history.Ops {
		if op := &r.history.Ops[i]; op.Invoke >= since && op.Outcome == history.OK && slices.Contains(instances, op.Client) {
			rep.Examined++
		}
	}
	names := strings.Join(instances, ", ")
	rep.Summary = fmt.Sprintf("%s handled %d messages and operations from the first fault on.", names, rep.Examined)
	if rep.Examined == 0 {
		rep.Doubt = names + " had no work under the faults: it received no message, and none of its own arrived. " +
			"Give it work with 'drive', or name it in 'checks.unjudged'."
	}
	if len(instances) == 0 {
		rep.Doubt = "No application was tested: none has connected to NATS. The lines 'Not examined', or the logs in " +
			"the report's folder, say why."
	}
	if !r.truncated {
		r.findStalledConsumers(&rep, own)
		r.findHungPublishers(&rep, own)
	}
	r.findHandledTwice(&rep, own)
	return rep
}

// findStalledConsumers finds consumers that, after their last ack, rejected several deliveries or let
// them expire. If a consumer has acked anything, its redeliveries do not count, so that one poison
// message does not look like a stall.
func (r *Run) findStalledConsumers(rep *Report, own func(*traffic) bool) {
	f := rep.proof("finishes-nothing", "Consumers that finish no message", lookAtHandler)
	for c, deliveries := range byConsumer(r.deliveries).all {
		if r.ackWait(c) == 0 {
			continue
		}
		var lastAckAt int64
		for _, d := range *deliveries {
			if d.answeredWith(history.SaidAck) {
				lastAckAt = max(lastAckAt, d.answer.At)
			}
		}
		refused := slices.DeleteFunc(slices.Clone(*deliveries), func(d *delivery) bool {
			stillOpen := d.answer == nil && d.next == nil
			leftOver := lastAckAt > 0 && d.prev != nil // a redelivery, to a consumer that has finished others
			return d.At <= lastAckAt || stillOpen || !own(d.traffic) || leftOver
		})
		if len(refused) >= minPattern && r.hadTime(refused[0].At, r.end) {
			f.addAt(placeOf(refused[0].traffic), "The consumer %s of %s acknowledged nothing from %s on. It refused %d "+
				"deliveries, or let them expire.", c, refused[0].Instance, seconds(refused[0].At), len(refused))
		}
	}
}

// findHungPublishers finds subject families whose regular publishes end with an unanswered one,
// although the process keeps running. That is how a publish without a timeout looks.
func (r *Run) findHungPublishers(rep *Report, own func(*traffic) bool) {
	f := rep.proof("publisher-hangs", "Publishers that stop at a lost ack", fixTimeout)
	var families groups[string, []*traffic]
	for _, x := range r.of(history.AppPublish) {
		if own(x) {
			all := families.at(x.Family())
			*all = append(*all, x)
		}
	}
	for family, all := range families.all {
		first, last := (*all)[0], (*all)[len(*all)-1]
		unanswered := last.Reply && (last.Fault != "" || last.Outcome == history.Unknown)
		usualPause := (last.At - first.At) / int64(len(*all))
		if unanswered && len(*all) >= minPattern && last.At-first.At >= second && r.processOf(last).endedBy == "" &&
			r.hadTime(last.At+minPattern*usualPause, r.end) {
			f.addAt(placeOf(last), "%s It had published %d times on %s, and never did again.",
				describePublish(last), len(*all), family)
		}
	}
}

// findHandledTwice warns of acked messages that were delivered again: either their consumer was
// deleted, or they were acked twice and the history does not show their effects.
func (r *Run) findHandledTwice(rep *Report, own func(*traffic) bool) {
	replayed := rep.hint("consumer-deleted", "Acknowledged messages that came again, because their consumer was deleted",
		fixBind)
	unseen := rep.hint("handled-twice", "Messages handled twice, whose effects were not seen", fixAddVerify)
	deleted := r.consumerDeletions()
	for c, deliveries := range byConsumer(r.deliveries).all {
		gone := deleted[c]
		seen := len(r.of(history.AppEffect)) > 0 ||
			nearlyAll(countPublishing(*deliveries, r.of(history.AppPublish)), len(*deliveries))
		for _, d := range *deliveries {
			switch {
			case d.prev == nil || !d.prev.answeredWith(history.SaidAck) || !own(d.traffic):
			case d.Count == 1 && gone.Overlap(between(d.prev.At, d.At)):
				replayed.addAt(placeOf(d.traffic), "%s had acknowledged %s at %s. %s was deleted, and delivered it again at %s.",
					d.prev.Instance, d, seconds(d.prev.answer.At), c, seconds(d.At))
			case d.answeredWith(history.SaidAck) && !seen && len(d.Keys) == 0:
				r.addForMessage(unseen, placeOf(d.traffic), recordsOf(d.prev), "%s acknowledged %s as %s at %s, and again at %s.",
					d.Instance, label(d.traffic), d, seconds(d.prev.answer.At), seconds(d.answer.At))
			}
		}
	}
}
