package conduct

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// stoppedOnPurpose reports whether a program ended a reader before the messages that it missed. One that gives
// up at an error cleans up with the same calls, so no fault must have come in between.
func (r *Run) stoppedOnPurpose(rd *reader) bool {
	stop := r.stopOf(rd)
	if stop == nil {
		return false
	}
	quiet := between(min(rd.last.At, stop.At), stop.At)
	wasSilent := stop.At-max(rd.last.At, rd.missed.first.At) > semantics.AppLastMessages
	worked := func(after int64) bool { return !wasSilent && !r.touching(stop.Instance, after).Overlap(quiet) }
	if rd.durable || stop.Kind == history.AppDisconnect { // an error of any other call may have led to that
		return worked(semantics.AppAftermath)
	}
	return worked(0) || r.tookOver(rd, stop)
}

// stopOf returns the record by which a program ended a reader, or nil. An attempt to read on undoes a stop.
func (r *Run) stopOf(rd *reader) (stop *traffic) {
	id, _ := r.readerOf(rd.last)
	current, life := consumerOf(rd.last), r.lifeOf(rd.last)
	for _, x := range r.of(history.AppConsumer, history.AppRequest, history.AppUnsubscribe, history.AppDisconnect) {
		if x.At < rd.last.At-slowAck || x.At >= r.end { // a delivery may cross the stop
			continue
		}
		own, ofCurrent := r.lifeOf(x) == life, x.Consumer != "" && consumerOf(x) == current
		closes := x.Kind == history.AppDisconnect && x.By == history.ByApplication && x.Conn == rd.last.Conn
		unsubscribes := x.Kind == history.AppUnsubscribe && ofCurrent
		switch {
		case x.Kind == history.AppRequest && ofCurrent: // a pull
			stop = nil
		case !own || life.endedBy != "":
		case x.Kind == history.AppConsumer && !ofCurrent:
			if other, _ := r.readerOf(x); other == id && x.At > rd.last.At {
				current, stop = consumerOf(x), nil
			}
		case stop != nil:
		case closes, unsubscribes, deletes(x, current):
			stop = x
		}
	}
	return stop
}

func deletes(x *traffic, c consumer) bool {
	return x.Kind == history.AppRequest && strings.HasSuffix(x.Subject, ".CONSUMER.DELETE."+c.stream+"."+c.name)
}

// tookOver reports whether a program went from reading some subjects to writing them, as a standby does with a lease.
func (r *Run) tookOver(rd *reader, stop *traffic) bool {
	wrote := func(during span) bool {
		return slices.ContainsFunc(r.of(history.AppPublish), func(x *traffic) bool {
			return x.Instance == stop.Instance && during.Has(x.At) && x.Seq > 0 && matchesAny(rd.filters, x.Subject)
		})
	}
	handover := between(stop.At-second, stop.At+semantics.AppAftermath) // it may write first, and stop then
	return wrote(handover) && !wrote(between(rd.latest.At, handover.From))
}
