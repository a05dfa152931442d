package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file determines when a worker lost the work for a message that it had received.
//
// Reports name the fault at the time of the evidence. A worker that acknowledges early may hold its work in memory
// for seconds, so the fault that loses the work comes after the ack. The end of the worker is blamed only if the
// work can still have been in progress. Otherwise a message that a bug dropped would be blamed on an unrelated kill.
//
// The user's rules say that an input message (a cause) must lead to a result (its effect). The effect is either a
// publish, or something that only the user's verify command can see, such as a database row. A process is one
// execution of a worker.

// longestLag returns the longest time from the ack of a cause to the publish of its effect. It is 0 for an
// application that always publishes first.
func (e *ruleCheck) longestLag() (lag int64) {
	for _, c := range e.chains.all {
		if len(c.effects.keys) == 0 || c.firstEffect == nil {
			continue
		}
		if acked := e.finishingDelivery(c); acked != nil {
			lag = max(lag, c.firstEffect.At-acked.answer.At)
		}
	}
	return lag
}

// missingEffectEvidence describes an acknowledged cause without an effect.
func (e *ruleCheck) missingEffectEvidence(c *chain, acked *delivery, name string) Evidence {
	ackedAt := acked.answer.At
	process := e.processOf(acked.traffic)
	place := placeOf(acked.traffic).withTime(ackedAt)
	text := fmt.Sprintf("%s got %s as %s, and acknowledged it at %s. No message on %s followed.", acked.Instance, name,
		acked, seconds(ackedAt), e.rule.LeadsTo)
	// The lag is only a sample, so it is doubled. Faults may have held the work up for as long as they lasted.
	// Only the time without a fault counts. slowAckThreshold is a margin for messages in flight.
	inProgress := e.lag > 0 && e.faults.UncoveredTime(ackedAt, process.end) <= 2*e.lag+slowAckThreshold
	switch {
	case c.firstEffect != nil: // the effect was published, but it does not count as having happened
		place.At = c.firstEffect.At
		place.Instance = c.firstEffect.Instance
		text += " " + describePublish(c.firstEffect)
	case process.endedBy != "" && inProgress: // the process did not run to the end of the test
		place.At = e.processEndedAt(process, acked.Instance)
		text += fmt.Sprintf(" %s ended at %s.", acked.Instance, seconds(process.end))
	}
	return Evidence{Place: place, Text: text}
}

// lastFinishedTimes returns, for each process, the time of the latest delivery of a request whose effect a verify
// command found. Each request has a unique value. printed counts how often the command printed each value, and carriers
// lists the publishes and deliveries that contain it.
func (r *Run) lastFinishedTimes(printed map[string]uint64, carriers map[string][]*traffic) map[*process]int64 {
	last := map[*process]int64{}
	for value, records := range carriers {
		if x := records[len(records)-1]; printed[value] > 0 && x.Kind == history.AppDeliver {
			last[r.processOf(x)] = max(last[r.processOf(x)], x.At)
		}
	}
	return last
}

// effectLostAt returns when the effect of a delivery was lost, for effects that only a verify command can
// see. The history does not show how long the work takes. The end of the process is blamed, unless the
// worker finished later requests or had a full grace period, or a dependency such as its database was down when it
// answered.
func (r *Run) effectLostAt(delivery *traffic, lastFinished map[*process]int64) int64 {
	if answer := r.acksInFaults[delivery]; answer != nil && r.outages.Contain(answer.At) {
		return answer.At
	}
	process := r.processOf(delivery)
	overtaken := lastFinished[process] > delivery.At+slowAckThreshold
	if process.endedBy == "" || overtaken || r.hadGracePeriod(delivery.At, process.end) {
		return delivery.At
	}
	return r.processEndedAt(process, delivery.Instance)
}

// processEndedAt returns the time of the fault that ended a process, or else the time of its exit.
func (r *Run) processEndedAt(ended *process, instance string) int64 {
	if ended.endedBy == history.ByHarness {
		for _, fault := range slices.Backward(history.Faults(r.history)) {
			if slices.Contains(fault.Nodes, instance) && between(ended.start, ended.end).Has(fault.Decided) {
				return fault.Decided // when the fault began
			}
		}
	}
	return ended.end
}
