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

func (s Spec) volume() volume { return peek[volume](s.Args) }

func (s Spec) defaultVolume() volume {
	d, _ := Lookup(s.Do)
	return With(s.Do, s.To, d.defaults.Interface()).volume()
}

// Thinned reports whether the spec's clients run at a default rate, which a simulation lowers. The
// spec must be valid.
func (s Spec) Thinned() bool {
	d, _ := Lookup(s.Do)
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
	e = e.In(e.Scope())
	e.Density = 0
	return e
}
