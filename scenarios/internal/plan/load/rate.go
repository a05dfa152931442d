package load

import (
	"cmp"
	"context"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// volume has the options that say how much a workload does.
type volume struct{ Rate, Clients, Size float64 }

func (s Spec) volume() volume { return peek[volume](s.Args) }

func (s Spec) defaultVolume() volume {
	d, _ := Lookup(s.Do)
	return With(s.Do, s.To, d.defaults.Interface()).volume()
}

// Thinned reports whether the clients of a valid spec work at a default pace, which the simulation lowers.
func (s Spec) Thinned() bool {
	d, _ := Lookup(s.Do)
	return s.volume().Rate == 0 && (s.defaultVolume().Rate > 0 || !d.RunsOn(cluster.NATSServer))
}

// PerSecond estimates the operations and bytes that the rate of a valid spec asks for; 0 if it states none.
func (s Spec) PerSecond() (ops, bytes float64) {
	given, usual := s.volume(), s.defaultVolume()
	ops = given.Rate * cmp.Or(given.Clients, usual.Clients, 1)
	return ops, ops * cmp.Or(given.Size, usual.Size)
}

// fullRate is a workload that ignores the density of the run.
type fullRate struct{ workload.Workload }

func (w fullRate) Unwrap() workload.Workload { return w.Workload }

func (w fullRate) Setup(ctx context.Context, e *workload.Env) error {
	return w.Workload.Setup(ctx, dense(e))
}

func (w fullRate) Run(ctx context.Context, e *workload.Env) error {
	return w.Workload.Run(ctx, dense(e))
}

func dense(e *workload.Env) *workload.Env {
	e = e.In(e.Scope())
	e.Density = 0
	return e
}
