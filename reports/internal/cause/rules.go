package cause

import (
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// kind is the part that an event can play. It explains only later kinds, so no chain is a circle.
type kind int

const (
	serverCrashed kind = iota
	streamLost         // it vanished, or began again
	storedLost         // a stream lacks messages that it had acknowledged
	clusterFailed      // in any other way

	exited       // an instance ended by itself
	disconnected // for good
	stuck        // a reader or a publisher stopped for good
	unsent       // a message never reached its stream
	undone       // a stream acknowledged a message, and the application dropped or skipped it
	repeated     // a message was stored or delivered again
	effectMissing
	effectRepeated
	unserved  // the application did not serve, or does not work at the end
	appFailed // in any other way
)

// ofOneMessage reports whether an event explains only what became of its own message.
func (k kind) ofOneMessage() bool { return k == unsent || k == undone || k == repeated }

var kinds = map[string]kind{
	check.CodePanicked: serverCrashed, check.CodeExited: serverCrashed,
	check.CodeStreamGone: streamLost, check.CodeStreamReset: streamLost,
	check.CodeAckedMissing: storedLost, check.CodeExpiredEarly: storedLost,

	"never-reconnected": disconnected,
	"stays-silent":      stuck, "finishes-nothing": stuck, "publisher-hangs": stuck,
	"publish-lost": unsent, "accepted-not-sent": unsent,
	"acked-without-work": undone, "message-skipped": undone, "id-collision": undone,
	"retry-without-id": repeated, "retry-with-new-id": repeated, "retry-after-window": repeated,
	"ack-wait-exceeded": repeated,
	"effect-missing":    effectMissing,
	"effect-repeated":   effectRepeated, "repeated-effect": effectRepeated,

	// Warnings:
	"stopped-reading": stuck, "stopped-under-fault": stuck,
	"publish-not-repeated": unsent, "id-with-other-content": undone,
	"maybe-stored-twice": repeated, "id-forgotten": repeated, "consumer-deleted": repeated,
}

// bySequence are the failures of consumers and copies that a sequence which is given out again can lead to.
var bySequence = []string{check.CodeNotDelivered, check.CodeSkipped, check.CodeRedelivered, check.CodeDelivDiffers,
	check.CodeOutOfOrder, check.CodeBehind, check.CodeSilent}

// needNoFault are the failures whose time says nothing about a fault: a slow program, and a command at the end.
var needNoFault = []string{"ack-wait-exceeded", "slow-consumer", "verify-failed"}

func kindOf(f Finding) kind {
	switch k, known := kinds[f.Result.Code]; {
	case known:
		return k
	case !f.OfApp:
		return clusterFailed
	case f.ID == ClaimRecovers, f.Spec.Checker == check.Availability{}.Name():
		return unserved
	}
	return appFailed
}

// headStart is how long the evidence of a consequence may precede its cause. It is often the last success, or a
// message that was under way.
const headStart = int64(time.Second)

// during reports whether e happened while a cause lasted.
func (e *event) during(cause *event) bool {
	return cause.lasts.From-headStart <= e.at && e.at <= cause.lasts.To
}

func (t *timeline) explains(cause, e *event) bool {
	if t.isWarning(cause) && !t.confirms(e, cause) {
		return false
	}
	switch cause.kind {
	case serverCrashed:
		return e.during(cause) && t.isClusterOutage(e)
	case streamLost:
		return t.lacksStream(cause, e)
	case storedLost:
		return e.awaitsReader() && e.during(cause) && shareStream(cause.streams, e.streams)
	case exited, disconnected, stuck:
		return e.during(cause) && t.lacksInstance(cause, e)
	case unsent, undone:
		return e.kind == effectMissing && sameMessage(cause, e)
	case repeated:
		return e.kind == effectRepeated && sameMessage(cause, e)
	}
	return false
}

// confirms reports whether e is the very harm that a warning suggests. A warning proves none, so it explains less than
// a failure of its kind.
func (t *timeline) confirms(e, warning *event) bool {
	if !t.isFailure(e) {
		return false
	}
	switch f := t.findings[e.finding]; warning.kind {
	case streamLost: // it took no message, but its readers are ahead of it
		ofReader := slices.Contains(bySequence, f.Result.Code) || f.Spec.Checker == check.DeliveryGap{}.Name()
		ofInstance := e.kind == stuck || e.awaitsReader()
		return (ofReader || ofInstance) && e.during(warning) && shareStream(warning.streams, e.streams)
	case stuck:
		return e.awaitsReader() && shareStream(warning.streams, e.streams)
	case unsent: // the message was not seen after that publish
		return sameInstance(warning, e) && e.at <= warning.at
	}
	return true
}

func (t *timeline) isClusterOutage(e *event) bool {
	if e.kind != clusterFailed {
		return false
	}
	harm := t.findings[e.finding].Harm
	return harm == check.HarmOutage || harm == check.HarmSlow
}

// lacksStream reports whether e follows from the loss of a whole stream.
func (t *timeline) lacksStream(lost, e *event) bool {
	onStream := shareStream(lost.streams, e.streams)
	switch e.kind {
	case storedLost, clusterFailed:
		datedByItsWrite := t.findings[e.finding].Harm.ToData()
		return onStream && (datedByItsWrite || e.during(lost))
	case exited:
		return t.outlived(lost, e) && !t.wasAimedAt(e) && t.flows.use(e.instances, lost.streams)
	case stuck, unsent, undone, effectMissing, unserved:
		if onStream && e.awaitsReader() {
			return true // its message went with the stream
		}
		if !e.during(lost) {
			return false
		}
		if t.findings[lost.finding].Result.Code == check.CodeStreamReset && t.wasAimedAt(e) {
			return false // the stream was there again
		}
		return onStream || len(e.streams) == 0 && t.flows.use(e.instances, lost.streams)
	}
	return false
}

// outlived reports whether an instance survived the fault that took a stream. Otherwise it never missed the stream.
func (t *timeline) outlived(lost, exit *event) bool {
	i := slices.IndexFunc(t.faults, func(f history.FaultRun) bool { return f.Decided == lost.lasts.From })
	if i < 0 {
		return exit.at >= lost.at
	}
	return exit.at >= max(t.faults[i].InForce, t.faults[i].Healing)
}

// wasAimedAt reports whether a fault struck the very message of e.
func (t *timeline) wasAimedAt(e *event) bool {
	return slices.ContainsFunc(t.faults, func(f history.FaultRun) bool {
		return f.Decided == e.disturbed && f.InForce == e.disturbed
	})
}

// lacksInstance reports whether e follows from an instance that does not do its work.
func (t *timeline) lacksInstance(down, e *event) bool {
	own, ofWholeApp := sameInstance(down, e), len(e.instances) == 0
	switch {
	case e.kind == unserved:
		return own || ofWholeApp || t.flows.feed(down.instances, e.instances)
	case e.kind == unsent && down.kind == exited:
		// The report leads with the publish at which the instance ended, so that publish must be among the lost ones.
		// It may just as well have been stored, and have lost only its ack.
		endedAtLoss := t.unsentAt[occurrence{e.finding, down.exit.LastAttempt}]
		return own && endedAtLoss && e.at >= down.lasts.From // it had gone on after earlier ones
	case e.kind == unsent:
		return down.kind == disconnected && (own || ofWholeApp)
	case !down.forGood(): // an application must make up for a restart
		return false
	case e.kind == stuck:
		return own
	case e.awaitsReader():
		return touch(t.flows.received, down.instances, e.streams)
	case e.kind == effectMissing:
		return !t.wasAimedAt(e) && (own || ofWholeApp)
	}
	return false
}

// awaitsReader reports whether an effect is missing because no instance got its stored message.
func (e *event) awaitsReader() bool {
	return e.kind == effectMissing && len(e.streams) > 0 && len(e.instances) == 0
}

func sameInstance(a, b *event) bool {
	return slices.ContainsFunc(a.instances, func(name string) bool { return slices.Contains(b.instances, name) })
}

func sameMessage(a, b *event) bool { return a.message != "" && a.message == b.message }
