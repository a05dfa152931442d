package conduct

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides whether an application stopped a reader that gets no more messages.
//
// A program that is done with a consumer unsubscribes, deletes the consumer or closes the connection. A program that
// gives up at an error cleans up with the same calls. A stop during a fault therefore proves no mistake, unless the
// consumer reported an error right before it, or the reader had already been missing messages outside faults.
// abandoned.go checks whether one of the user's 'follows' rules still needs the reader.
//
// The evidence is the traffic recorded by the tap, a proxy between the application and NATS. A reader is a
// subscription, a consumer or a watcher.

// ending says how a reader came to get no more messages.
type ending int

const (
	fellSilent        ending = iota // it was not stopped, or the stop does not excuse its silence
	stoppedUnderFault               // the fault may or may not have been the reason
	stoppedOnPurpose
)

// endingOf classifies a reader that has missed messages. stop is the record that ended the reader, or nil.
//
// A stop does not excuse a reader that had already been missing messages for a while outside faults, because that
// reader was broken before it was stopped.
func (r *Run) endingOf(rd *reader) (how ending, stop *traffic) {
	stop, atError := r.stopOf(rd)
	if stop == nil {
		return fellSilent, nil
	}
	// The program ended an ephemeral consumer or a subscription by itself, not by closing the whole connection.
	endedOnlyReader := !rd.durable && stop.Kind != history.AppDisconnect
	if endedOnlyReader && r.becameWriter(rd, stop) {
		return stoppedOnPurpose, stop
	}
	// A working reader also misses messages during a fault, and until its client has recovered.
	unstable := r.faultTimesFor(stop.Instance, semantics.AppAftermath)
	lastDeliveryAt := rd.lastDelivery.At
	missingSince := max(lastDeliveryAt, rd.missed.first.At)
	silentOutsideFaults := unstable.UncoveredTime(missingSince, stop.At)
	if atError || silentOutsideFaults > semantics.AppLastMessages {
		return fellSilent, stop
	}
	// A program rarely ends just one watcher or subscription because of an unrelated error. So if that reader got a
	// message after the fault ended, the stop counts as deliberate even during the recovery period.
	if endedOnlyReader {
		unstable = r.faultTimesFor(stop.Instance, 0)
	}
	if unstable.Overlap(between(min(lastDeliveryAt, stop.At), stop.At)) {
		return stoppedUnderFault, stop
	}
	return stoppedOnPurpose, stop
}

// stopOf returns the record with which the application stopped a reader, or nil. atError is true if the
// stop followed an error from the consumer. A later pull or a replacement consumer cancels a stop.
//
// It replays the records from about the last delivery on, and follows the reader from one consumer to its
// replacement. The first stop that is not canceled counts.
func (r *Run) stopOf(rd *reader) (stop *traffic, atError bool) {
	id, _ := r.readerOf(rd.lastDelivery)
	current := consumerOf(rd.lastDelivery)
	process := r.processOf(rd.lastDelivery)
	closing := r.closingOf(rd.lastDelivery)
	ordered := r.isOrderedPullConsumer(rd)
	replace := func(name string) {
		current.name = name
		atError = false
		if !ordered { // an ordered consumer's library creates replacements by itself, so only a pull cancels its stop
			stop = nil
		}
	}
	for _, x := range r.records(history.AppConsumer, history.AppRequest, history.AppUnsubscribe, history.AppDisconnect) {
		// Skip records from after the run, and from well before the last delivery. A stop may precede that
		// delivery by slowAckThreshold plus the time in faults, because the message may still have been in flight.
		if x.At >= r.end || r.faults.UncoveredTime(x.At, rd.lastDelivery.At) > slowAckThreshold {
			continue
		}
		sameProcess := r.processOf(x) == process
		ofCurrent := x.Consumer != "" && consumerOf(x) == current
		unsubscribes := x.Kind == history.AppUnsubscribe && ofCurrent
		name, recreates := rd.recreatedBy(x)
		switch {
		case x.Kind == history.AppRequest && ofCurrent: // a pull
			stop = nil
		case !sameProcess || process.endedBy != "": // only the reader's process can stop it, and only if it never exited
		case recreates && x.At > rd.lastDelivery.At:
			replace(name)
		case x.Kind == history.AppConsumer && !ofCurrent: // the server has described another consumer
			if other, _ := r.readerOf(x); other == id && x.At > rd.lastDelivery.At {
				replace(x.Consumer)
			}
		case stop != nil: // keep the first stop
		case x == closing, unsubscribes, deletesConsumer(x, current):
			stop = x
			atError = x.Outcome == history.Failed
		}
	}
	return stop, atError
}

// closingOf returns the record by which a program closed the connection of a delivery, or nil. It follows the client
// across reconnects. A client library closes a connection that a fault has made stale, so during a fault a close
// counts only if no new connection follows.
func (r *Run) closingOf(delivery *traffic) (closing *traffic) {
	conn := delivery.Conn
	process := r.processOf(delivery)
	reconnecting := false
	for _, x := range r.records(history.AppConnect, history.AppDisconnect) {
		switch {
		case r.processOf(x) != process:
		case x.Kind == history.AppConnect:
			if reconnecting {
				conn = x.Conn
				closing = nil
				reconnecting = false
			}
		case x.Conn != conn: // another connection of the process ended
		case x.By == history.ByApplication:
			closing = x
			reconnecting = r.faultTimesFor(x.Instance, 0).Contain(x.At)
		default: // the application did not close it, so the client will reconnect
			reconnecting = true
		}
	}
	return closing
}

// isOrderedPullConsumer reports whether a reader has the settings of an ordered consumer, and pulls. At an error its
// library unsubscribes, and by default tries to create a new consumer until the program stops it. So if no pull
// follows those attempts, the program has stopped it.
func (r *Run) isOrderedPullConsumer(rd *reader) bool {
	c := consumerOf(rd.lastDelivery)
	pulls := func(x *traffic) bool { return consumerOf(x) == c }
	// A core NATS subscription has no stream, and the ack wait is 0 for a consumer without acks.
	return c.stream != "" && !rd.durable && r.ackWait(c) == 0 && slices.ContainsFunc(r.records(history.AppRequest), pulls)
}

// recreatedBy reports whether x asks for a consumer that takes the reader's place, and returns that consumer's name.
// The subject of the request ends with CONSUMER.CREATE.stream.name, followed by the filter if there is exactly one.
func (rd *reader) recreatedBy(x *traffic) (name string, ok bool) {
	_, rest, creates := strings.Cut(x.Subject, ".CONSUMER.CREATE."+rd.lastDelivery.Stream+".")
	if !creates || x.Kind != history.AppRequest {
		return "", false
	}
	name, filter, filtered := strings.Cut(rest, ".")
	switch {
	case rd.durable:
		return name, name == rd.lastDelivery.Consumer
	case filtered:
		return name, slices.Equal(rd.filters, []string{filter})
	}
	// Without a filter in the subject, the new consumer has several filters or none.
	return name, len(rd.filters) > 1 || rd.filters[0] == ">"
}

func deletesConsumer(x *traffic, c consumer) bool {
	return x.Kind == history.AppRequest && strings.HasSuffix(x.Subject, ".CONSUMER.DELETE."+c.stream+"."+c.name)
}

// lastPause returns the time span of the last pause that the application requested for a consumer. It is zero if
// there was none. A request to resume is a pause of length zero.
func (r *Run) lastPause(c consumer) span {
	suffix := ".CONSUMER.PAUSE." + c.stream + "." + c.name
	for _, x := range slices.Backward(r.records(history.AppRequest)) {
		if strings.HasSuffix(x.Subject, suffix) {
			return span{From: x.At, To: x.At + x.TTL} // TTL is the length of the pause
		}
	}
	return span{}
}

// becameWriter reports whether a program went from reading some subjects to writing them, as a standby does with a
// lease.
func (r *Run) becameWriter(rd *reader, stop *traffic) bool {
	wrote := func(during span) bool {
		return slices.ContainsFunc(r.records(history.AppPublish), func(x *traffic) bool {
			stored := x.Seq > 0
			return x.Instance == stop.Instance && during.Has(x.At) && stored && matchesAny(rd.filters, x.Subject)
		})
	}
	handover := between(stop.At-second, stop.At+semantics.AppAftermath) // it may write before it stops reading
	readingSince := rd.firstOfLatestConsumer.At
	return wrote(handover) && !wrote(between(readingSince, handover.From))
}
