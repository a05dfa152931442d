package explore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
)

// This file searches near fixed bugs, because a new loss is often an old one with one thing changed. A
// neighbour is the regression script of a fixed membershipd bug with a few random changes.

// neighboursPercent is the share of clusters that run neighbours when other stages are enabled too.
const neighboursPercent = 15

// withNeighbours removes the script stage from o.Stages, and sets the share of clusters that run neighbours.
// The scripts are written for membershipd and bring their own nodes, requests and faults, so options that
// choose any of these disable neighbours.
func (s Setup) withNeighbours(o Options) (Options, error) {
	suits := s.job.Build.Kind.Server().HasControlAPI() && s.Experiment == "" && s.Nodes == 0 && o.FaultsFor == 0 &&
		len(slices.Concat(o.Verbs, o.Kinds, o.Workloads, o.Features, o.Topologies)) == 0
	named, others := slices.Contains(o.Stages, guest.Scripted), without(o.Stages, guest.Scripted)
	switch {
	case named && !suits:
		return o, fmt.Errorf("the stage %s is for membershipd, and chooses its own nodes, workloads and faults",
			guest.Scripted)
	case named && len(others) == 0:
		o.neighbours = 100
	case named, suits && len(others) == 0:
		o.neighbours = neighboursPercent
	}
	o.Stages = others
	return o, nil
}

// exploreNeighbours forms an empty cluster, and runs neighbours on copies of it.
func (e *explorer) exploreNeighbours(ctx context.Context, seed uint64) error {
	known, err := regressions.Scripts()
	if err != nil {
		return err
	}
	start := Start{Seed: seed, Stage: guest.Scripted, FaultsFor: Offset(maxFaultsFor)}
	p, err := newPlayer(ctx, e.Setup, start, Output{})
	if err != nil {
		return err
	}
	c := &search{player: p, visit: visit{all: &e.corpus.reached}, scripts: known}
	if !p.loaded {
		c.scripts, c.best.Start = nil, start
		return e.search(ctx, c, 1) // one run, whose claims report why the cluster did not start
	}
	return e.search(ctx, c, maxRuns)
}

// nextNeighbours runs the neighbours of one randomly picked script.
func (c *search) nextNeighbours(ctx context.Context, seed uint64, obs observer) (Result, error) {
	rng, start := rand.New(rand.NewPCG(seed, 5)), c.root.run.Start
	near := pick(rng, c.scripts).Mutations(rng, c.layout(start).Members())
	return c.repeat(ctx, Run{Start: start, Reseeds: []Reseed{{0, seed}}, script: &near}, obs)
}
