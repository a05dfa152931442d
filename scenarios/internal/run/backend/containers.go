package backend

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/docker/hosts"
	"github.com/unibus/unibus/scenarios/internal/base/machine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Containers returns the backend that runs each node as a pod on a Docker engine.
func Containers() Backend {
	return Backend{
		Name: docker.Name, Nodes: "containers", GOOS: "linux", HasAgent: true, Missing: docker.Missing,
		Available: func(ctx context.Context) error {
			if err := program.Available(); err != nil {
				return fmt.Errorf("build the helpers for containers: %w", err)
			}
			return docker.Available(ctx)
		},
		Prepare: buildImages, Sweep: sweepEngine, NoHosts: hosts.Unavailable, size: docker.Size,
		CheckMachine: func() error { return machine.Check(docker.DataDir()) },
		Open: func(ctx context.Context, h Helpers) (cluster.Backend, error) {
			return docker.New(ctx, docker.Options{Pause: h.Pause, Agent: h.Agent, PowerFS: h.PowerFS})
		},
		OpenHosts: func(ctx context.Context) (cluster.Backend, error) { return hosts.New(ctx) },
	}
}

func buildImages(ctx context.Context, h Helpers, programs []string) (Prepared, error) {
	engine, err := docker.Engine(ctx)
	if err != nil {
		return Prepared{}, err
	}
	d, err := docker.New(ctx, docker.Options{Pause: h.Pause, Agent: h.Agent})
	if err != nil {
		return Prepared{}, err
	}
	defer func() { _ = d.Close() }() // no cluster was started
	for _, path := range programs {
		if err := d.Prepare(ctx, path); err != nil {
			return Prepared{}, err
		}
	}
	return Prepared{engine, d.Images()}, nil
}

func sweepEngine(ctx context.Context, runID string) (string, error) {
	swept, err := docker.Sweep(ctx, docker.SweepOptions{RunID: runID})
	if err != nil || swept.Containers+swept.Networks+swept.Volumes == 0 {
		return "", err
	}
	return fmt.Sprintf("%d containers, %d networks, %d volumes", swept.Containers, swept.Networks, swept.Volumes), nil
}
