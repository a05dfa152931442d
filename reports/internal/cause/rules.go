package cause

import (
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// This file decides whether one event explains another.
//
// Each finding has a kind, which follows from its code. For example, a publish that was never retried
// (unsent) explains a missing database row (effectMissing) if both concern the same request. A code
// that is not listed in kinds explains nothing.
//
// A finding is a failed claim (a checked statement about the run) or a warning. An event is one piece of a finding's
// evidence, or the exit of an instance, which is one replica of the user's application. An event has three times. If a
// publish fails at 10s, the instance exits because of that at 12s, and it is back at 20s, then the exit is at 12s, is
// active from 10s to 20s, and has the faultTime 10s, at which a fault may have triggered it.
//
// A report lists an explained failure as a mere consequence of its cause, so a wrong link draws attention away from a
// second defect. Closeness in time is therefore not enough: both events must concern the same stream, instance or
// message, unless one concerns the whole cluster or the whole application.

// A kind classifies an event. An event can only explain events of a later kind, so the order of the
// constants matters, and rules out cycles.
type kind int

const (
	serverCrashed kind = iota
	streamLost         // a stream vanished or was reset
	ackedLost          // a stream lacks messages that it had acked
	clusterFailed      // any other failure of the cluster

	exited         // an instance exited by itself
	disconnected   // a client never reconnected
	stuck          // a reader or a publisher stopped for good
	unsent         // a message never reached its stream
	dropped        // a stream acknowledged a message, and the application dropped or skipped it
	repeated       // a message was stored or delivered again
	effectMissing  // a message did not have its expected effect, such as a database row
	effectRepeated // a message had its effect more than once
	unavailable    // the application did not serve, or does not work at the end
	appFailed      // any other failure of the application
)

// isPerMessage reports whether events of kind k can only explain events about the same message.
func (k kind) isPerMessage() bool { return k == unsent || k == dropped || k == repeated }

// kinds maps the codes of findings to their kinds.
var kinds = map[string]kind{
	check.CodePanicked: serverCrashed, check.CodeExited: serverCrashed,
	check.CodeStreamGone: streamLost, check.CodeStreamReset: streamLost,
	check.CodeAckedMissing: ackedLost, check.CodeExpiredEarly: ackedLost,

	"never-reconnected": disconnected,
	"stays-silent":      stuck, "finishes-nothing": stuck, "publisher-hangs": stuck,
	"publish-lost": unsent, "accepted-not-sent": unsent,
	"acked-without-work": dropped, "message-skipped": dropped, "id-collision": dropped,
	"retry-without-id": repeated, "retry-with-new-id": repeated, "retry-after-window": repeated,
	"ack-wait-exceeded": repeated,
	"effect-missing":    effectMissing,
	"effect-repeated":   effectRepeated, "repeated-effect": effectRepeated,

	// Warnings:
	"stopped-reading": stuck, "stopped-under-fault": stuck,
	"publish-not-repeated": unsent, "id-with-other-content": dropped,
	"maybe-stored-twice": repeated, "id-forgotten": repeated, "consumer-deleted": repeated,
}

// sequenceReuseCodes are the failures of consumers, mirrors and sources that can result when a stream
// reuses sequences.
var sequenceReuseCodes = []string{check.CodeNotDelivered, check.CodeSkipped, check.CodeRedelivered,
	check.CodeDelivDiffers, check.CodeOutOfOrder, check.CodeBehind, check.CodeSilent}

// faultIndependentCodes are the failures whose time says nothing about a fault: those of a slow
// program, and of a verify command, which runs after the faults.
var faultIndependentCodes = []string{"ack-wait-exceeded", "slow-consumer", "verify-failed"}

func kindOf(f Finding) kind {
	switch k, known := kinds[f.Result.Code]; {
	case known:
		return k
	case !f.OfApp:
		return clusterFailed
	case f.ID == ClaimRecovers, f.Spec.Checker == check.Availability{}.Name():
		return unavailable
	}
	return appFailed
}

// maxLead is how long the evidence of a consequence may precede its cause. That evidence is often the
// last success, or a message that was in flight.
const maxLead = int64(time.Second)

// whileActive reports whether e happened while cause was active, that is, able to have consequences.
func (e *event) whileActive(cause *event) bool {
	return cause.active.From-maxLead <= e.at && e.at <= cause.active.To
}

// explains reports whether e can be a consequence of cause. The caller checks the order of their kinds.
func (t *timeline) explains(cause, e *event) bool {
	if t.isWarning(cause) && !t.confirms(e, cause) {
		return false
	}
	switch cause.kind {
	case serverCrashed:
		return e.whileActive(cause) && t.isClusterOutage(e)
	case streamLost:
		return t.followsStreamLoss(cause, e)
	case ackedLost:
		return e.isUnreadMessage() && e.whileActive(cause) && shareStream(cause.streams, e.streams)
	case exited, disconnected, stuck:
		return e.whileActive(cause) && t.followsInstanceDown(cause, e)
	case unsent, dropped:
		return e.kind == effectMissing && sameMessage(cause, e)
	case repeated:
		return e.kind == effectRepeated && sameMessage(cause, e)
	}
	return false
}

// confirms reports whether e is a failure that shows the very harm that a warning suggests. A warning
// proves no harm, so it explains less than a failure of the same kind.
func (t *timeline) confirms(e, warning *event) bool {
	if !t.isFailure(e) {
		return false
	}
	f := t.findings[e.finding]
	switch warning.kind {
	case streamLost: // no message was lost, but readers are now ahead of the stream
		readerFailed := slices.Contains(sequenceReuseCodes, f.Result.Code) || f.Spec.Checker == check.DeliveryGap{}.Name()
		appStoppedReading := e.kind == stuck || e.isUnreadMessage()
		return (readerFailed || appStoppedReading) && e.whileActive(warning) && shareStream(warning.streams, e.streams)
	case stuck:
		return e.isUnreadMessage() && shareStream(warning.streams, e.streams)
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

// followsStreamLoss reports whether e follows from the loss of a whole stream.
func (t *timeline) followsStreamLoss(lost, e *event) bool {
	onStream := shareStream(lost.streams, e.streams)
	switch e.kind {
	case ackedLost, clusterFailed:
		// The evidence of lost or altered data may have the time of the write, which precedes the loss of the stream.
		hasWriteTime := t.findings[e.finding].Harm.ToData()
		return onStream && (hasWriteTime || e.whileActive(lost))
	case exited:
		return t.survivedStreamLoss(lost, e) && !t.hitByMessageFault(e) && t.flows.usesStream(e.instances, lost.streams)
	case stuck, unsent, dropped, effectMissing, unavailable:
		if onStream && e.isUnreadMessage() {
			return true // its message was lost with the stream
		}
		if !e.whileActive(lost) {
			return false
		}
		if t.findings[lost.finding].Result.Code == check.CodeStreamReset && t.hitByMessageFault(e) {
			return false // the stream existed again by then
		}
		if len(e.streams) > 0 {
			return onStream
		}
		return t.flows.usesStream(e.instances, lost.streams)
	}
	return false
}

// survivedStreamLoss reports whether an instance survived the fault that destroyed a stream. If it did not, the
// missing stream cannot be why it exited.
func (t *timeline) survivedStreamLoss(lost, exit *event) bool {
	// A lost stream's active period begins when the suspected fault began (Decided); see streamLostAt.
	i := slices.IndexFunc(t.faults, func(f history.FaultRun) bool { return f.Decided == lost.active.From })
	if i < 0 {
		return exit.at >= lost.at
	}
	// InForce is when the fault took effect, and Healing when its removal began.
	return exit.at >= max(t.faults[i].InForce, t.faults[i].Healing)
}

// hitByMessageFault reports whether a fault on a single message hit at e.faultTime.
//
// Such a fault, a dropped ack for example, begins and takes effect at the same instant. It is a more direct
// explanation than a lost stream or a stopped instance.
func (t *timeline) hitByMessageFault(e *event) bool {
	return slices.ContainsFunc(t.faults, func(f history.FaultRun) bool {
		return f.Decided == e.faultTime && f.InForce == e.faultTime
	})
}

// followsInstanceDown reports whether e follows from down: an instance that exited, stayed disconnected
// or got stuck.
func (t *timeline) followsInstanceDown(down, e *event) bool {
	ofSameInstance, ofWholeApp := sameInstance(down, e), len(e.instances) == 0
	switch {
	case e.kind == unavailable:
		return ofSameInstance || ofWholeApp || t.flows.publishesTo(down.instances, e.instances)
	case e.kind == unsent && down.kind == exited:
		// The report leads with the publish at which the instance exited, so that publish must be among the lost ones.
		// It need not be: it may have been stored, and have lost only its ack.
		exitedAtLostPublish := t.unsentAt[occurrence{finding: e.finding, at: down.exit.LastAttemptAt}]
		survivedThisLoss := e.at < down.active.From
		return ofSameInstance && exitedAtLostPublish && !survivedThisLoss
	case e.kind == unsent:
		return down.kind == disconnected && (ofSameInstance || ofWholeApp)
	case !down.isPermanent(): // the instance came back, and a restart does not excuse the failures below
		return false
	case e.kind == stuck:
		return ofSameInstance
	case e.isUnreadMessage():
		return t.flows.readsStream(down.instances, e.streams)
	case e.kind == effectMissing:
		return !t.hitByMessageFault(e) && (ofSameInstance || ofWholeApp)
	}
	return false
}

// isUnreadMessage reports whether e is an effect that is missing because no instance received its stored
// message. Such an event names the stream, and no instance.
func (e *event) isUnreadMessage() bool {
	return e.kind == effectMissing && len(e.streams) > 0 && len(e.instances) == 0
}

func sameInstance(a, b *event) bool {
	return slices.ContainsFunc(a.instances, func(name string) bool { return slices.Contains(b.instances, name) })
}

func sameMessage(a, b *event) bool { return a.message != "" && a.message == b.message }
