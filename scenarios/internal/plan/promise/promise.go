// Package promise derives claims about a plan's streams and consumers from their configuration.
//
// A claim is a statement about a run that a checker verifies against the recorded history. A
// workload's own claims usually assume that nothing else removes messages. A user's stream may have
// limits, a retention policy, mirrors or sources, and the plan's steps may purge or reconfigure it.
// What such a stream must keep and deliver, its promise, depends on all of these.
//
// The package is used at three points of a run:
//
//   - Before it, [Promises.Check] rejects a plan that asks for a claim that cannot be made.
//   - At the start, [Promises.Clients] adds observers: clients from package workload that record
//     each stream's configuration and contents.
//   - At the end, [Promises.Claims] selects checkers from package check. Where the history cannot
//     support a claim, it reports that part as not checked, with the reason.
//
// Claims are derived again when a stored run is verified, and must then equal those that the run
// made. A new claim must therefore depend on something that older histories lack; see history_v04.go.
//
// A copy is a mirror or a stream with sources, and its origins are the streams that it copies from.
// A stream's target is its name in the history, which includes the account or the JetStream domain
// where that is needed to make it unique.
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

// Promises holds the parts of a plan that determine what its streams and consumers must guarantee.
type Promises struct {
	Objects   []workload.Object
	Workloads []load.Spec
	Steps     []engine.StepSpec
	Topology  cluster.Topology
	Account   string // the default account, under the name that the nodes use
	App       bool   // the user's application runs too

	AllowLoss       bool          // acknowledged messages may be lost
	FailedPublishes *int          // the maximum number of failed publishes; nil for no limit
	CopiesComplete  []string      // mirrors and sourcing streams that must be checked, or the run is inconclusive
	DeliveryGap     time.Duration // the longest that a consumer may go without a delivery; 0 for no limit
}

const lossAllowed = "the plan allows lost messages"

// Check returns an error for each claim that the plan asks for but that cannot be made.
func (p Promises) Check() error {
	all := p.streams()
	var errs []error
	for _, name := range p.CopiesComplete {
		if why := all.whyCopyUncheckable(name, p.AllowLoss); why != "" {
			errs = append(errs, fmt.Errorf("copies_complete names %s, but %s", name, why))
		}
	}
	for i, home := range p.homes() {
		w := p.Workloads[i]
		_, consumer, _ := strings.Cut(w.To, "/")
		s := all.find(p.streamID(w.Stream(), w.Account, home))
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
	if p.DeliveryGap > 0 && !p.App && !slices.ContainsFunc(all, func(s *stream) bool { return len(s.readConsumers) > 0 }) {
		errs = append(errs, errors.New("longest_delivery_gap has nothing to measure; add the workload consume"))
	}
	return errors.Join(errs...)
}

// whyCopyUncheckable returns why the named mirror or sourcing stream cannot be compared with its
// origins, or "" if it can.
func (all streams) whyCopyUncheckable(name string, allowLoss bool) string {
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
		return "it cannot be checked: " + lossAllowed
	}
	return ""
}

// Clients returns all clients of a run, in order: the client that creates the plan's objects, the
// workloads' clients, and the observers. It also sets the Target of each consume client to its
// stream's name in the history.
func (p Promises) Clients(workloadClients []workload.Workload) []workload.Workload {
	all := p.streams()
	var ws, ephemeralReaders []workload.Workload
	if len(p.Objects) > 0 {
		ws = append(ws, &workload.Objects{List: p.objects()})
	}
	for _, w := range workloadClients {
		inner, scope := workload.Unwrap(w)
		if c, ok := inner.(*workload.Consume); ok {
			at := p.streamID(c.Stream, scope.Account, scope.At)
			at.domain = cmp.Or(scope.Domain, at.domain)
			if s := all.find(at); s != nil {
				c.Target = s.Target
			}
			if c.Ephemeral != nil {
				ephemeralReaders = append(ephemeralReaders, w)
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
	// The server deletes an ephemeral consumer that nobody reads, so its readers must be active from
	// before the observers first describe it until after they last do. Clients are set up and drained
	// in order, so the readers go just before the last observer.
	ws = append(ws, workload.Observe(observed)...)
	return slices.Insert(ws, len(ws)-1, ephemeralReaders...)
}
