package bench

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A Speed is how fast plain 'chaos explore' is on a server. It includes forming the clusters, and not
// building the programs.
type Speed struct {
	Server    string  `json:"server"`
	Runs      int     `json:"runs"`
	Seconds   float64 `json:"processor_seconds"`
	PerMinute float64 `json:"runs_per_processor_minute"`
}

// Exploration explores nats-server and membershipd for some runs each, always with the same seed. It
// writes to log what it builds.
func Exploration(ctx context.Context, runs int, log io.Writer) (speeds []Speed, err error) {
	for _, server := range []string{string(cluster.NATSServer) + "@" + program.LatestServer, string(cluster.Membershipd)} {
		s, err := explorationOf(ctx, server, runs, log)
		if err != nil {
			return nil, err
		}
		speeds = append(speeds, s)
	}
	return speeds, nil
}

func explorationOf(ctx context.Context, server string, runs int, log io.Writer) (Speed, error) {
	setup, err := explore.Prepare(ctx, explore.Target{Build: server}, log)
	if err != nil {
		return Speed{}, err
	}
	before := processorTime()
	summary, err := explore.Explore(ctx, setup, explore.Options{Seed: 1, Runs: runs})
	took := max(processorTime()-before, time.Millisecond)
	return Speed{server, summary.Runs, took.Seconds(), float64(summary.Runs) / took.Minutes()},
		errors.Join(err, ctx.Err(), setup.Close(ctx))
}
