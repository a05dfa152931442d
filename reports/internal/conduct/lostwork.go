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

// longestLag returns the longest time from the ack of a cause to the publish of its effect. It is 0 for an
// application that always publishes first.
func (e *effects) longestLag() (lag int64) {
	for _, c := range e.chains.all {
		if len(c.effects.keys) == 0 || c.firstEffect == nil {
			continue
		}
		if acked := e.finished(c); acked != nil {
			lag = max(lag, c.firstEffect.At-acked.answer.At)
		}
	}
	return lag
}

// forgotten describes an acknowledged cause without an effect. lag is the result of [effects.longestLag].
func (e *effects) forgotten(c *chain, acked *delivery, name string, lag int64) Evidence {
	ackedAt, process := acked.answer.At, e.processOf(acked.traffic)
	place := placeOf(acked.traffic).at(ackedAt)
	text := fmt.Sprintf("%s got %s as %s, and acknowledged it at %s. Nothing on %s followed.", acked.Instance, name,
		acked, seconds(ackedAt), e.rule.LeadsTo)
	// The lag is only a sample, so it is doubled. Faults may have held the work up for as long as they lasted.
	inProgress := lag > 0 && e.faults.Outside(ackedAt, process.end) <= 2*lag+slowAck
	switch {
	case c.firstEffect != nil:
		place.At, place.Instance = c.firstEffect.At, c.firstEffect.Instance
		text += " " + describePublish(c.firstEffect)
	case process.endedBy != "" && inProgress:
		place.At = e.endOf(process, acked.Instance)
		text += fmt.Sprintf(" %s ended at %s.", acked.Instance, seconds(process.end))
	}
	return Evidence{place, text}
}

// lastFinished returns, for each process, the latest delivery of a request that a verify command found.
func (r *Run) lastFinished(printed map[string]uint64, carriers map[string][]*traffic) map[*process]int64 {
	last := map[*process]int64{}
	for value, xs := range carriers {
		if x := xs[len(xs)-1]; printed[value] > 0 && x.Kind == history.AppDeliver {
			last[r.processOf(x)] = max(last[r.processOf(x)], x.At)
		}
	}
	return last
}

// lostAt returns when the effect of a delivery was lost, for effects that only a verify command can
// see. The history does not show how long the work takes. The end of the process is blamed, unless the
// worker finished later requests or had a full grace period.
func (r *Run) lostAt(delivery *traffic, lastFinished map[*process]int64) int64 {
	process := r.processOf(delivery)
	overtaken := lastFinished[process] > delivery.At+slowAck
	if process.endedBy == "" || overtaken || r.hadTime(delivery.At, process.end) {
		return delivery.At
	}
	return r.endOf(process, delivery.Instance)
}

// endOf returns the time of the fault that ended a process, or else the time of its exit.
func (r *Run) endOf(l *process, instance string) int64 {
	if l.endedBy == history.ByHarness {
		for _, f := range slices.Backward(history.Faults(r.history)) {
			if slices.Contains(f.Nodes, instance) && between(l.start, l.end).Has(f.Decided) {
				return f.Decided
			}
		}
	}
	return l.end
}
