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
type event struct {
	kind      kind
	at        int64          // when it was observed; never if that is unknown
	active    semantics.Span // when it can have had consequences
	exposedAt int64          // the time at which to look for an active fault; see [Exposure.At]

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
	unsentAt  map[occurrence]bool       // the events of kind unsent
}

// occurrence identifies an event by its finding and its time.
type occurrence struct {
	finding int
	at      int64
}

func newTimeline(h *history.History, findings []Finding) *timeline {
	t := &timeline{history: h, faults: history.Faults(h), findings: findings, flows: flowsOf(h),
		streams: ledger.New(h).Streams, byFinding: make([][]*event, len(findings))}
	for i, f := range findings {
		streams := t.namesOf(streamsOf(f.Spec))
		for _, w := range slices.Concat(f.Result.Witnesses, f.Result.Further) {
			if w.At > 0 { // 0 means that the witness has no time
				t.byFinding[i] = append(t.byFinding[i], t.newEvent(i, streams, w))
			}
		}
		if len(t.byFinding[i]) == 0 {
			t.byFinding[i] = []*event{t.newEvent(i, streams, check.Witness{})}
		}
	}
	t.events = slices.Concat(t.byFinding...)
	t.unsentAt = map[occurrence]bool{}
	for _, e := range t.events {
		if e.kind == unsent {
			t.unsentAt[occurrence{e.finding, e.at}] = true
		}
	}
	exits := t.exits()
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

// newEvent returns the event for a finding's witness. streams are the streams that its claim names.
func (t *timeline) newEvent(finding int, streams []string, w check.Witness) *event {
	f := t.findings[finding]
	e := &event{kind: kindOf(f), at: cmp.Or(w.At, never), finding: finding, witness: w, message: w.Message,
		instances: t.instancesOf(f, w), exposedAt: w.At}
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

// instancesOf returns the instances that a witness concerns. If the witness of a lifecycle claim names
// none, they are looked up in the history by its time.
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

// namesOf translates targets into the stream names that traffic records use. The two differ for the
// application's streams.
func (t *timeline) namesOf(targets []string) (names []string) {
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
				active: semantics.Between(cmp.Or(x.Setback.At, x.At), x.RecoveredAt), exposedAt: x.DisturbedAt,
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
		if slices.ContainsFunc(witnesses, func(w *event) bool { return sameInstance(x, w) && w.at < x.active.To }) {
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

func (e *event) isPermanent() bool { return e.active.To == never }

// streamLostAt estimates when a stream vanished, given when it was found missing. It returns the start of
// the first fault that the checker suspects, or else of the last fault before missed.
func (t *timeline) streamLostAt(f Finding, missed int64) int64 {
	from := missed
	for _, fault := range t.faults {
		startedAt := fault.Decided
		if startedAt > missed {
			break
		}
		from = startedAt
		if slices.Contains(f.Result.Suspects, fault.Name) {
			break
		}
	}
	return from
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
	// Measurements, descriptions of a stream, read-backs (Drains) and reports of replicas are all inspections.
	return f.Spec.Checker == check.Measured{}.Name() ||
		slices.ContainsFunc(h.Events, described) ||
		slices.ContainsFunc(h.Drains, func(d history.Drain) bool { return d.At == at }) ||
		slices.ContainsFunc(h.Replicas, func(r history.Replica) bool { return r.At == at })
}
