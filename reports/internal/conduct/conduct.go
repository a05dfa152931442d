package conduct

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This package checks how the user's application behaved under faults, from the traffic that a proxy recorded between
// it and NATS: one record for each publish, delivery, ack, connect and so on. This file has what all checks share: the
// index of that traffic, and the types of their results.
//
// An instance is one replica of the application. Times are nanoseconds since the run began.

// A Report is the result of one check.
type Report struct {
	Examined        int    // how many messages, connections or exits were checked; 0 if none
	Summary         string // the text to show if no finding is proven
	WhyInconclusive string // why the check cannot be made; "" if it can
	Findings        []*Finding
	Untested        []Evidence // readers that were not checked, because no message tested them
}

// A Finding collects the occurrences of one kind of mistake. A report also lists the findings that
// never occurred, with a Count of 0.
type Finding struct {
	Code     string // identifies the kind of mistake
	Proven   bool   // an occurrence fails the check; otherwise it is only a warning
	What     string // the words after the count, with {singular|plural} forms: "{message was|messages were} lost"
	Fix      string // advice for the application's developer
	Count    int
	Evidence []Evidence // one per occurrence
}

// Sentence describes the finding with its count, such as "2 messages were lost."
func (f *Finding) Sentence() string { return text.Count(f.Count, f.What) + "." }

// Evidence describes one occurrence of a mistake.
type Evidence struct {
	Place
	Text string
}

// A Place says when a mistake occurred and what it concerns. Unknown fields are empty. Package cause
// uses places to link failures to each other and to faults.
type Place struct {
	At               int64
	Instance, Stream string
	Message          string // identifies the message; see placeOf
}

// placeOf returns the time, instance, stream and message of a record. A message is identified by the unique value that
// the harness put into the request that caused it. Failing that, it is identified by a key, such as an order ID, that
// one of the user's rules extracted.
func placeOf(x *traffic) Place {
	p := Place{At: x.At, Instance: x.Instance, Stream: x.Stream}
	if len(x.Values) > 0 {
		p.Message = x.Values[0]
	} else if len(x.Keys) > 0 {
		p.Message = x.Keys[0].Value
	}
	return p
}

func (p Place) withTime(t int64) Place {
	p.At = t
	return p
}

// withStream sets the stream, which the record of a publish lacks if no stream responded.
func (p Place) withStream(stream string) Place {
	p.Stream = stream
	return p
}

// minOccurrences is how many occurrences the heuristics need before they treat a behaviour as regular.
const minOccurrences = 5

// newFailure registers a finding that fails the claim if it occurs. Tests find the calls of newFailure and newWarning
// by name, to list the codes and to check that each fix is in fixes.go.
func (r *Report) newFailure(code, what, fix string) *Finding {
	f := r.newWarning(code, what, fix)
	f.Proven = true
	return f
}

// newWarning registers a finding that is only a warning.
func (r *Report) newWarning(code, what, fix string) *Finding {
	f := &Finding{Code: code, What: what, Fix: fix}
	r.Findings = append(r.Findings, f)
	return f
}

func (f *Finding) add(at int64, format string, args ...any) { f.addAt(Place{At: at}, format, args...) }

// addAt records an occurrence with its full place, so that package cause can link it to other failures.
func (f *Finding) addAt(p Place, format string, args ...any) {
	f.addEvidence(Evidence{Place: p, Text: text.Sprintf(format, args...)})
}

func (f *Finding) addEvidence(e Evidence) {
	f.Count++
	f.Evidence = append(f.Evidence, e)
}

// Times in a history are in nanoseconds.
const second = int64(time.Second)

func seconds(t int64) string { return fmt.Sprintf("%.2f s", float64(t)/float64(second)) }

type traffic = history.Traffic

// A Run is the traffic of a history, indexed for the checks.
type Run struct {
	history     *history.History
	gracePeriod int64
	end         int64
	truncated   bool // recording stopped at history.MaxTraffic, before the end of the run

	byKind          map[history.TrafficKind][]*traffic // sorted by time
	processes       map[string][]*process              // by instance
	streams         map[string]*history.State
	consumers       map[consumer]*history.State
	faults          spans
	unstablePeriods spans           // the faults, each extended by semantics.AppAftermath
	dependencies    map[string]bool // see [Dependencies]
	outages         spans           // the faults on dependencies
	deliveries      []*delivery
	acksInFaults    map[*traffic]*traffic // delivery -> its ack, nak or term, if sent during a fault
	messageFaults   []history.FaultRun    // faults that hit one message; Decided is that record's time
}

// A process is one execution of an instance, from its start to its exit.
type process struct {
	start, end int64
	endedBy    string // history.ByApplication or ByHarness; "" if it still runs at the end
}

type consumer struct{ stream, name string }

func consumerOf(x *traffic) consumer { return consumer{x.Stream, x.Consumer} }

func (c consumer) String() string { return c.stream + "/" + c.name }

// New indexes a history for the checks. gracePeriod is the fault-free time that an application gets to
// retry a publish, finish its work or reconnect.
func New(h *history.History, gracePeriod time.Duration) *Run {
	r := &Run{history: h, gracePeriod: int64(gracePeriod), byKind: map[history.TrafficKind][]*traffic{},
		processes: map[string][]*process{}, streams: map[string]*history.State{}, consumers: map[consumer]*history.State{}}
	for _, x := range h.Traffic {
		r.byKind[x.Kind] = append(r.byKind[x.Kind], x)
		r.end = max(r.end, x.At, x.Done)
		switch {
		case x.State == nil:
		case x.Kind == history.AppStream:
			r.streams[x.Stream] = x.State
		case x.Kind == history.AppConsumer:
			r.consumers[consumerOf(x)] = x.State
		}
	}
	for _, all := range r.byKind {
		slices.SortStableFunc(all, byTime)
	}
	// An explicit end overrides the time of the last record. AppFull comes last and so wins, because nothing is known
	// after the recording stopped.
	for _, x := range slices.Concat(r.records(history.AppEnd), r.records(history.AppFull)) {
		r.end = x.At
		r.truncated = x.Kind == history.AppFull
	}
	r.dependencies = Dependencies(h)
	for _, f := range history.Faults(h) {
		began := f.Decided // when the harness decided to inject it
		if HitsDependency(f, r.dependencies) {
			r.outages = append(r.outages, between(began, f.Until()))
		}
		r.faults = append(r.faults, between(began, f.Until()))
		r.unstablePeriods = append(r.unstablePeriods, between(began, f.Until()+semantics.AppAftermath))
		// A fault on a single message is decided and takes effect at the same instant.
		if f.InForce == f.Decided {
			r.messageFaults = append(r.messageFaults, f)
		}
	}
	r.faults = r.faults.Merged()
	r.outages = r.outages.Merged()
	r.unstablePeriods = r.unstablePeriods.Merged()
	r.findProcesses()
	r.findDeliveries()
	return r
}

func byTime(a, b *traffic) int { return cmp.Compare(a.At, b.At) }

// records returns the traffic of the given kinds, sorted by time. For a single kind the slice is shared,
// and must not be modified.
func (r *Run) records(kinds ...history.TrafficKind) (all []*traffic) {
	if len(kinds) == 1 {
		return r.byKind[kinds[0]]
	}
	for _, kind := range kinds {
		all = append(all, r.byKind[kind]...)
	}
	slices.SortStableFunc(all, byTime)
	return all
}

// findProcesses fills r.processes from the recorded starts and exits. It ignores exits from r.end on, which are
// outside the checked part of the run.
func (r *Run) findProcesses() {
	for _, x := range r.records(history.AppStart, history.AppExit) {
		if x.Kind == history.AppStart {
			r.processes[x.Instance] = append(r.processes[x.Instance], &process{start: x.At, end: r.end})
			continue
		}
		r.ensureProcess(x.Instance)
		if exited := r.processOf(x); x.At < r.end {
			exited.end, exited.endedBy = x.At, x.By
		}
	}
	for _, x := range r.history.Traffic {
		r.ensureProcess(x.Instance)
	}
}

// ensureProcess assumes one process for the whole run if an instance has no recorded start.
func (r *Run) ensureProcess(instance string) {
	if len(r.processes[instance]) == 0 {
		r.processes[instance] = []*process{{end: r.end}}
	}
}

// processOf returns the process in which x happened. The instance of x must appear in the history.
func (r *Run) processOf(x *traffic) *process {
	processes := r.processes[x.Instance]
	// Find the first process that started after x. The one before it is the process of x.
	next, _ := slices.BinarySearchFunc(processes, x.At+1, func(p *process, t int64) int { return cmp.Compare(p.start, t) })
	return processes[max(next-1, 0)]
}

// hadGracePeriod reports whether the time between from and to includes an uninterrupted fault-free grace
// period. Checks call it before they blame the application for something that it has not done yet.
func (r *Run) hadGracePeriod(from, to int64) bool {
	return from <= to && r.faults.LongestGap(between(from, to)) >= r.gracePeriod
}

// pauseSpans returns when each instance was frozen by a fault. Each span starts slowAckThreshold early, to cover
// calls in flight, and is extended by after.
func (r *Run) pauseSpans(after int64) spansByInstance {
	times := spansByInstance{}
	for _, f := range history.Faults(r.history) {
		if f.Kind == "pause-app" && len(f.Nodes) == 1 { // for this fault, Nodes holds instances
			times.add(f.Nodes[0], between(f.Decided-slowAckThreshold, f.Until()+after))
		}
	}
	return times.merged()
}

// orderedMap is a map that iterates in insertion order, so that a history always gives the same report.
type orderedMap[K comparable, V any] struct {
	keys  []K
	byKey map[K]*V
}

// getOrCreate returns the value for k, and inserts a zero value if k is new.
func (g *orderedMap[K, V]) getOrCreate(k K) *V {
	if g.byKey[k] == nil {
		if g.byKey == nil {
			g.byKey = map[K]*V{}
		}
		g.keys = append(g.keys, k)
		g.byKey[k] = new(V)
	}
	return g.byKey[k]
}

func (g *orderedMap[K, V]) all(yield func(K, *V) bool) {
	for _, k := range g.keys {
		if !yield(k, g.byKey[k]) {
			return
		}
	}
}

func matchesAny(filters []string, subject string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return history.Matches(filter, subject) })
}
