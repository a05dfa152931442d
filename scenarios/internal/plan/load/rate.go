package load

import (
	"cmp"
	"context"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// A simulation lowers the clients' rates by a factor, [workload.Env.Density], because each
// operation is expensive there. This file exempts the workloads for which a plan states a rate.

// volume holds the options that determine how much traffic a workload generates.
type volume struct{ Rate, Clients, Size float64 }

// volume returns the options as the plan gives them, with 0 for those that it omits.
func (s Spec) volume() volume { return decodeLeniently[volume](s.Args) }

// defaultVolume returns the default options of the spec's workload.
func (s Spec) defaultVolume() volume {
	workloadName, target := s.Do, s.To
	d, _ := Lookup(workloadName)
	return NewSpec(workloadName, target, d.defaults.Interface()).volume()
}

// UsesDefaultRate reports whether the spec's clients run at a default rate, which a simulation lowers. The
// spec must be valid.
func (s Spec) UsesDefaultRate() bool {
	d, _ := Lookup(s.Do)
	// A workload that runs only on membershipd counts as having a default rate, even without a rate
	// option.
	return s.volume().Rate == 0 && (s.defaultVolume().Rate > 0 || !d.RunsOn(cluster.NATSServer))
}

// PerSecond estimates the operations and bytes per second that a valid spec asks for. Both are 0 if
// the spec states no rate.
func (s Spec) PerSecond() (ops, bytes float64) {
	given, usual := s.volume(), s.defaultVolume()
	ops = given.Rate * cmp.Or(given.Clients, usual.Clients, 1)
	return ops, ops * cmp.Or(given.Size, usual.Size)
}

// fullRate wraps a workload so that it ignores [workload.Env.Density].
type fullRate struct{ workload.Workload }

func (w fullRate) Unwrap() workload.Workload { return w.Workload }

func (w fullRate) Setup(ctx context.Context, e *workload.Env) error {
	return w.Workload.Setup(ctx, atFullRate(e))
}

func (w fullRate) Run(ctx context.Context, e *workload.Env) error {
	return w.Workload.Run(ctx, atFullRate(e))
}

// atFullRate returns a copy of e that does not lower rates.
func atFullRate(e *workload.Env) *workload.Env {
	e = e.In(e.Scope()) // a copy with the same scope
	e.Density = 0       // no scaling
	return e
}
