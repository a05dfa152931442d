// Package promise judges the streams and consumers of a plan, each by what its own configuration
// promises.
//
//	objects, workloads, steps ──> observers ──> history ──> claims, and what was not examined
//
// This package decides what is observed and claimed. Package workload has the observers, which only
// record. Package check has the checkers.
package promise

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Promises are the parts of a plan that say what its streams and consumers promise.
type Promises struct {
	Objects   []workload.Object
	Workloads []load.Spec
	Steps     []engine.StepSpec
	Topology  cluster.Topology
	Account   string // the usual one, as nodes name it
	App       bool   // the user's application runs too

	AllowLoss       bool          // acknowledged messages may be lost
	FailedPublishes *int          // how many may fail; nil for any number
	CopiesComplete  []string      // copies that must be examined, or the run is inconclusive
	DeliveryGap     time.Duration // the longest that is allowed; 0 for any
}

const lossAllowed = "the plan allows lost messages"

// Check returns why a claim that the plan asks for cannot be made.
func (p Promises) Check() error {
	all := p.streams()
	var errs []error
	for _, name := range p.CopiesComplete {
		if why := all.whyNoCopy(name, p.AllowLoss); why != "" {
			errs = append(errs, fmt.Errorf("copies_complete names %s, but %s", name, why))
		}
	}
	for i, home := range p.homes() {
		w := p.Workloads[i]
		_, consumer, _ := strings.Cut(w.To, "/")
		s := all.find(p.place(w.Stream(), w.Account, home))
		if w.Do == load.Consume && (s == nil || !slices.Contains(s.consumers, consumer)) {
			errs = append(errs, fmt.Errorf("consume reads %s, but there is no such consumer; add it to 'consumers'", w.To))
		}
	}
	if p.FailedPublishes != nil && *p.FailedPublishes < 0 {
		errs = append(errs, fmt.Errorf("failed_publishes is %d, but must be 0 or more", *p.FailedPublishes))
	}
	if p.FailedPublishes != nil && !slices.ContainsFunc(all, func(s *stream) bool { return s.published }) {
		errs = append(errs, errors.New("failed_publishes has nothing to count; add the workload publish"))
	}
	if p.DeliveryGap > 0 && !p.App && !slices.ContainsFunc(all, func(s *stream) bool { return len(s.consumed) > 0 }) {
		errs = append(errs, errors.New("longest_delivery_gap has nothing to measure; add the workload consume"))
	}
	return errors.Join(errs...)
}

// whyNoCopy returns why no copy of that name can be compared with its origins, or "".
func (all streams) whyNoCopy(name string, allowLoss bool) string {
	i := slices.IndexFunc(all, func(s *stream) bool { return s.Use.Name == name && len(s.origins) > 0 })
	if i < 0 {
		return "no mirror and no stream with sources has that name"
	}
	for _, o := range all[i].origins {
		if all.originOf(all[i], o) == nil {
			return fmt.Sprintf("its origin %s is not among the streams, or is in another account or domain", o.Name)
		}
	}
	if allowLoss {
		return "it cannot be judged: " + lossAllowed
	}
	return ""
}

// Clients returns the clients that create the objects, those of the workloads, and the observers.
func (p Promises) Clients(ofLoad []workload.Workload) []workload.Workload {
	all := p.streams()
	var ws, lasting []workload.Workload
	if len(p.Objects) > 0 {
		ws = append(ws, &workload.Objects{List: p.objects()})
	}
	for _, w := range ofLoad {
		inner, scope := workload.Unwrap(w)
		if c, ok := inner.(*workload.Consume); ok {
			at := p.place(c.Stream, scope.Account, scope.At)
			at.domain = cmp.Or(scope.Domain, at.domain)
			if s := all.find(at); s != nil {
				c.Target = s.Target
			}
			if c.Ephemeral != nil {
				lasting = append(lasting, w)
				continue
			}
		}
		ws = append(ws, w)
	}
	var observed []workload.Observed
	for _, s := range all {
		observed = append(observed, s.Observed)
	}
	if len(observed) == 0 {
		return ws
	}
	// An ephemeral consumer needs its readers from before the first description until after the last.
	ws = append(ws, workload.Observe(observed)...)
	return slices.Insert(ws, len(ws)-1, lasting...)
}
