package backend

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/docker/hosts"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/base/machine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file adapts package docker to [Backend], the description from which the runner chooses where a test cluster
// runs. A node is a pod, as in Kubernetes: a group of containers with a pause container and an agent that controls the
// node from inside.

// Containers returns the backend that runs each node as a pod on a Docker engine.
func Containers() Backend {
	return Backend{
		Name: docker.Name, Nodes: "containers", GOOS: "linux", HasAgent: true, Missing: docker.Missing,
		CheckAvailable: func(ctx context.Context) error {
			// A Docker engine is not enough: this binary must also contain the pod's helper programs, or be able to
			// build them.
			if err := program.Available(); err != nil {
				return fmt.Errorf("build the helpers for containers: %w", err)
			}
			return docker.Available(ctx)
		},
		Prepare: buildImages, Sweep: sweepEngine, WhyNoHosts: hosts.Unavailable, size: docker.Size,
		CheckMachine: func() error { return machine.Check(docker.DataDir()) },
		Open: func(ctx context.Context, h Helpers) (cluster.Backend, error) {
			return docker.New(ctx, docker.Options{Pause: h.Pause, Agent: h.Agent, PowerFS: h.PowerFS})
		},
		// In package hosts, each node is a whole host that runs systemd.
		OpenHosts: func(ctx context.Context) (cluster.Backend, error) { return hosts.New(ctx) },
	}
}

// buildImages builds the image of each program once, so that the clusters of a run need not each build it. It returns
// the engine and the images for the run's records.
func buildImages(ctx context.Context, helpers Helpers, programs []string) (Prepared, error) {
	engine, err := docker.Engine(ctx)
	if err != nil {
		return Prepared{}, err
	}
	builder, err := docker.New(ctx, docker.Options{Pause: helpers.Pause, Agent: helpers.Agent})
	if err != nil {
		return Prepared{}, err
	}
	defer func() { _ = builder.Close() }() // no cluster was started
	for _, path := range programs {
		if err := builder.Prepare(ctx, path); err != nil {
			return Prepared{}, err
		}
	}
	return Prepared{engine, builder.Images()}, nil
}

// sweepEngine removes the Docker resources that a run left behind, or that all dead runs left if runID is "". It
// returns a summary, which is "" if there was nothing to remove.
func sweepEngine(ctx context.Context, runID string) (string, error) {
	swept, err := docker.Sweep(ctx, docker.SweepOptions{RunID: runID})
	if err != nil || swept.Containers+swept.Networks+swept.Volumes == 0 {
		return "", err
	}
	return text.Sprintf("%d {container|containers}, %d {network|networks}, %d {volume|volumes}", swept.Containers,
		swept.Networks, swept.Volumes), nil
}
