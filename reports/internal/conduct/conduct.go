// Package conduct finds the usual mistakes of NATS applications in their recorded traffic.
//
// Traffic does not show what a program meant. So each check keeps apart what the record proves from
// what it only suggests, and blames no program for what it had no time to mend.
package conduct

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Report is the result of one check.
type Report struct {
	Examined int    // publishes, deliveries or connections; 0 if there was nothing to judge
	Summary  string // what holds if nothing is proven
	Doubt    string // why the check cannot be made; "" if it can
	Findings []*Finding
	Untested []Evidence // what is not examined, because nothing could have shown its mistake
}

// Finding is one kind of mistake.
type Finding struct {
	Code     string
	Proven   bool
	What     string // as a heading for the count: "Messages stored twice"
	Fix      string
	Count    int
	Evidence []Evidence // of each occurrence
}

// Evidence tells of one occurrence.
type Evidence struct {
	Place
	Text string
}

// Place is the time of an occurrence, and what it concerns as far as that is known.
type Place struct {
	At               int64
	Instance, Stream string
	Message          string // the unique value of its request, or else the key of a rule
}

func placeOf(x *traffic) Place {
	p := Place{At: x.At, Instance: x.Instance, Stream: x.Stream}
	if len(x.Values) > 0 {
		p.Message = x.Values[0]
	} else if len(x.Keys) > 0 {
		p.Message = x.Keys[0].Value
	}
	return p
}

func (p Place) at(t int64) Place {
	p.At = t
	return p
}

// in names the stream of a publish that none has answered.
func (p Place) in(stream string) Place {
	p.Stream = stream
	return p
}

const several = 5 // times are a habit

func (r *Report) proof(code, what, fix string) *Finding {
	f := r.hint(code, what, fix)
	f.Proven = true
	return f
}

func (r *Report) hint(code, what, fix string) *Finding {
	f := &Finding{Code: code, What: what, Fix: fix}
	r.Findings = append(r.Findings, f)
	return f
}

func (f *Finding) add(at int64, format string, args ...any) { f.addAt(Place{At: at}, format, args...) }

// addAt is for evidence that may explain another failure, or follow from one.
func (f *Finding) addAt(p Place, format string, args ...any) {
	f.addEvidence(Evidence{p, fmt.Sprintf(format, args...)})
}

func (f *Finding) addEvidence(e Evidence) {
	f.Count++
	f.Evidence = append(f.Evidence, e)
}

// Times in a record are in ns.
const second = int64(time.Second)

func seconds(t int64) string { return fmt.Sprintf("%.2f s", float64(t)/float64(second)) }

type traffic = history.Traffic

// Run is the traffic of a history, prepared for the checks.
type Run struct {
	history  *history.History
	patience int64
	end      int64
	full     bool // the record ends before the run did

	byKind    map[history.TrafficKind][]*traffic // in the order of time
	lives     map[string][]*life                 // by instance
	streams   map[string]*history.State
	consumers map[consumer]*history.State
	faults    spans
	disturbed spans // by faults and their aftermath
	work      []*work
	answers   map[*traffic]*traffic // to deliveries, during faults
	aimed     []history.FaultRun    // that struck one message; they have its time
}

// life is the time from a start of an instance to its exit.
type life struct {
	start, end int64
	endedBy    string // "" if it runs at the end
}

type consumer struct{ stream, name string }

func consumerOf(x *traffic) consumer { return consumer{x.Stream, x.Consumer} }

func (c consumer) String() string { return c.stream + "/" + c.name }

// New prepares a history. patience is the time without faults that an application gets to repeat a
// publish, to finish its work or to reconnect.
func New(h *history.History, patience time.Duration) *Run {
	r := &Run{history: h, patience: int64(patience), byKind: map[history.TrafficKind][]*traffic{},
		lives: map[string][]*life{}, streams: map[string]*history.State{}, consumers: map[consumer]*history.State{}}
	for _, x := range h.Traffic {
		r.byKind[x.Kind], r.end = append(r.byKind[x.Kind], x), max(r.end, x.At, x.Done)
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
	for _, x := range slices.Concat(r.of(history.AppEnd), r.of(history.AppFull)) {
		r.end, r.full = x.At, x.Kind == history.AppFull
	}
	for _, f := range history.Faults(h) {
		r.faults = append(r.faults, between(f.Decided, f.Until()))
		r.disturbed = append(r.disturbed, between(f.Decided, f.Until()+semantics.AppAftermath))
		if f.InForce == f.Decided {
			r.aimed = append(r.aimed, f)
		}
	}
	r.faults, r.disturbed = r.faults.Merged(), r.disturbed.Merged()
	r.findLives()
	r.findWork()
	return r
}

func byTime(a, b *traffic) int { return cmp.Compare(a.At, b.At) }

// of returns the records of some kinds in the order of time.
func (r *Run) of(kinds ...history.TrafficKind) (all []*traffic) {
	if len(kinds) == 1 {
		return r.byKind[kinds[0]]
	}
	for _, kind := range kinds {
		all = append(all, r.byKind[kind]...)
	}
	slices.SortStableFunc(all, byTime)
	return all
}

func (r *Run) findLives() {
	for _, x := range r.of(history.AppStart, history.AppExit) {
		if x.Kind == history.AppStart {
			r.lives[x.Instance] = append(r.lives[x.Instance], &life{start: x.At, end: r.end})
			continue
		}
		r.ensureLife(x.Instance)
		if l := r.lifeOf(x); x.At < r.end {
			l.end, l.endedBy = x.At, x.By
		}
	}
	for _, x := range r.history.Traffic {
		r.ensureLife(x.Instance)
	}
}

// ensureLife gives one life to a program that the harness did not start.
func (r *Run) ensureLife(instance string) {
	if len(r.lives[instance]) == 0 {
		r.lives[instance] = []*life{{end: r.end}}
	}
}

// lifeOf returns the life in which x happened. Its instance must have traffic in the record.
func (r *Run) lifeOf(x *traffic) *life {
	lives := r.lives[x.Instance]
	next, _ := slices.BinarySearchFunc(lives, x.At+1, func(l *life, t int64) int { return cmp.Compare(l.start, t) })
	return lives[max(next-1, 0)]
}

// hadTime reports whether the patience passed in one piece, without a fault, between two times.
func (r *Run) hadTime(from, to int64) bool {
	return from <= to && r.faults.LongestGap(between(from, to)) >= r.patience
}

// paused returns the times in which instances were frozen, and some time after them.
func (r *Run) paused(after int64) spansBy {
	times := spansBy{}
	for _, f := range history.Faults(r.history) {
		if f.Kind == "pause-app" && len(f.Nodes) == 1 {
			times.add(f.Nodes[0], between(f.Decided-slowAck, f.Until()+after))
		}
	}
	return times.merged()
}

// groups is a map that remembers the order of its keys, so that equal records give equal reports.
type groups[K comparable, V any] struct {
	keys []K
	by   map[K]*V
}

// at adds a zero value for a new key.
func (g *groups[K, V]) at(k K) *V {
	if g.by[k] == nil {
		if g.by == nil {
			g.by = map[K]*V{}
		}
		g.keys, g.by[k] = append(g.keys, k), new(V)
	}
	return g.by[k]
}

func (g *groups[K, V]) all(yield func(K, *V) bool) {
	for _, k := range g.keys {
		if !yield(k, g.by[k]) {
			return
		}
	}
}

func matchesAny(filters []string, subject string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return history.Matches(filter, subject) })
}
