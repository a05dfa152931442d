package faults

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

type group struct {
	name  string
	parts []Fault
}

// Group combines faults into one. It injects them in order and heals them in reverse. The group is
// in force when all of them are.
func Group(name string, faults ...Fault) Fault { return &group{name: name, parts: faults} }

// Name is the name that the group was given.
func (g *group) Name() string { return g.name }

// Victims are the victims of all parts.
func (g *group) Victims() []cluster.NodeID { return union(g.parts, Fault.Victims) }

// Needs lists the capabilities that a backend must have.
func (g *group) Needs() []cluster.Capability { return union(g.parts, Fault.Needs) }

func union[T comparable](parts []Fault, of func(Fault) []T) []T {
	var out []T
	for _, p := range parts {
		for _, v := range of(p) {
			if !slices.Contains(out, v) {
				out = append(out, v)
			}
		}
	}
	return out
}

// Inject stops at the first part that fails.
func (g *group) Inject(ctx context.Context, c cluster.Cluster) error {
	if len(g.parts) == 0 {
		return ErrNoVictims
	}
	for _, p := range g.parts {
		if err := p.Inject(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (g *group) remember(ctx context.Context, c cluster.Cluster) error {
	for _, p := range g.parts {
		if err := remember(ctx, c, p); err != nil {
			return err
		}
	}
	return nil
}

// Heal heals every part, even if another one fails.
func (g *group) Heal(ctx context.Context, c cluster.Cluster) error {
	var errs []error
	for _, p := range slices.Backward(g.parts) {
		errs = append(errs, p.Heal(ctx, c))
	}
	return errors.Join(errs...)
}

// InForce probes every part.
func (g *group) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	if len(g.parts) == 0 {
		return Observation{}, ErrNoVictims
	}
	var seen []Observation
	for _, p := range g.parts {
		o, err := p.InForce(ctx, c)
		if err != nil {
			return o, err
		}
		seen = append(seen, o)
	}
	o := g.merge(seen)
	some := slices.ContainsFunc(seen, func(s Observation) bool { return s.InForce || s.Partial })
	o.InForce = !slices.ContainsFunc(seen, func(s Observation) bool { return !s.InForce })
	o.Partial = some && !o.InForce
	return o, nil
}

// ProbeOthers asks every part about the nodes that no part hits.
func (g *group) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	exclude = slices.Concat(g.Victims(), exclude)
	var seen []Observation
	for _, p := range g.parts {
		o, ok, err := p.ProbeOthers(ctx, c, exclude...)
		if err != nil {
			return o, false, err
		}
		if ok {
			seen = append(seen, o)
		}
	}
	o := g.merge(seen)
	o.InForce = slices.ContainsFunc(seen, func(s Observation) bool { return s.InForce })
	return o, len(seen) > 0, nil
}

// merge joins details and figures. A figure that several parts have gets the name of its part.
func (g *group) merge(seen []Observation) Observation {
	o := Observation{Figures: map[string]float64{}}
	var details []string
	for i, s := range seen {
		if i == 0 || s.Since < o.Since {
			o.Since = s.Since
		}
		details = append(details, s.Detail)
		for k, v := range s.Figures {
			if _, taken := o.Figures[k]; taken && i < len(g.parts) {
				k = g.parts[i].Name() + "." + k
			}
			o.Figures[k] = v
		}
	}
	o.Detail = strings.Join(details, "; ")
	return o
}

func (g *group) fits(t Target, top cluster.Topology) error {
	for _, p := range g.parts {
		if p, ok := p.(topologyChecker); ok {
			if err := p.fits(t, top); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *group) refreshRules(ctx context.Context, c cluster.Cluster) error {
	return refreshAllRules(ctx, c, g.parts)
}
