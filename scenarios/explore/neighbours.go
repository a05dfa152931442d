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
//
// A script is a fixed list of requests and faults. The explorer forms many simulated clusters, each in one stage:
// its state when the faults begin. The stage guest.StageScript is an empty cluster that runs a script.

// mixedNeighboursPercent is the share of clusters that run neighbours when other stages are enabled too.
const mixedNeighboursPercent = 15

// withNeighbours removes the script stage from o.Stages, and sets the share of clusters that run neighbours.
// The scripts are written for membershipd and bring their own nodes, requests and faults, so options that
// choose any of these disable neighbours.
func (s Setup) withNeighbours(o Options) (Options, error) {
	defaultCluster := s.Experiment == "" && s.Nodes == 0
	defaultOptions := o.FaultsFor == 0 && len(slices.Concat(o.Verbs, o.Workloads, o.Features, o.Topologies)) == 0
	isMembershipd := s.job.Build.Kind.Server().HasControlAPI()
	possible := isMembershipd && defaultCluster && defaultOptions
	requested := slices.Contains(o.Stages, guest.StageScript)
	otherStages := without(o.Stages, guest.StageScript)
	allStages := len(o.Stages) == 0
	switch {
	case requested && !possible:
		return o, fmt.Errorf("the stage %s requires membershipd, and allows no options for nodes, workloads or faults",
			guest.StageScript)
	case requested && len(otherStages) == 0:
		o.neighboursPercent = 100
	case requested, possible && allStages:
		o.neighboursPercent = mixedNeighboursPercent
	}
	o.Stages = otherStages
	return o, nil
}

// exploreNeighbours forms an empty cluster, and runs neighbours on copies of it.
func (e *explorer) exploreNeighbours(ctx context.Context, seed uint64) error {
	known, err := regressions.Scripts()
	if err != nil {
		return err
	}
	start := Start{Seed: seed, Stage: guest.StageScript, FaultsFor: Offset(maxFaultsFor)}
	p, err := newPlayer(ctx, e.Setup, start, Output{}) // forms the cluster, and keeps a snapshot of it as its root
	if err != nil {
		return err
	}
	c := &search{player: p, visit: visit{all: &e.corpus.reached}, scripts: known}
	if !p.loadStarted { // the harness ended before the cluster was ready
		c.scripts = nil
		c.best.Start = start
		return e.search(ctx, c, 1) // one run, whose claims report why the cluster did not start
	}
	return e.search(ctx, c, maxRuns)
}

// nextNeighbours runs the neighbours of one randomly picked script, in one run that branches from the snapshot.
func (c *search) nextNeighbours(ctx context.Context, seed uint64, obs observer) (Result, error) {
	rng := rand.New(rand.NewPCG(seed, neighbourSequence))
	start := c.root.run.Start
	near := pick(rng, c.scripts).Mutations(rng, c.layout(start).Members())
	return c.repeat(ctx, Run{Start: start, Reseeds: []Reseed{{At: 0, Seed: seed}}, script: &near}, obs)
}
