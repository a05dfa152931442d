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

const never = math.MaxInt64

// event is one thing that went wrong: a witness of a finding, or an exit.
type event struct {
	kind      kind
	at        int64          // when it was seen; never if the record does not say
	lasts     semantics.Span // in which it may have had consequences
	disturbed int64          // see [Exposure.At]

	// What it concerns, as far as that is known.
	instances, streams []string
	message            string

	exit    *conduct.Exit
	finding int // its index, unless the event is an exit
	witness check.Witness

	cause *event // nil if none explains it
}

// timeline is what a failed run saw.
type timeline struct {
	history  *history.History
	faults   []history.FaultRun
	findings []Finding
	flows    flows
	streams  map[string]*ledger.Stream // by target
	events   []*event                  // in the order of time
	shown    [][]*event                // by each finding: at least one, in the order of its evidence
	unsentAt map[occurrence]bool       // the events of the kind unsent
}

// occurrence identifies an event by its finding and its time.
type occurrence struct {
	finding int
	at      int64
}

func newTimeline(h *history.History, findings []Finding) *timeline {
	t := &timeline{history: h, faults: history.Faults(h), findings: findings, flows: flowsOf(h),
		streams: ledger.New(h).Streams, shown: make([][]*event, len(findings))}
	for i, f := range findings {
		streams := t.namesOf(streamsOf(f.Spec))
		for _, w := range slices.Concat(f.Result.Witnesses, f.Result.Further) {
			if w.At > 0 {
				t.shown[i] = append(t.shown[i], t.witnessed(i, streams, w))
			}
		}
		if len(t.shown[i]) == 0 {
			t.shown[i] = []*event{t.witnessed(i, streams, check.Witness{})}
		}
	}
	t.events = slices.Concat(t.shown...)
	t.unsentAt = map[occurrence]bool{}
	for _, e := range t.events {
		if e.kind == unsent {
			t.unsentAt[occurrence{e.finding, e.at}] = true
		}
	}
	exits := t.exits()
	for i, f := range findings {
		if f.ID == ClaimExits && !f.Warning {
			t.shown[i] = countedExits(t.shown[i], exits)
		}
	}
	t.events = append(t.events, exits...)
	slices.SortStableFunc(t.events, byTime)
	return t
}

func (t *timeline) isFailure(e *event) bool { return e.exit == nil && !t.findings[e.finding].Warning }
func (t *timeline) isWarning(e *event) bool { return e.exit == nil && t.findings[e.finding].Warning }

// witnessed makes an event of a finding whose claim names these streams.
func (t *timeline) witnessed(finding int, streams []string, w check.Witness) *event {
	f := t.findings[finding]
	e := &event{kind: kindOf(f), at: cmp.Or(w.At, never), finding: finding, witness: w, message: w.Message,
		instances: t.instancesOf(f, w), disturbed: w.At}
	e.lasts = semantics.Between(e.at, never)
	if !f.OfApp {
		e.streams = streams
	} else if w.Stream != "" {
		e.streams = []string{w.Stream}
	}
	if e.kind == streamLost {
		e.lasts.From = t.lostFrom(f, e.at)
	}
	return e
}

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

// namesOf returns the names by which traffic knows some targets. The messages of an application have a target of
// their own.
func (t *timeline) namesOf(targets []string) (names []string) {
	for _, target := range targets {
		if s := t.streams[target]; s != nil && s.App {
			target = s.Name
		}
		names = append(names, target)
	}
	return names
}

// exits returns those of the instances that some failure concerns. The end of a job or a driver explains nothing.
func (t *timeline) exits() (all []*event) {
	var names []string
	for _, e := range t.events {
		if t.isFailure(e) {
			names = append(names, e.instances...)
		}
	}
	slices.Sort(names)
	run := conduct.New(t.history, 0)
	for _, name := range slices.Compact(names) {
		for _, x := range run.Exits(name) {
			all = append(all, &event{kind: exited, at: x.At, lasts: semantics.Between(cmp.Or(x.Setback.At, x.At), x.Back),
				disturbed: x.Disturbed, instances: []string{name}, exit: &x})
		}
	}
	return all
}

// countedExits replaces the witnesses of [ClaimExits], which are the first failure of each instance, with the exits
// from then on. Those that were for good come first.
func countedExits(witnesses, exits []*event) (counted []*event) {
	for _, x := range exits {
		if slices.ContainsFunc(witnesses, func(w *event) bool { return sameInstance(x, w) && w.at < x.lasts.To }) {
			counted = append(counted, x)
		}
	}
	if len(counted) == 0 {
		return witnesses
	}
	slices.SortStableFunc(counted, func(a, b *event) int {
		return cmp.Or(trueFirst(a.forGood(), b.forGood()), byTime(a, b))
	})
	return counted
}

func (e *event) forGood() bool { return e.lasts.To == never }

// lostFrom is the earliest time at which a stream may have vanished: at the first suspect, or else at the last
// fault before the stream was missed.
func (t *timeline) lostFrom(f Finding, missed int64) int64 {
	from := missed
	for _, fault := range t.faults {
		if fault.Decided > missed {
			break
		}
		from = fault.Decided
		if slices.Contains(f.Result.Suspects, fault.Name) {
			break
		}
	}
	return from
}

// showsItsFault reports whether the time of some evidence says which fault led to it.
func (t *timeline) showsItsFault(f Finding, at int64) bool {
	if slices.Contains(needNoFault, f.Result.Code) {
		return false
	}
	afterFaults := !slices.ContainsFunc(t.faults, func(x history.FaultRun) bool { return at <= x.Until() })
	return !afterFaults || !t.isInspection(f, at)
}

// isInspection reports whether evidence has the time at which the test looked, and not that of the harm.
func (t *timeline) isInspection(f Finding, at int64) bool {
	h := t.history
	described := func(e history.Event) bool {
		if e.At != at {
			return false
		}
		_, ok := e.Metadata()
		return ok
	}
	return f.Spec.Checker == check.Measured{}.Name() ||
		slices.ContainsFunc(h.Events, described) ||
		slices.ContainsFunc(h.Drains, func(d history.Drain) bool { return d.At == at }) ||
		slices.ContainsFunc(h.Replicas, func(r history.Replica) bool { return r.At == at })
}
