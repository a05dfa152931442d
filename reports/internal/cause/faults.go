package cause

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which faults a report may name for an event.
//
// An event is one piece of evidence for a finding (a failed check or a warning), or the exit of an instance, which is
// one replica of the user's application. A message's trail is the records of its publishes, deliveries and acks.
//
// Faults overlap, so the time alone would blame unrelated ones, such as the kill of a dashboard for an order that a
// worker lost. A fault on an instance is therefore a candidate only if that instance may be involved, or if the fault
// hit the event's message. Faults on servers and on dependencies are candidates regardless. There are two exceptions:
// if the checker has identified the fault, it is the only candidate, and if no instance can be linked to the event, all
// faults are.
//
// The choice is a heuristic that affects only the wording of a report, never a verdict.
//
// A fault lasts from f.Decided until f.Until(). f.Nodes names the servers or instances that it hit.

// Exposure says which faults a report may name for an event.
type Exposure struct {
	Faults []history.FaultRun // the faults that affected the event's instances, its message or a server
	At     int64              // the time at which to look for an active fault; 0 if none is implicated
}

// exposureOf returns the candidate faults for e. The first case that applies narrows them down; otherwise all faults
// are candidates.
func (t *timeline) exposureOf(e *event) Exposure {
	if e.exit != nil {
		return t.exposureOfExit(e.exit)
	}
	finding := t.findings[e.finding]
	trail := t.trailOf(e.message)
	exposure := Exposure{Faults: t.faults, At: e.faultTime}
	// Name no fault for a failure that needs none, or whose time is only that of an inspection after the faults.
	if !finding.Warning && !t.timePointsToFault(finding, exposure.At) {
		exposure.At = 0
	}
	isAboutServers := !finding.OfApp // as opposed to the application
	switch culprit := t.faultBehindSkip(finding, e); {
	case culprit != nil:
		exposure.Faults = []history.FaultRun{*culprit}
	case finding.OfApp && t.hitByMessageFault(e): // a fault such as a dropped ack hit one message at e.faultTime
		hit := t.records(func(record *history.Traffic) bool { return record.At == e.faultTime })
		exposure.Faults = t.faultsAffecting(e.instances, hit)
	// The evidence names streams, so the instances that read them may be involved.
	case isAboutServers, e.isUnreadMessage():
		exposure.Faults = t.faultsAffecting(t.flows.readers(e.streams), trail)
	case len(e.instances) > 0:
		exposure.Faults = t.faultsAffecting(slices.Concat(e.instances, t.involvedInstances(e, trail)), trail)
	case len(trail) == 0:
		// No instance has a record of the message. If it is a test client's request to the application, the request was
		// never published. Suspect the instances that published that client's other requests.
		if senders, overtakenAt := t.expectedPublishers(e.message); len(senders) > 0 {
			exposure.Faults = t.faultsAffecting(senders, nil)
			exposure.At = t.queuedFaultTime(exposure, senders, overtakenAt)
		}
	}
	return exposure
}

// timePointsToFault reports whether the time of a finding's evidence can identify the fault behind it.
func (t *timeline) timePointsToFault(f Finding, at int64) bool {
	if slices.Contains(faultIndependentCodes, f.Result.Code) {
		return false
	}
	afterFaults := !slices.ContainsFunc(t.faults, func(x history.FaultRun) bool { return at <= x.Until() })
	return !afterFaults || !t.isInspection(f, at)
}

// isInspection reports whether at is the time at which the test inspected the cluster, rather than the
// time at which the harm was done.
func (t *timeline) isInspection(f Finding, at int64) bool {
	h := t.history
	described := func(e history.Event) bool {
		if e.At != at {
			return false
		}
		_, ok := e.Metadata()
		return ok
	}
	// A script's author has put the step after the fault whose effect it tests, so that fault is the one to name.
	ofScript := func(e history.Event) bool { return e.At == at && e.Data[check.FigureStep] != nil }
	if slices.ContainsFunc(h.Events, ofScript) {
		return false
	}
	// Measurements, descriptions of a stream, read-backs (Drains) and reports of replicas are all inspections.
	return f.Spec.Checker == check.Measured{}.Name() ||
		slices.ContainsFunc(h.Events, described) ||
		slices.ContainsFunc(h.Drains, func(d history.Drain) bool { return d.At == at }) ||
		slices.ContainsFunc(h.Replicas, func(r history.Replica) bool { return r.At == at })
}

// faultBehindSkip returns the fault on a worker that the checker found behind a skipped message, or
// nil. The evidence has that fault's time. Other faults that were active then did not interrupt the
// worker, so a report leaves them out.
func (t *timeline) faultBehindSkip(f Finding, e *event) *history.FaultRun {
	if f.Result.Code != "message-skipped" {
		return nil
	}
	for _, fault := range t.faults {
		if fault.Decided == e.faultTime && slices.Contains(fault.Nodes, e.witness.Instance) {
			return &fault
		}
	}
	return nil
}

// faultsAffecting returns the faults on servers, on dependencies such as a database, on the given instances, or on a
// record in trail.
func (t *timeline) faultsAffecting(instances []string, trail []*history.Traffic) []history.FaultRun {
	// A name that is not an instance is a server.
	concerned := func(name string) bool { return !t.flows.instances[name] || slices.Contains(instances, name) }
	return slices.DeleteFunc(slices.Clone(t.faults), func(f history.FaultRun) bool {
		if len(f.Nodes) == 0 || slices.ContainsFunc(f.Nodes, concerned) || conduct.HitsDependency(f, t.flows.dependencies) {
			return false
		}
		return !slices.ContainsFunc(trail, func(x *history.Traffic) bool { return hitRecord(f, x) })
	})
}

// hitRecord reports whether f hit the record x. A fault on a single message starts (f.Decided) at exactly that
// record's time, and lists the record's instance in f.Nodes.
func hitRecord(f history.FaultRun, x *history.Traffic) bool {
	return f.Decided == x.At && slices.Contains(f.Nodes, x.Instance)
}

// involvedInstances returns further instances whose faults may have affected the message of e. It applies to events in
// which the effect of a message, such as a publish that it leads to, was repeated or is missing.
func (t *timeline) involvedInstances(e *event, trail []*history.Traffic) []string {
	switch {
	case e.kind == effectRepeated && len(trail) == 0: // any reader of the same consumer may have had the message
		return t.flows.peers(e.instances)
	case e.kind == effectRepeated:
		return repeaters(trail)
	case e.kind == effectMissing && len(trail) > 0:
		last := slices.MaxFunc(trail, byRecordTime)
		// A publish without a reply subject is fire-and-forget. Family is its subject with IDs replaced by wildcards.
		if last.Kind == history.AppPublish && !last.Reply { // the sender or a subscriber may have lost it
			return t.flows.subscribers(last.Family())
		}
	}
	return nil
}

// repeaters returns the instances that took part in a publish, delivery or ack that occurs more than
// once in a trail.
func repeaters(trail []*history.Traffic) (names []string) {
	type hop struct {
		kind              history.TrafficKind
		subject, consumer string
	}
	instances := map[hop][]string{}
	for _, x := range trail {
		h := hop{x.Kind, x.Subject, x.Consumer}
		instances[h] = append(instances[h], x.Instance)
	}
	for _, some := range instances {
		if len(some) > 1 {
			names = append(names, some...)
		}
	}
	return names
}

// queuedFaultTime returns the [Exposure.At] for a request that was accepted at x.At but never
// published. If the senders were still publishing, the request may have waited in their queue until the
// next fault. That fault's time is returned, provided that it came soon, and before a later request
// overtook this one. Otherwise the result is x.At.
//
// For example, a request is accepted at 10s while no fault is active, and its sender is killed at 11s. The
// request's time matches no fault, but the kill may have destroyed the queue.
func (t *timeline) queuedFaultTime(x Exposure, senders []string, overtakenAt int64) int64 {
	acceptedAt := x.At
	next := slices.IndexFunc(x.Faults, func(f history.FaultRun) bool { return f.Decided > acceptedAt })
	if next < 0 {
		return acceptedAt
	}
	nextFaultAt := x.Faults[next].Decided
	earlierFaultsEnd := int64(0)
	for _, f := range x.Faults[:next] {
		earlierFaultsEnd = max(earlierFaultsEnd, f.Until())
	}
	stillPublishing := slices.ContainsFunc(t.history.Traffic, func(record *history.Traffic) bool {
		between := earlierFaultsEnd < record.At && record.At <= nextFaultAt
		return between && record.Kind == history.AppPublish && slices.Contains(senders, record.Instance)
	})
	// AppAftermath, the time allowed for elections and reconnects after a fault, is the limit for "soon".
	mayStillBeQueued := nextFaultAt <= min(overtakenAt, acceptedAt+semantics.AppAftermath)
	if stillPublishing && earlierFaultsEnd < acceptedAt && mayStillBeQueued {
		return nextFaultAt
	}
	return acceptedAt
}

// exposureOfExit returns the candidate faults for an exit. An instance may exit some time after the fault that
// disturbed it, so the time of the exit is only the last resort for dating the cause.
func (t *timeline) exposureOfExit(exit *conduct.Exit) Exposure {
	instances := []string{exit.Instance}
	faults := t.faultsAffecting(instances, nil)
	if exit.Setback.At > 0 { // a failed publish or a lost connection led to the exit
		return Exposure{Faults: faults, At: exit.DisturbedAt}
	}
	finished, unfinished := t.lastWork(exit)
	if finished != nil && finished.Kind == history.AppAck && finished.Fault != "" { // a fault hit its last ack
		return Exposure{Faults: faults, At: finished.At}
	}
	// Look for a fault that hit an earlier copy of the message that the instance was handling.
	copies := t.earlierCopies(unfinished)
	for _, f := range slices.Backward(t.faults) {
		if slices.ContainsFunc(copies, func(record *history.Traffic) bool { return hitRecord(f, record) }) {
			return Exposure{Faults: t.faultsAffecting(instances, copies), At: f.Decided}
		}
	}
	// A fault remains a suspect only if it lasted until the instance's last finished work or, if there is none, until
	// AppAftermath before the exit.
	workedAt := exit.At - semantics.AppAftermath
	if finished != nil {
		workedAt = finished.At
	}
	isSuspect := func(f history.FaultRun) bool { return f.Decided <= exit.DisturbedAt && workedAt <= f.Until() }
	if !slices.ContainsFunc(faults, isSuspect) {
		return Exposure{Faults: faults} // the instance had recovered from the faults that affected it
	}
	return Exposure{Faults: faults, At: exit.DisturbedAt}
}

// lastWork returns the last work that an instance finished shortly before its exit, and an unfinished
// message that it received right before the exit. Either may be nil.
func (t *timeline) lastWork(exit *conduct.Exit) (finished, unfinished *history.Traffic) {
	recent := t.records(func(x *history.Traffic) bool {
		return x.Instance == exit.Instance && exit.At-semantics.AppAftermath <= x.At && x.At <= exit.At
	})
	for _, x := range recent {
		switch {
		case x.Kind == history.AppDeliver:
			if rightBeforeExit := exit.At-x.At <= maxLead; rightBeforeExit {
				unfinished = x
			}
		case x.Kind == history.AppAck, x.IsWork():
			finished = x
			unfinished = nil
		}
	}
	return finished, unfinished
}
