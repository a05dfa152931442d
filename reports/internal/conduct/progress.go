package conduct

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Works finds an application that had nothing to do under the faults, or that stopped getting it done.
func (r *Run) Works(instances []string) (rep Report) {
	own := func(x *traffic) bool { return slices.Contains(instances, x.Instance) }
	var since int64
	if len(r.faults) > 0 && !r.full {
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
	if !r.full {
		r.unfinished(&rep, own)
		r.hanging(&rep, own)
	}
	r.handledTwice(&rep, own)
	return rep
}

// unfinished finds consumers that got messages until the end, and finished none from some time on.
func (r *Run) unfinished(rep *Report, own func(*traffic) bool) {
	f := rep.proof("finishes-nothing", "Consumers that finish no message", lookAtHandler)
	for c, works := range byConsumer(r.work).all {
		if r.ackWait(c) == 0 {
			continue
		}
		var acked int64
		for _, w := range *works {
			if w.said(history.SaidAck) {
				acked = max(acked, w.answer.At)
			}
		}
		refused := slices.DeleteFunc(slices.Clone(*works), func(w *work) bool {
			stillOpen := w.answer == nil && w.next == nil
			leftOver := acked > 0 && w.prev != nil // a redelivery, to a consumer that has finished others
			return w.At <= acked || stillOpen || !own(w.traffic) || leftOver
		})
		if len(refused) >= several && r.hadTime(refused[0].At, r.end) {
			f.addAt(placeOf(refused[0].traffic), "The consumer %s of %s acknowledged nothing from %s on. It refused %d "+
				"deliveries, or let them expire.", c, refused[0].Instance, seconds(refused[0].At), len(refused))
		}
	}
}

// hanging finds subjects whose steady publishes end for good with one that got no answer.
func (r *Run) hanging(rep *Report, own func(*traffic) bool) {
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
		if unanswered && len(*all) >= several && last.At-first.At >= second && r.lifeOf(last).endedBy == "" &&
			r.hadTime(last.At+several*usualPause, r.end) {
			f.addAt(placeOf(last), "%s It had published %d times on %s, and never did again.",
				published(last), len(*all), family)
		}
	}
}

// handledTwice names messages that were acknowledged twice, where nothing shows what their work did.
func (r *Run) handledTwice(rep *Report, own func(*traffic) bool) {
	replayed := rep.hint("consumer-deleted", "Acknowledged messages that came again, because their consumer was deleted",
		fixBind)
	unseen := rep.hint("handled-twice", "Messages handled twice, whose effects were not seen", fixAddVerify)
	deleted := r.consumerDeletions()
	for c, works := range byConsumer(r.work).all {
		gone := deleted[c]
		seen := len(r.of(history.AppEffect)) > 0 || nearlyAll(causing(*works, r.of(history.AppPublish)), len(*works))
		for _, w := range *works {
			switch {
			case w.prev == nil || !w.prev.said(history.SaidAck) || !own(w.traffic):
			case w.Count == 1 && gone.Overlap(between(w.prev.At, w.At)):
				replayed.addAt(placeOf(w.traffic), "%s had acknowledged %s at %s. %s was deleted, and delivered it again at %s.",
					w.prev.Instance, w, seconds(w.prev.answer.At), c, seconds(w.At))
			case w.said(history.SaidAck) && !seen && len(w.Keys) == 0:
				r.addAbout(unseen, placeOf(w.traffic), deliveries(w.prev), "%s acknowledged %s as %s at %s, and again at %s.",
					w.Instance, named(w.traffic), w, seconds(w.prev.answer.At), seconds(w.answer.At))
			}
		}
	}
}
