package conduct

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds readers that receive nothing more after a fault.
//
// Silence is a mistake only if there was something to receive. The check lists the messages that were
// published for a reader after its last delivery, and requires that a grace period passed after the
// first of them. Silence that began around a fault fails the claim, and other silence is a warning.
// stopped.go excuses readers that the application stopped on purpose. A reader that never received a
// message is not checked.

// A readerID identifies a reader across reconnects, and across the ephemeral consumers that a watcher
// creates one after another.
type readerID struct {
	process       *process // nil where instances share the messages
	stream, name  string
	filter, queue string
}

// A reader is a subscription, a queue group, a durable consumer, or a series of ephemeral consumers
// such as a watcher.
type reader struct {
	durable     bool
	filters     []string
	first, last *traffic // its first and last deliveries
	reached     uint64
	latest      *traffic // the first delivery of its latest consumer
	lasted      bool     // one of its consumers delivered for at least a second
	renewals    int      // how often its consumer was replaced before the first fault
	missed      struct { // messages published for it after the last one that it received
		first, last *traffic
		count       int
	}
}

func (rd *reader) String() string {
	switch x, subjects := rd.last, strings.Join(rd.filters, " "); {
	case rd.durable:
		return fmt.Sprintf("The consumer %s of %s", consumerOf(x), x.Instance)
	case strings.HasPrefix(x.Stream, "KV_"):
		return fmt.Sprintf("The watcher of %s on %s", x.Instance, subjects)
	case x.Stream != "":
		return fmt.Sprintf("The ephemeral consumer of %s on %s in %s", x.Instance, subjects, x.Stream)
	default:
		return fmt.Sprintf("The subscription of %s to %s", x.Instance, subjects)
	}
}

// readers returns the readers that received a message. It leaves out subscriptions that were
// unsubscribed, and readers that belong to a process that has ended.
func (r *Run) readers() *groups[readerID, reader] {
	all := &groups[readerID, reader]{}
	for _, x := range r.of(history.AppDeliver) {
		id, filters := r.readerOf(x)
		if len(filters) == 0 {
			continue
		}
		rd := all.at(id)
		if rd.first == nil {
			rd.first, rd.filters, rd.durable = x, filters, id.name != ""
		}
		if rd.latest == nil || rd.latest.Consumer != x.Consumer {
			if rd.latest != nil && len(r.faults) > 0 && x.At < r.faults[0].From {
				rd.renewals++
			}
			rd.latest = x
		}
		rd.last, rd.reached, rd.lasted = x, max(rd.reached, x.Seq), rd.lasted || x.At-rd.latest.At >= second
	}
	for _, x := range r.of(history.AppUnsubscribe) {
		id, _ := r.readerOf(&traffic{At: x.At, Instance: x.Instance, Filter: x.Subject, Queue: x.Queue})
		if rd := all.by[id]; rd != nil && rd.last.At <= x.At && x.At < r.end {
			rd.filters = nil
		}
	}
	all.keys = slices.DeleteFunc(all.keys, func(id readerID) bool {
		return all.by[id].filters == nil || id.process != nil && id.process.endedBy != ""
	})
	writes := r.writes()
	for _, rd := range all.all {
		if rd.durable || rd.isContinuous() {
			rd.findMissed(writes)
		}
	}
	return all
}

// readerOf returns the reader that x belongs to, and its subject filters. filters is nil if the reader
// is unknown.
func (r *Run) readerOf(x *traffic) (id readerID, filters []string) {
	switch state := r.consumers[consumerOf(x)]; {
	case x.Stream == "" && x.Filter == "", x.Stream != "" && state == nil:
		return id, nil
	case x.Queue != "":
		return readerID{filter: x.Filter, queue: x.Queue}, []string{x.Filter}
	case x.Stream == "":
		return readerID{process: r.processOf(x), filter: x.Filter}, []string{x.Filter}
	case state.Durable:
		return readerID{stream: x.Stream, name: x.Consumer}, state.Subjects
	default:
		return readerID{process: r.processOf(x), stream: x.Stream, filter: strings.Join(state.Subjects, " ")}, state.Subjects
	}
}

// isContinuous reports whether a reader waits for new messages, unlike a one-off read such as a listing
// of keys.
func (rd *reader) isContinuous() bool {
	return rd.last.Stream == "" || rd.lasted || rd.renewals >= minPattern
}

// writes returns the publishes of the application, drivers and test clients, sorted by time. It leaves
// out duplicates, publishes hit by a fault, and those too close to the end to be delivered.
func (r *Run) writes() []*traffic {
	all := r.of(history.AppPublish, history.AppDriven) // a new slice, so it may be modified
	for i := range r.history.Ops {
		switch op := &r.history.Ops[i]; {
		case op.Outcome != history.OK:
		case op.Kind == history.Publish:
			all = append(all, &traffic{At: op.Invoke, Subject: op.Key, Stream: op.Target, Seq: op.Seq})
		case op.Kind == history.Send:
			all = append(all, &traffic{At: op.Invoke, Subject: op.Target})
		case op.Kind == history.Put || op.Kind == history.Update:
			all = append(all, &traffic{At: op.Invoke, Subject: "$KV." + op.Target + "." + op.Key,
				Stream: "KV_" + op.Target, Seq: op.Seq})
		}
	}
	slices.SortStableFunc(all, byTime)
	return slices.DeleteFunc(all, func(x *traffic) bool {
		return x.At > r.end-semantics.AppLastMessages || x.Duplicate || x.Fault != ""
	})
}

// findMissed fills in rd.missed. A durable consumer also misses its backlog, which may have been
// published before its last delivery.
func (rd *reader) findMissed(writes []*traffic) {
	for _, x := range slices.Backward(writes) {
		later := x.At > rd.last.At
		if !later && !rd.durable {
			return
		}
		if rd.last.Stream != "" {
			later = x.Stream == rd.last.Stream && (later || x.Seq > rd.reached) && x.Seq > 0
		}
		if later && matchesAny(rd.filters, x.Subject) {
			if rd.missed.first, rd.missed.count = x, rd.missed.count+1; rd.missed.last == nil {
				rd.missed.last = x
			}
		}
	}
}

// Readers finds subscriptions, consumers and watchers that receive nothing after the cluster has
// recovered, although messages were published for them. With mustReceive, a reader that is not at fault
// counts as checked only if it received a message after the last fault.
func (r *Run) Readers(mustReceive bool) (rep Report) {
	silent := rep.proof("stays-silent", "Subscriptions, consumers or watchers that stay silent after a fault",
		fixReadAgain)
	ended := rep.hint("stopped-reading", "Subscriptions, consumers or watchers that fell silent without a fault",
		fixReadAgain)
	stopped := rep.hint("stopped-under-fault", "Consumers or watchers that the application stopped during a fault",
		lookAtStop)
	if r.truncated {
		return rep
	}
	pulled, holding := map[consumer]int64{}, map[consumer]int64{}
	for _, x := range r.of(history.AppRequest) {
		pulled[consumerOf(x)] = x.At
	}
	for _, d := range r.deliveries { // a consumer may be busy with fetched messages, or await a redelivery
		c := consumerOf(d.traffic)
		if holding[c] = max(holding[c], d.lastActive); d.next == nil && !d.settled() && pulled[c] > r.end-defaultAckWait {
			holding[c] = max(holding[c], d.lastActive+r.ackWait(c))
		}
	}
	for _, rd := range r.readers().all {
		first, c := rd.missed.first, consumerOf(rd.last)
		blameless := first == nil || r.excusesSilence(rd, max(holding[c], r.lastPause(c).To))
		if !blameless {
			how, stop := r.endingOf(rd)
			if how == stoppedUnderFault {
				stopped.addAt(placeOf(rd.last).at(stop.At), "%s was stopped at %s. %d more messages were published for it.",
					rd, seconds(stop.At), rd.missed.count)
				rep.Examined++ // otherwise a run with no other reader would omit the claim, and the warning with it
				continue
			}
			blameless = how == stoppedOnPurpose
		}
		if blameless && mustReceive && r.faults.Overlap(between(rd.last.At, r.end)) {
			if rd.durable || rd.isContinuous() {
				rep.Untested = append(rep.Untested, Evidence{placeOf(rd.last),
					fmt.Sprintf("%s after the last fault: no message showed whether it still works.", rd)})
			}
			continue
		}
		rep.Examined++
		if blameless {
			continue
		}
		text := fmt.Sprintf("%s got its last message at %s. %d more were published for it.", rd, seconds(rd.last.At),
			rd.missed.count)
		if c.stream != "" && pulled[c] > 0 {
			text += " Its last pull was at " + seconds(pulled[c]) + "."
		}
		if at := max(rd.last.At, first.At); r.unstable.Overlap(between(rd.last.At, at)) {
			silent.addAt(placeOf(rd.last).at(r.silencedAt(rd.last, at)), "%s", text)
		} else {
			ended.addAt(placeOf(rd.last).at(at), "%s", text)
		}
	}
	rep.Summary = fmt.Sprintf("No fault silenced any of %d subscriptions, consumers and watchers.", rep.Examined)
	return rep
}

// silencedAt returns when a reader lost its connection between its last delivery and the time missed.
// It returns missed if the reader kept its connection.
func (r *Run) silencedAt(last *traffic, missed int64) int64 {
	for _, x := range r.of(history.AppDisconnect) {
		if x.Instance == last.Instance && x.Conn == last.Conn && between(last.At, missed).Has(x.At) {
			return x.At
		}
	}
	return missed
}

// excusesSilence reports whether a reader is not to blame for the messages that it missed. It was
// paused, or busy with earlier messages, until busyUntil.
func (r *Run) excusesSilence(rd *reader, busyUntil int64) bool {
	if r.processOf(rd.last).endedBy == history.ByApplication && len(r.processes[rd.last.Instance]) == 1 {
		return true // its program exited by itself and was not restarted
	}
	if !r.hadTime(max(rd.missed.first.At, rd.last.At, busyUntil), r.end) {
		return true
	}
	return rd.last.Stream == "" && r.unstable.Have(rd.missed.last.At) // core NATS may drop messages around a fault
}
