package cause

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Exposure says which faults a report may name for an event.
type Exposure struct {
	Faults []history.FaultRun // that touched its instance, its message or a server
	At     int64              // the time at which to look among them; 0 if the record ties none to the event
}

func (t *timeline) exposureOf(e *event) Exposure {
	if e.exit != nil {
		return t.exposureOfExit(e.exit)
	}
	f, trail := t.findings[e.finding], t.trailOf(e.message)
	x := Exposure{Faults: t.faults, At: e.disturbed}
	if !f.Warning && !t.showsItsFault(f, x.At) {
		x.At = 0
	}
	switch own := t.faultOnWorker(f, e); {
	case own != nil:
		x.Faults = own
	case f.OfApp && t.wasAimedAt(e):
		x.Faults = t.touching(e.instances, t.records(func(y *history.Traffic) bool { return y.At == e.disturbed }))
	case !f.OfApp, e.awaitsReader():
		x.Faults = t.touching(t.flows.readers(e.streams), trail)
	case len(e.instances) > 0:
		x.Faults = t.touching(slices.Concat(e.instances, t.involved(e, trail)), trail)
	case len(trail) == 0:
		if senders, overtaken := t.sendersOf(e.message); len(senders) > 0 {
			x.Faults = t.touching(senders, nil)
			x.At = t.whileQueued(x, senders, overtaken)
		}
	}
	return x
}

// faultOnWorker returns the fault on a worker that the check found behind a skipped message, or nil. The evidence has
// that fault's time. Other faults that were active then did not interrupt the worker, so a report leaves them out.
func (t *timeline) faultOnWorker(f Finding, e *event) []history.FaultRun {
	if f.Result.Code != "message-skipped" {
		return nil
	}
	for _, fault := range t.faults {
		if fault.Decided == e.disturbed && slices.Contains(fault.Nodes, e.witness.Instance) {
			return []history.FaultRun{fault}
		}
	}
	return nil
}

// touching returns the faults on servers, on some instances, and on the message with these records.
func (t *timeline) touching(instances []string, trail []*history.Traffic) []history.FaultRun {
	concerned := func(name string) bool { return !t.flows.instances[name] || slices.Contains(instances, name) }
	return slices.DeleteFunc(slices.Clone(t.faults), func(f history.FaultRun) bool {
		if len(f.Nodes) == 0 || slices.ContainsFunc(f.Nodes, concerned) {
			return false
		}
		return !slices.ContainsFunc(trail, func(x *history.Traffic) bool { return struck(f, x) })
	})
}

func struck(f history.FaultRun, x *history.Traffic) bool {
	return f.Decided == x.At && slices.Contains(f.Nodes, x.Instance)
}

// involved returns the instances whose faults may have touched the message of e, beside its own.
func (t *timeline) involved(e *event, trail []*history.Traffic) []string {
	switch {
	case e.kind == effectRepeated && len(trail) == 0:
		return t.flows.peers(e.instances)
	case e.kind == effectRepeated:
		return repeaters(trail)
	case e.kind == effectMissing && len(trail) > 0:
		last := slices.MaxFunc(trail, inOrder)
		if last.Kind == history.AppPublish && !last.Reply { // nothing tells at which end it was lost
			return t.flows.subscribers(last.Family())
		}
	}
	return nil
}

// repeaters returns the instances at the hops that a message took more than once.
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

// whileQueued corrects the time for a request that was never sent, which is that of its answer. If the senders
// still worked, it waited in a queue of theirs. Its fault is then the next one before it was overtaken.
func (t *timeline) whileQueued(x Exposure, senders []string, overtaken int64) int64 {
	calmFrom := int64(0)
	for _, f := range x.Faults {
		if f.Decided <= x.At {
			calmFrom = max(calmFrom, f.Until())
			continue
		}
		worked := slices.ContainsFunc(t.history.Traffic, func(y *history.Traffic) bool {
			between := calmFrom < y.At && y.At <= f.Decided
			return between && y.Kind == history.AppPublish && slices.Contains(senders, y.Instance)
		})
		if worked && calmFrom < x.At && f.Decided <= min(overtaken, x.At+semantics.AppAftermath) {
			return f.Decided
		}
		break
	}
	return x.At
}

func (t *timeline) exposureOfExit(exit *conduct.Exit) Exposure {
	own := []string{exit.Instance}
	x := Exposure{Faults: t.touching(own, nil), At: exit.Disturbed}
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
		if slices.ContainsFunc(trail, func(y *history.Traffic) bool { return struck(f, y) }) {
			return Exposure{Faults: t.touching(own, trail), At: f.Decided}
		}
	}
	since := exit.At - semantics.AppAftermath
	if done != nil {
		since = done.At
	}
	if !slices.ContainsFunc(x.Faults, func(f history.FaultRun) bool { return f.Decided <= x.At && since <= f.Until() }) {
		x.At = 0 // it had got over its own faults
	}
	return x
}

// lastWork returns what an instance finished last before it ended, and a message that it got at the very end and did
// not finish. Each is nil unless it is recent.
func (t *timeline) lastWork(exit *conduct.Exit) (done, held *history.Traffic) {
	recent := t.records(func(x *history.Traffic) bool {
		return x.Instance == exit.Instance && exit.At-semantics.AppAftermath <= x.At && x.At <= exit.At
	})
	for _, x := range recent {
		switch {
		case x.Kind == history.AppDeliver:
			if exit.At-x.At <= headStart {
				held = x
			}
		case x.Kind == history.AppAck, x.IsWork():
			done, held = x, nil
		}
	}
	return done, held
}
