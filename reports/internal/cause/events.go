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

// event is one thing that went wrong: a witness of a failure, or an exit.
type event struct {
	kind      kind
	at        int64          // when it was seen; never if the record does not say
	lasts     semantics.Span // in which it may have had consequences
	disturbed int64          // see [Chain.Disturbed]

	// What it concerns, as far as that is known.
	instances, streams []string
	message            string

	exit    *conduct.Exit
	failure int // its index, unless the event is an exit
}

// timeline is what a failed run saw.
type timeline struct {
	history  *history.History
	faults   []history.FaultRun
	failures []Failure
	flows    flows
	streams  map[string]*ledger.Stream // by target
	events   []*event                  // in the order of time
	shown    [][]*event                // by each failure: at least one, in the order of its evidence
}

func newTimeline(h *history.History, failures []Failure) *timeline {
	t := &timeline{history: h, faults: history.Faults(h), failures: failures, flows: flowsOf(h),
		streams: ledger.New(h).Streams, shown: make([][]*event, len(failures))}
	for i, f := range failures {
		for _, w := range f.Result.Witnesses {
			if w.At > 0 {
				t.shown[i] = append(t.shown[i], t.witnessed(i, w))
			}
		}
		if len(t.shown[i]) == 0 {
			t.shown[i] = []*event{t.witnessed(i, check.Witness{})}
		}
	}
	t.events = slices.Concat(t.shown...)
	exits := t.exits()
	for i, f := range failures {
		if f.ID == ClaimExits {
			t.shown[i] = countedExits(t.shown[i], exits)
		}
	}
	t.events = append(t.events, exits...)
	slices.SortStableFunc(t.events, byTime)
	return t
}

func (t *timeline) witnessed(failure int, w check.Witness) *event {
	f := t.failures[failure]
	e := &event{kind: kindOf(f), at: cmp.Or(w.At, never), failure: failure, message: w.Message,
		instances: t.instancesOf(f, w)}
	e.lasts = semantics.Between(e.at, never)
	if !f.OfApp {
		e.streams = t.namesOf(streamsOf(f.Spec))
	} else if w.Stream != "" {
		e.streams = []string{w.Stream}
	}
	if e.kind == streamLost {
		e.lasts.From = t.lostFrom(f, e.at)
	}
	if t.showsItsFault(f, w.At) {
		e.disturbed = w.At
	}
	return e
}

func (t *timeline) instancesOf(f Failure, w check.Witness) (names []string) {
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
		names = append(names, e.instances...)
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
func (t *timeline) lostFrom(f Failure, missed int64) int64 {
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
func (t *timeline) showsItsFault(f Failure, at int64) bool {
	if slices.Contains(needNoFault, f.Result.Code) {
		return false
	}
	afterFaults := !slices.ContainsFunc(t.faults, func(x history.FaultRun) bool { return at <= x.Until() })
	return !afterFaults || !t.isInspection(f, at)
}

// isInspection reports whether evidence has the time at which the test looked, and not that of the harm.
func (t *timeline) isInspection(f Failure, at int64) bool {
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
