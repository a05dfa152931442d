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
// tap saw the consumer report an error right before it. Whether a rule needs the reader is checked in abandoned.go.

// ending says how a reader came to get no more messages.
type ending int

const (
	fellSilent        ending = iota // it was not stopped, or the stop does not excuse its silence
	stoppedUnderFault               // the fault may or may not have been the reason
	stoppedOnPurpose
)

// endingOf classifies a reader that has missed messages. stop is the record that ended the reader, or nil.
func (r *Run) endingOf(rd *reader) (how ending, stop *traffic) {
	stop, atError := r.stopOf(rd)
	if stop == nil {
		return fellSilent, nil
	}
	ownConsumer := !rd.durable && stop.Kind != history.AppDisconnect
	if ownConsumer && r.tookOver(rd, stop) {
		return stoppedOnPurpose, stop
	}
	// A working reader also misses messages during a fault, and until its client has recovered.
	unstable := r.faultTimesFor(stop.Instance, semantics.AppAftermath)
	if atError || unstable.Outside(max(rd.last.At, rd.missed.first.At), stop.At) > semantics.AppLastMessages {
		return fellSilent, stop
	}
	if ownConsumer { // unrelated errors rarely end a watcher, so a delivery since the fault excuses it
		unstable = r.faultTimesFor(stop.Instance, 0)
	}
	if unstable.Overlap(between(min(rd.last.At, stop.At), stop.At)) {
		return stoppedUnderFault, stop
	}
	return stoppedOnPurpose, stop
}

// stopOf returns the record with which the application stopped a reader, or nil. atError is true if the
// stop followed an error from the consumer. A later pull or a replacement consumer cancels a stop.
func (r *Run) stopOf(rd *reader) (stop *traffic, atError bool) {
	id, _ := r.readerOf(rd.last)
	current, process := consumerOf(rd.last), r.processOf(rd.last)
	closing := r.closingOf(rd.last)
	ordered := r.isOrderedPullConsumer(rd)
	replace := func(name string) {
		current.name, atError = name, false
		if !ordered {
			stop = nil
		}
	}
	for _, x := range r.of(history.AppConsumer, history.AppRequest, history.AppUnsubscribe, history.AppDisconnect) {
		// A delivery may still be in flight at the stop, and a fault may delay it.
		if x.At >= r.end || r.faults.Outside(x.At, rd.last.At) > slowAck {
			continue
		}
		sameProcess, ofCurrent := r.processOf(x) == process, x.Consumer != "" && consumerOf(x) == current
		unsubscribes := x.Kind == history.AppUnsubscribe && ofCurrent
		name, recreates := rd.recreatedBy(x)
		switch {
		case x.Kind == history.AppRequest && ofCurrent: // a pull
			stop = nil
		case !sameProcess || process.endedBy != "":
		case recreates && x.At > rd.last.At:
			replace(name)
		case x.Kind == history.AppConsumer && !ofCurrent:
			if other, _ := r.readerOf(x); other == id && x.At > rd.last.At {
				replace(x.Consumer)
			}
		case stop != nil:
		case x == closing, unsubscribes, deletes(x, current):
			stop, atError = x, x.Outcome == history.Failed
		}
	}
	return stop, atError
}

// closingOf returns the record by which a program closed the connection of a delivery, or nil. It follows the client
// across reconnects. A client library closes a connection that a fault has made stale, so during a fault a close
// counts only if no new connection follows.
func (r *Run) closingOf(delivery *traffic) (closing *traffic) {
	conn, process, reconnecting := delivery.Conn, r.processOf(delivery), false
	for _, x := range r.of(history.AppConnect, history.AppDisconnect) {
		switch {
		case r.processOf(x) != process:
		case x.Kind == history.AppConnect:
			if reconnecting {
				conn, closing, reconnecting = x.Conn, nil, false
			}
		case x.Conn != conn:
		case x.By == history.ByApplication:
			closing = x
			reconnecting = r.faultTimesFor(x.Instance, 0).Have(x.At)
		default:
			reconnecting = true
		}
	}
	return closing
}

// isOrderedPullConsumer reports whether a reader has the settings of an ordered consumer, and pulls. At an error its
// library unsubscribes, and by default tries to create a new consumer until the program stops it. So if no pull
// follows those attempts, the program has stopped it.
func (r *Run) isOrderedPullConsumer(rd *reader) bool {
	c := consumerOf(rd.last)
	pulls := func(x *traffic) bool { return consumerOf(x) == c }
	return c.stream != "" && !rd.durable && r.ackWait(c) == 0 && slices.ContainsFunc(r.of(history.AppRequest), pulls)
}

// recreatedBy reports whether x asks for a consumer that takes the reader's place, and returns that consumer's name.
// The subject of the request ends with CONSUMER.CREATE.stream.name, followed by the filter if there is exactly one.
func (rd *reader) recreatedBy(x *traffic) (name string, ok bool) {
	_, rest, creates := strings.Cut(x.Subject, ".CONSUMER.CREATE."+rd.last.Stream+".")
	if !creates || x.Kind != history.AppRequest {
		return "", false
	}
	name, filter, filtered := strings.Cut(rest, ".")
	switch {
	case rd.durable:
		return name, name == rd.last.Consumer
	case filtered:
		return name, slices.Equal(rd.filters, []string{filter})
	}
	return name, len(rd.filters) > 1 || rd.filters[0] == ">"
}

func deletes(x *traffic, c consumer) bool {
	return x.Kind == history.AppRequest && strings.HasSuffix(x.Subject, ".CONSUMER.DELETE."+c.stream+"."+c.name)
}

// lastPause returns the time span of the last pause that the application requested for a consumer. It is zero if
// there was none. A request to resume is a pause of length zero.
func (r *Run) lastPause(c consumer) span {
	suffix := ".CONSUMER.PAUSE." + c.stream + "." + c.name
	for _, x := range slices.Backward(r.of(history.AppRequest)) {
		if strings.HasSuffix(x.Subject, suffix) {
			return span{From: x.At, To: x.At + x.TTL}
		}
	}
	return span{}
}

// tookOver reports whether a program went from reading some subjects to writing them, as a standby does with a lease.
func (r *Run) tookOver(rd *reader, stop *traffic) bool {
	wrote := func(during span) bool {
		return slices.ContainsFunc(r.of(history.AppPublish), func(x *traffic) bool {
			return x.Instance == stop.Instance && during.Has(x.At) && x.Seq > 0 && matchesAny(rd.filters, x.Subject)
		})
	}
	handover := between(stop.At-second, stop.At+semantics.AppAftermath) // it may write before it stops reading
	return wrote(handover) && !wrote(between(rd.latest.At, handover.From))
}
