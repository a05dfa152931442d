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

// This file measures the speed of 'chaos explore', which runs simulated clusters with random workloads and faults
// inside this process. A mix is the set of topologies, settings and workloads from which those runs are picked.

// Speed is the throughput of 'chaos explore' on one server. The time includes forming the clusters, but not
// building the programs.
type Speed struct {
	Server    string  `json:"server"`
	Mix       string  `json:"mix"` // "default", or "fixed": see [fixedMix]
	Runs      int     `json:"runs"`
	Seconds   float64 `json:"processor_seconds"`
	PerMinute float64 `json:"runs_per_processor_minute"`
}

// Exploration measures the speed of 'chaos explore' on nats-server and on membershipd, with the given number of
// runs for each mix and a fixed seed. Build progress is written to log.
func Exploration(ctx context.Context, runs int, log io.Writer) (speeds []Speed, err error) {
	for _, server := range []cluster.Build{{Kind: cluster.NATSServer, Version: natsconf.Release},
		{Kind: cluster.Membershipd}} {
		s, err := measureExploration(ctx, server, runs, log)
		if err != nil {
			return nil, err
		}
		speeds = append(speeds, s...)
	}
	return speeds, nil
}

// fixedMix returns options with three nodes, short faults, and the default workloads except the generated
// JetStream workload. That is close to everything that release a09a63c explored, so the speed can be compared
// across releases.
func fixedMix(kind cluster.Kind) explore.Options {
	defaults, _ := explore.Workloads(kind)
	return explore.Options{Topologies: []string{"three"}, Settings: []string{explore.NoSettings},
		Workloads: slices.DeleteFunc(defaults, func(name string) bool { return name == workloads.JetStream }),
		Stages:    []string{explore.FirstStart, explore.Running, explore.Restarted}, FaultsFor: 5 * time.Second}
}

// measureExploration measures the speed of the fixed mix and the default mix on one server.
func measureExploration(ctx context.Context, server cluster.Build, runs int,
	log io.Writer) (speeds []Speed, err error) {
	setup, err := explore.Prepare(ctx, explore.Target{Build: server.String()}, log)
	if err != nil {
		return nil, err
	}
	measure := func(mix string, opts explore.Options) error {
		opts.Seed, opts.Runs = 1, runs
		before := cpuTime()
		sum, err := explore.Explore(ctx, setup, opts)
		took := max(cpuTime()-before, time.Millisecond) // never 0, because it is a divisor
		speeds = append(speeds, Speed{Server: server.String(), Mix: mix, Runs: sum.Runs, Seconds: took.Seconds(),
			PerMinute: float64(sum.Runs) / took.Minutes()})
		return err
	}
	err = errors.Join(measure("fixed", fixedMix(server.Kind)), measure("default", explore.Options{}))
	return speeds, errors.Join(err, ctx.Err(), setup.Close(ctx))
}
