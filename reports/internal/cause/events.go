package cause

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file turns findings and exits into events, each with a time and with the instances, streams and
// message that it concerns.
//
// A finding is a failed claim (a checked statement about the run) or a warning, and a witness is one piece of its
// evidence. An instance is one replica of the user's application. rules.go then links each event to the event that
// explains it. Times are nanoseconds since the run began.

const never = math.MaxInt64

// An event is one thing that went wrong: a witness of a finding, or an instance's exit.
//
// For example, an instance's publish fails at 10s, the instance exits because of that at 12s, and it is back at work at
// 20s. The exit is at 12s, is active from 10s to 20s, and has the faultTime 10s.
type event struct {
	kind      kind
	at        int64          // when it was observed; never if that is unknown
	active    semantics.Span // when it can have had consequences
	faultTime int64          // the time at which to look for an active fault; see [Exposure.At]

	// What the event concerns; empty if unknown.
	instances, streams []string
	message            string

	exit    *conduct.Exit
	finding int // index into timeline.findings; unused for an exit
	witness check.Witness

	cause *event // the event that explains this one, or nil
}

// A timeline holds the events of a run, and what is needed to link them.
type timeline struct {
	history   *history.History
	faults    []history.FaultRun
	findings  []Finding
	flows     flows
	streams   map[string]*ledger.Stream // by target, the name by which claims refer to a stream
	events    []*event                  // sorted by time
	byFinding [][]*event                // at least one event per finding, in the order of its evidence
	unsentAt  map[occurrence]bool       // an index of the events in which a message never reached its stream
}

// occurrence identifies an event by its finding and its time.
type occurrence struct {
	finding int
	at      int64
}

func newTimeline(h *history.History, findings []Finding) *timeline {
	t := &timeline{history: h, faults: history.Faults(h), findings: findings, flows: flowsOf(h),
		streams: ledger.New(h).Streams, byFinding: make([][]*event, len(findings))}
	for i := range findings {
		t.byFinding[i] = t.witnessEvents(i)
	}
	t.events = slices.Concat(t.byFinding...)
	t.unsentAt = map[occurrence]bool{}
	for _, e := range t.events {
		if e.kind == unsent {
			t.unsentAt[occurrence{finding: e.finding, at: e.at}] = true
		}
	}
	exits := t.exits()
	// For the claim about exits, replace the witnesses with the exit events. Whatever explains an exit then also
	// explains the claim's failure.
	for i, f := range findings {
		if f.ID == ClaimExits && !f.Warning {
			t.byFinding[i] = countedExits(t.byFinding[i], exits)
		}
	}
	t.events = append(t.events, exits...)
	slices.SortStableFunc(t.events, byTime)
	return t
}

func (t *timeline) isFailure(e *event) bool { return e.exit == nil && !t.findings[e.finding].Warning }
func (t *timeline) isWarning(e *event) bool { return e.exit == nil && t.findings[e.finding].Warning }

// witnessEvents returns an event for each of a finding's witnesses that has a time. If there is none, it returns one
// event at an unknown time.
func (t *timeline) witnessEvents(finding int) (events []*event) {
	f := t.findings[finding]
	streams := t.trafficStreamNames(streamsOf(f.Spec))
	for _, w := range slices.Concat(f.Result.Witnesses, f.Result.Further) {
		if w.At > 0 {
			events = append(events, t.newEvent(finding, streams, w))
		}
	}
	if len(events) == 0 {
		return []*event{t.newEvent(finding, streams, check.Witness{})}
	}
	return events
}

// newEvent returns the event for a finding's witness. streams are the streams that its claim names.
func (t *timeline) newEvent(finding int, streams []string, w check.Witness) *event {
	f := t.findings[finding]
	e := &event{kind: kindOf(f), at: cmp.Or(w.At, never), finding: finding, witness: w, message: w.Message,
		instances: t.instancesOf(f, w), faultTime: w.At}
	e.active = semantics.Between(e.at, never)
	if !f.OfApp { // the finding is about the cluster, not about the application
		e.streams = streams
	} else if w.Stream != "" {
		e.streams = []string{w.Stream}
	}
	if e.kind == streamLost {
		e.active.From = t.streamLostAt(f, e.at)
	}
	return e
}

// instancesOf returns the instances that a witness concerns. If a witness of the claim about recovery
// or about exits names none, they are looked up in the history by the witness's time.
func (t *timeline) instancesOf(f Finding, w check.Witness) (names []string) {
	switch {
	case w.Instance != "":
		return []string{w.Instance}
	case f.ID == ClaimRecovers:
		for _, e := range t.history.Events {
			if e.Kind == check.KindMeasured && e.At == w.At {
				names = append(names, e.Nodes...)
			}
		}
	case f.ID == ClaimExits:
		for _, x := range t.history.Traffic {
			if x.Kind == history.AppExit && x.At == w.At {
				names = append(names, x.Instance)
			}
		}
	}
	return names
}

// streamsOf returns the streams and buckets that the parameters of a claim name.
func streamsOf(s check.Spec) []string {
	var p struct {
		Target, Stream   string
		Targets, Origins []string
		Consumers        map[string][]string // by their stream
	}
	_ = json.Unmarshal(s.Params, &p) // a parameter of another type names no stream, and is skipped
	all := slices.Concat([]string{p.Target, p.Stream}, p.Targets, p.Origins, slices.Sorted(maps.Keys(p.Consumers)))
	return slices.DeleteFunc(all, func(name string) bool { return name == "" })
}

// trafficStreamNames translates targets into the stream names that traffic records use. The two differ for the
// application's streams.
func (t *timeline) trafficStreamNames(targets []string) (names []string) {
	for _, target := range targets {
		if s := t.streams[target]; s != nil && s.App {
			target = s.Name
		}
		names = append(names, target)
	}
	return names
}

// exits returns an event for each exit of an instance that some failure concerns. Other exits, such as
// that of a finished job, explain nothing.
func (t *timeline) exits() (all []*event) {
	var names []string
	for _, e := range t.events {
		if t.isFailure(e) {
			names = append(names, e.instances...)
		}
	}
	slices.Sort(names)
	const noGracePeriod = 0 // Exits does not use it
	run := conduct.New(t.history, noGracePeriod)
	for _, name := range slices.Compact(names) {
		for _, x := range run.Exits(name) {
			// An exit has consequences from its setback, the failed publish or lost connection that led to it, until the
			// instance is back at work.
			all = append(all, &event{kind: exited, at: x.At,
				active: semantics.Between(cmp.Or(x.Setback.At, x.At), x.RecoveredAt), faultTime: x.DisturbedAt,
				instances: []string{name}, exit: &x})
		}
	}
	return all
}

// countedExits returns the exits that replace the witnesses of [ClaimExits]: the exits from which a
// witness's instance had not yet recovered at the witness's time, and its later exits. Permanent exits
// come first. If there are none, it returns the witnesses.
func countedExits(witnesses, exits []*event) (counted []*event) {
	for _, x := range exits {
		beforeRecovery := func(w *event) bool { return sameInstance(x, w) && w.at < x.active.To }
		if slices.ContainsFunc(witnesses, beforeRecovery) {
			counted = append(counted, x)
		}
	}
	if len(counted) == 0 {
		return witnesses
	}
	slices.SortStableFunc(counted, func(a, b *event) int {
		return cmp.Or(trueFirst(a.isPermanent(), b.isPermanent()), byTime(a, b))
	})
	return counted
}

// isPermanent reports whether the consequences of e never end, as for an instance that does not come back.
func (e *event) isPermanent() bool { return e.active.To == never }

// streamLostAt estimates when a stream vanished, given when it was found missing. It returns the start of
// the first fault that the checker suspects, or else of the last fault before foundMissingAt.
func (t *timeline) streamLostAt(f Finding, foundMissingAt int64) int64 {
	from := foundMissingAt
	for _, fault := range t.faults {
		startedAt := fault.Decided
		if startedAt > foundMissingAt {
			break
		}
		from = startedAt
		if slices.Contains(f.Result.Suspects, fault.Name) {
			break
		}
	}
	return from
}
