package cause

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which faults a report may name for an event.
//
// Faults overlap, so the time alone would blame unrelated ones, such as the kill of a dashboard for an
// order that a worker lost. Faults on servers are candidates by default. A fault on an instance is a
// candidate only if that instance may be involved, or if the fault hit the event's message.
//
// An event is one piece of evidence for a failed check, or the exit of an instance, which is one replica of the user's
// application. A message's trail is the records of its publishes, deliveries and acks. The choice is a heuristic that
// affects only the wording of a report, never a verdict.

// Exposure says which faults a report may name for an event.
type Exposure struct {
	Faults []history.FaultRun // the faults that affected the event's instances, its message or a server
	At     int64              // the time at which to look for an active fault; 0 if none is implicated
}

// exposureOf returns the candidate faults for e. If e names no instance and its message has no trail, the test
// client's request was never published. The instances that published that client's other requests are then taken to be
// involved.
func (t *timeline) exposureOf(e *event) Exposure {
	if e.exit != nil {
		return t.exposureOfExit(e.exit)
	}
	finding := t.findings[e.finding]
	trail := t.trailOf(e.message)
	exposure := Exposure{Faults: t.faults, At: e.exposedAt}
	// Name no fault for a failure that needs none, or whose time is only that of an inspection after the faults.
	if !finding.Warning && !t.timePointsToFault(finding, exposure.At) {
		exposure.At = 0
	}
	switch workerFault := t.faultOnWorker(finding, e); {
	case workerFault != nil: // the culprit is already known
		exposure.Faults = workerFault
	case finding.OfApp && t.hitByMessageFault(e): // a fault hit a single message at that very time
		exposure.Faults = t.faultsAffecting(e.instances,
			t.records(func(record *history.Traffic) bool { return record.At == e.exposedAt }))
	case !finding.OfApp, e.awaitsReader(): // the evidence names streams, so their readers may be involved
		exposure.Faults = t.faultsAffecting(t.flows.readers(e.streams), trail)
	case len(e.instances) > 0:
		exposure.Faults = t.faultsAffecting(slices.Concat(e.instances, t.involvedInstances(e, trail)), trail)
	case len(trail) == 0:
		if senders, overtaken := t.sendersOf(e.message); len(senders) > 0 {
			exposure.Faults = t.faultsAffecting(senders, nil)
			exposure.At = t.queuedFaultTime(exposure, senders, overtaken)
		}
	}
	return exposure
}

// faultOnWorker returns the fault on a worker that package conduct found behind a skipped message, or
// nil. The evidence has that fault's time. Other faults that were active then did not interrupt the
// worker, so a report leaves them out.
func (t *timeline) faultOnWorker(f Finding, e *event) []history.FaultRun {
	if f.Result.Code != "message-skipped" {
		return nil
	}
	for _, fault := range t.faults {
		if fault.Decided == e.exposedAt && slices.Contains(fault.Nodes, e.witness.Instance) {
			return []history.FaultRun{fault}
		}
	}
	return nil
}

// faultsAffecting returns the faults on servers, on the given instances, or on a record in trail.
func (t *timeline) faultsAffecting(instances []string, trail []*history.Traffic) []history.FaultRun {
	// A name that is not an instance is a server.
	concerned := func(name string) bool { return !t.flows.instances[name] || slices.Contains(instances, name) }
	return slices.DeleteFunc(slices.Clone(t.faults), func(f history.FaultRun) bool {
		if len(f.Nodes) == 0 || slices.ContainsFunc(f.Nodes, concerned) {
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

// involvedInstances returns further instances whose faults may have affected the message of e.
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

// queuedFaultTime returns the exposure time for a request that was accepted at x.At but never
// published. If the senders were still publishing, the request may have waited in their queue until the
// next fault. That fault's time is returned, provided that it came soon, and before a later request
// overtook this one. Otherwise the result is x.At.
func (t *timeline) queuedFaultTime(x Exposure, senders []string, overtaken int64) int64 {
	stableFrom := int64(0) // when the faults that began before the request had ended
	for _, f := range x.Faults {
		if f.Decided <= x.At {
			stableFrom = max(stableFrom, f.Until())
			continue
		}
		stillPublishing := slices.ContainsFunc(t.history.Traffic, func(record *history.Traffic) bool {
			between := stableFrom < record.At && record.At <= f.Decided
			return between && record.Kind == history.AppPublish && slices.Contains(senders, record.Instance)
		})
		if stillPublishing && stableFrom < x.At && f.Decided <= min(overtaken, x.At+semantics.AppAftermath) {
			return f.Decided
		}
		break // only the first fault after the request can have caught it in the queue
	}
	return x.At
}

// exposureOfExit returns the candidate faults for an exit. It dates the exit's cause by the first of these events that
// exists: the failed publish or lost connection that led to the exit, a dropped ack right before the exit, or a fault
// that hit an earlier copy of the message that the instance was handling.
func (t *timeline) exposureOfExit(exit *conduct.Exit) Exposure {
	instances := []string{exit.Instance}
	// exit.DisturbedAt is the time of the setback, if there is one. Otherwise it is the exit's time or 0.
	x := Exposure{Faults: t.faultsAffecting(instances, nil), At: exit.DisturbedAt}
	if exit.Setback.At > 0 {
		return x
	}
	done, held := t.lastWork(exit)
	if done != nil && done.Kind == history.AppAck && done.Fault != "" {
		x.At = done.At
		return x
	}
	trail := t.earlierCopies(held)
	for _, f := range slices.Backward(t.faults) {
		if slices.ContainsFunc(trail, func(y *history.Traffic) bool { return hitRecord(f, y) }) {
			return Exposure{Faults: t.faultsAffecting(instances, trail), At: f.Decided}
		}
	}
	// A fault remains a suspect only if it lasted until the instance's last finished work or, if there is none, until
	// AppAftermath before the exit.
	since := exit.At - semantics.AppAftermath
	if done != nil {
		since = done.At
	}
	if !slices.ContainsFunc(x.Faults, func(f history.FaultRun) bool { return f.Decided <= x.At && since <= f.Until() }) {
		x.At = 0 // the instance had recovered from the faults that affected it
	}
	return x
}

// lastWork returns the last work that an instance finished shortly before its exit, and an unfinished
// message that it received right before the exit. Either may be nil.
func (t *timeline) lastWork(exit *conduct.Exit) (done, held *history.Traffic) {
	recent := t.records(func(x *history.Traffic) bool {
		return x.Instance == exit.Instance && exit.At-semantics.AppAftermath <= x.At && x.At <= exit.At
	})
	for _, x := range recent {
		switch {
		case x.Kind == history.AppDeliver:
			if exit.At-x.At <= maxLead {
				held = x
			}
		case x.Kind == history.AppAck, x.IsWork():
			done = x
			held = nil
		}
	}
	return done, held
}
