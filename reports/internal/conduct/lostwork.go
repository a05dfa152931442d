package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file finds when a worker lost the work for a message that it had received.
//
// Reports name the fault at the time of the evidence. A worker that acknowledges early may hold its work in memory
// for seconds, so the fault that loses the work comes after the ack. The end of the worker is blamed only if the
// work can still have been in progress. Otherwise a message that a bug dropped would be blamed on an unrelated kill.

// longestLag returns the longest time from the ack of a cause to the publish of its effect. It is 0 for an
// application that always publishes first.
func (e *effects) longestLag() (lag int64) {
	for _, c := range e.chains.all {
		if len(c.effects.keys) == 0 || c.begun == nil {
			continue
		}
		if acked := e.finished(c); acked != nil {
			lag = max(lag, c.begun.At-acked.answer.At)
		}
	}
	return lag
}

// forgotten describes an acknowledged cause without an effect. lag is the result of [effects.longestLag].
func (e *effects) forgotten(c *chain, acked *work, name string, lag int64) Evidence {
	ackedAt, life := acked.answer.At, e.lifeOf(acked.traffic)
	place := placeOf(acked.traffic).at(ackedAt)
	text := fmt.Sprintf("%s got %s as %s, and acknowledged it at %s. Nothing on %s followed.", acked.Instance, name,
		acked, seconds(ackedAt), e.rule.LeadsTo)
	// The lag is only a sample, so it is doubled. Faults may have held the work up for as long as they lasted.
	inProgress := lag > 0 && e.faults.Outside(ackedAt, life.end) <= 2*lag+slowAck
	switch {
	case c.begun != nil:
		place.At, place.Instance = c.begun.At, c.begun.Instance
		text += " " + published(c.begun)
	case life.endedBy != "" && inProgress:
		place.At = e.endOf(life, acked.Instance)
		text += fmt.Sprintf(" %s ended at %s.", acked.Instance, seconds(life.end))
	}
	return Evidence{place, text}
}

// lastFinished returns, for each life, the arrival of the last request that a command of 'verify' found.
func (r *Run) lastFinished(printed map[string]uint64, carriers map[string][]*traffic) map[*life]int64 {
	last := map[*life]int64{}
	for value, xs := range carriers {
		if x := xs[len(xs)-1]; printed[value] > 0 && x.Kind == history.AppDeliver {
			last[r.lifeOf(x)] = max(last[r.lifeOf(x)], x.At)
		}
	}
	return last
}

// lostAt returns when the effect of a delivery was lost, where only 'verify' sees effects. The record does not show
// how long the work takes, so it counts as in progress unless the worker finished requests that arrived later.
func (r *Run) lostAt(delivery *traffic, lastFinished map[*life]int64) int64 {
	life := r.lifeOf(delivery)
	overtaken := lastFinished[life] > delivery.At+slowAck
	if life.endedBy == "" || overtaken || r.hadTime(delivery.At, life.end) {
		return delivery.At
	}
	return r.endOf(life, delivery.Instance)
}

// endOf returns the time of the fault that ended a life, or else the time of its end.
func (r *Run) endOf(l *life, instance string) int64 {
	if l.endedBy == history.ByHarness {
		for _, f := range slices.Backward(history.Faults(r.history)) {
			if slices.Contains(f.Nodes, instance) && between(l.start, l.end).Has(f.Decided) {
				return f.Decided
			}
		}
	}
	return l.end
}
