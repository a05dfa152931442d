package conduct

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file finds readers that receive nothing more after a fault.
//
// Silence is a mistake only if there was something to receive. The check lists the messages that were
// published for a reader after its last delivery, and requires that a grace period passed after the
// first of them. Silence that began around a fault fails the claim, and other silence is a warning.
// stopped.go excuses readers that the application stopped on purpose. A reader that never received a
// message is not checked.
//
// The input is the traffic that a proxy between the application and NATS has recorded. An instance is one replica of
// the application, and a process is one execution of an instance. r.unstablePeriods are the faults, each extended by a
// time for its aftermath.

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
	durable               bool
	filters               []string
	firstDelivery         *traffic
	lastDelivery          *traffic
	highestSeq            uint64   // the highest stream sequence that it received
	firstOfLatestConsumer *traffic // the first delivery of its latest consumer
	longLived             bool     // one of its consumers delivered for at least a second
	renewals              int      // how often its consumer was replaced before the first fault
	missed                struct { // messages published for it after the last one that it received
		first, last *traffic
		count       int
	}
}

func (rd *reader) String() string {
	switch x, subjects := rd.lastDelivery, strings.Join(rd.filters, " "); {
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
func (r *Run) readers() *orderedMap[readerID, reader] {
	readers := &orderedMap[readerID, reader]{}
	for _, x := range r.records(history.AppDeliver) {
		id, filters := r.readerOf(x)
		if len(filters) == 0 {
			continue
		}
		rd := readers.getOrCreate(id)
		if rd.firstDelivery == nil {
			rd.firstDelivery = x
			rd.filters = filters
			rd.durable = id.name != ""
		}
		if rd.firstOfLatestConsumer == nil || rd.firstOfLatestConsumer.Consumer != x.Consumer {
			if rd.firstOfLatestConsumer != nil && len(r.faults) > 0 && x.At < r.faults[0].From {
				rd.renewals++
			}
			rd.firstOfLatestConsumer = x
		}
		rd.lastDelivery = x
		rd.highestSeq = max(rd.highestSeq, x.Seq)
		rd.longLived = rd.longLived || x.At-rd.firstOfLatestConsumer.At >= second
	}
	for _, x := range r.records(history.AppUnsubscribe) {
		id, _ := r.readerOf(&traffic{At: x.At, Instance: x.Instance, Filter: x.Subject, Queue: x.Queue})
		if rd := readers.byKey[id]; rd != nil && rd.lastDelivery.At <= x.At && x.At < r.end {
			rd.filters = nil // marks the reader for removal below
		}
	}
	readers.keys = slices.DeleteFunc(readers.keys, func(id readerID) bool {
		processEnded := id.process != nil && id.process.endedBy != ""
		return readers.byKey[id].filters == nil || processEnded
	})
	writes := r.writes()
	for _, rd := range readers.all {
		if rd.durable || rd.isContinuous() {
			rd.findMissed(writes)
		}
	}
	return readers
}

// readerOf returns the reader that x belongs to, and its subject filters. filters is nil if the reader
// is unknown.
//
// The members of a queue group and the users of a durable consumer share their messages, so each forms one reader
// across processes. An ephemeral consumer is identified by its filters, because its name changes when it is
// replaced.
func (r *Run) readerOf(x *traffic) (id readerID, filters []string) {
	switch state := r.consumers[consumerOf(x)]; {
	case x.Stream == "" && x.Filter == "", x.Stream != "" && state == nil:
		return id, nil // a core subscription without a subject, or a consumer whose configuration is unknown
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
	isCoreSubscription := rd.lastDelivery.Stream == ""
	return isCoreSubscription || rd.longLived || rd.renewals >= minOccurrences
}

// writes returns the publishes of the application, of the drivers that give it work, and of test clients, sorted by
// time. It leaves out duplicates, publishes hit by a fault, and those too close to the end to be delivered.
func (r *Run) writes() []*traffic {
	writes := r.records(history.AppPublish, history.AppDriven) // a new slice, so it may be modified
	for i := range r.history.Ops {
		switch op := &r.history.Ops[i]; {
		case op.Outcome != history.OK:
		case op.Kind == history.Publish: // Key is the subject, and Target the stream
			writes = append(writes, &traffic{At: op.Invoke, Subject: op.Key, Stream: op.Target, Seq: op.Seq})
		case op.Kind == history.Send: // a core NATS publish; Target is the subject
			writes = append(writes, &traffic{At: op.Invoke, Subject: op.Target})
		case op.Kind == history.Put || op.Kind == history.Update: // Target is the bucket
			writes = append(writes, &traffic{At: op.Invoke, Subject: "$KV." + op.Target + "." + op.Key,
				Stream: "KV_" + op.Target, Seq: op.Seq})
		}
	}
	slices.SortStableFunc(writes, byTime)
	return slices.DeleteFunc(writes, func(x *traffic) bool {
		return x.At > r.end-semantics.AppLastMessages || x.Duplicate || x.Fault != ""
	})
}

// findMissed fills in rd.missed. A durable consumer also misses its backlog, which may have been
// published before its last delivery.
func (rd *reader) findMissed(writes []*traffic) {
	for _, write := range slices.Backward(writes) {
		due := write.At > rd.lastDelivery.At
		if !due && !rd.durable {
			return
		}
		if rd.lastDelivery.Stream != "" {
			// A consumer must get only what its stream has stored, which a sequence proves.
			due = write.Stream == rd.lastDelivery.Stream && (due || write.Seq > rd.highestSeq) && write.Seq > 0
		}
		if due && matchesAny(rd.filters, write.Subject) {
			rd.missed.first = write
			rd.missed.count++
			if rd.missed.last == nil {
				rd.missed.last = write
			}
		}
	}
}

// Readers finds subscriptions, consumers and watchers that receive nothing after the cluster has
// recovered, although messages were published for them.
//
// With mustReceive, a reader that missed nothing, or whose silence is excused, counts as checked only if it received a
// message after the last fault. Otherwise it is listed as untested, unless it was a one-off read.
func (r *Run) Readers(mustReceive bool) (rep Report) {
	silent := rep.newFailure("stays-silent",
		"{subscription, consumer or watcher|subscriptions, consumers or watchers} stopped receiving messages after a fault",
		fixReadAgain)
	ended := rep.newWarning("stopped-reading",
		"{subscription, consumer or watcher|subscriptions, consumers or watchers} stopped receiving messages without a fault",
		fixReadAgain)
	stopped := rep.newWarning("stopped-under-fault",
		"{consumer or watcher|consumers or watchers} {was|were} stopped by the application during a fault", lookAtStop)
	if r.truncated { // the recording stopped early, so every reader would look silent
		return rep
	}
	lastPullAt, busyUntil := r.consumerActivity()
	for _, rd := range r.readers().all {
		firstMissed := rd.missed.first
		c := consumerOf(rd.lastDelivery)
		blameless := firstMissed == nil || r.excusesSilence(rd, max(busyUntil[c], r.lastPause(c).To))
		if !blameless {
			how, stop := r.endingOf(rd)
			if how == stoppedUnderFault {
				stopped.addAt(placeOf(rd.lastDelivery).withTime(stop.At), "%s was stopped at %s. It did not receive %s.", rd,
					seconds(stop.At), text.Count(rd.missed.count, "later {message|messages}"))
				rep.Examined++ // otherwise a run with no other reader would omit the claim, and the warning with it
				continue
			}
			blameless = how == stoppedOnPurpose
		}
		if blameless && mustReceive && r.faults.Overlap(between(rd.lastDelivery.At, r.end)) {
			if rd.durable || rd.isContinuous() {
				rep.Untested = append(rep.Untested,
					Evidence{Place: placeOf(rd.lastDelivery),
						Text: fmt.Sprintf("%s after the last fault: no message showed whether it still works.", rd)})
			}
			continue
		}
		rep.Examined++
		if blameless {
			continue
		}
		text := fmt.Sprintf("%s got its last message at %s. It did not receive %s.", rd, seconds(rd.lastDelivery.At),
			text.Count(rd.missed.count, "later {message|messages}"))
		if c.stream != "" && lastPullAt[c] > 0 {
			text += " Its last pull was at " + seconds(lastPullAt[c]) + "."
		}
		if at := max(rd.lastDelivery.At, firstMissed.At); r.unstablePeriods.Overlap(between(rd.lastDelivery.At, at)) {
			silent.addAt(placeOf(rd.lastDelivery).withTime(r.silencedAt(rd.lastDelivery, at)), "%s", text)
		} else {
			ended.addAt(placeOf(rd.lastDelivery).withTime(at), "%s", text)
		}
	}
	rep.Summary = fmt.Sprintf("%s checked. No fault was found to stop their deliveries.",
		text.Count(rep.Examined, "{subscription, consumer or watcher was|subscriptions, consumers or watchers were}"))
	return rep
}

// consumerActivity returns when each consumer last pulled, and until when it was busy with the messages that it had
// fetched, or awaited a redelivery.
func (r *Run) consumerActivity() (lastPullAt, busyUntil map[consumer]int64) {
	lastPullAt = map[consumer]int64{}
	busyUntil = map[consumer]int64{}
	for _, x := range r.records(history.AppRequest) {
		lastPullAt[consumerOf(x)] = x.At
	}
	for _, d := range r.deliveries {
		c := consumerOf(d.traffic)
		busyUntil[c] = max(busyUntil[c], d.lastActiveAt)
		awaitsRedelivery := d.redelivery == nil && !d.settled()
		stillPulls := lastPullAt[c] > r.end-defaultAckWait
		if awaitsRedelivery && stillPulls {
			busyUntil[c] = max(busyUntil[c], d.lastActiveAt+r.ackWait(c))
		}
	}
	return lastPullAt, busyUntil
}

// silencedAt returns when a reader lost its connection between its last delivery and the time missed.
// It returns missed if the reader kept its connection.
func (r *Run) silencedAt(last *traffic, missed int64) int64 {
	for _, x := range r.records(history.AppDisconnect) {
		if x.Instance == last.Instance && x.Conn == last.Conn && between(last.At, missed).Has(x.At) {
			return x.At
		}
	}
	return missed
}

// excusesSilence reports whether a reader is not to blame for the messages that it missed. It was
// paused, or busy with earlier messages, until busyUntil.
func (r *Run) excusesSilence(rd *reader, busyUntil int64) bool {
	if r.processOf(rd.lastDelivery).endedBy == history.ByApplication && len(r.processes[rd.lastDelivery.Instance]) == 1 {
		return true // its program exited by itself and was not restarted
	}
	// The application gets a fault-free grace period to recover.
	if !r.hadGracePeriod(max(rd.missed.first.At, rd.lastDelivery.At, busyUntil), r.end) {
		return true
	}
	// Core NATS may drop messages around a fault.
	return rd.lastDelivery.Stream == "" && r.unstablePeriods.Contain(rd.missed.last.At)
}
