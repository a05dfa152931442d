package bench

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/explore"
	workloads "github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// A Speed is how fast 'chaos explore' is on a server. It includes forming the clusters, and not
// building the programs.
type Speed struct {
	Server    string  `json:"server"`
	Mix       string  `json:"mix"` // "default", or "fixed": see [fixedMix]
	Runs      int     `json:"runs"`
	Seconds   float64 `json:"processor_seconds"`
	PerMinute float64 `json:"runs_per_processor_minute"`
}

// Exploration explores nats-server and membershipd for some runs each, always with the same seed. It
// writes to log what it builds.
func Exploration(ctx context.Context, runs int, log io.Writer) (speeds []Speed, err error) {
	for _, server := range []cluster.Build{{Kind: cluster.NATSServer, Version: natsconf.Release},
		{Kind: cluster.Membershipd}} {
		s, err := explorationOf(ctx, server, runs, log)
		if err != nil {
			return nil, err
		}
		speeds = append(speeds, s...)
	}
	return speeds, nil
}

// fixedMix has three nodes, short faults and no generator. It is close to all that release a09a63c
// explored, so its speed can be compared across releases.
func fixedMix(kind cluster.Kind) explore.Options {
	usual, _ := explore.Workloads(kind)
	return explore.Options{Topologies: []string{"three"}, Settings: []string{explore.NoSettings},
		Workloads: slices.DeleteFunc(usual, func(name string) bool { return name == workloads.JetStream }),
		Stages:    []string{explore.FirstStart, explore.Running, explore.Restarted}, FaultsFor: 5 * time.Second}
}

func explorationOf(ctx context.Context, server cluster.Build, runs int, log io.Writer) (speeds []Speed, err error) {
	setup, err := explore.Prepare(ctx, explore.Target{Build: server.String()}, log)
	if err != nil {
		return nil, err
	}
	measure := func(mix string, opts explore.Options) error {
		opts.Seed, opts.Runs = 1, runs
		before := processorTime()
		sum, err := explore.Explore(ctx, setup, opts)
		took := max(processorTime()-before, time.Millisecond)
		speeds = append(speeds, Speed{server.String(), mix, sum.Runs, took.Seconds(), float64(sum.Runs) / took.Minutes()})
		return err
	}
	err = errors.Join(measure("fixed", fixedMix(server.Kind)), measure("default", explore.Options{}))
	return speeds, errors.Join(err, ctx.Err(), setup.Close(ctx))
}
