package docker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/sut/cluster"
)

// A GuestAgent is a fault agent in the network namespace of a container that is not a node, such as a user's database.
// It shares nothing else with that container, so it can inject only network faults.
type GuestAgent struct {
	cluster.Agent

	control *control
	cli     client.APIClient
	id      string
}

// StartGuestAgent starts [Options.Agent] next to a running container. The agent's container gets the given labels.
func (b *Backend) StartGuestAgent(ctx context.Context, host string, labels map[string]string) (*GuestAgent, error) {
	img, err := b.image(ctx, b.opts.Agent)
	if err != nil {
		return nil, err
	}
	hostConfig := &container.HostConfig{NetworkMode: container.NetworkMode("container:" + host),
		CapAdd: []string{"NET_ADMIN"}}
	harden(hostConfig)
	// Ignore cancellation, which could leave a container whose ID nobody knows.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), createBound)
	defer cancel()
	created, err := b.cli.ContainerCreate(creating, client.ContainerCreateOptions{HostConfig: hostConfig,
		Config: &container.Config{Image: img.id, Entrypoint: []string{"/" + filepath.Base(b.opts.Agent)}, Labels: labels,
			OpenStdin: true, StdinOnce: true, AttachStdin: true, AttachStdout: true}})
	if err != nil {
		return nil, fmt.Errorf("create the fault agent: %w", Explain(err))
	}
	g := &GuestAgent{cli: b.cli, id: created.ID}
	if err := g.start(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start the fault agent: %w", err), g.Remove(ctx))
	}
	return g, nil
}

func (g *GuestAgent) start(ctx context.Context) error {
	// Attach before the start: the agent exits at the end of its input.
	attached, err := g.cli.ContainerAttach(ctx, g.id,
		client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true})
	if err != nil {
		return err
	}
	g.control = newControl(attached.Conn, attached.Reader)
	g.Agent = g.control
	if _, err := g.cli.ContainerStart(ctx, g.id, client.ContainerStartOptions{}); err != nil {
		return err
	}
	go g.control.renew(context.WithoutCancel(ctx))
	return nil
}

// Remove removes the agent, which ends its faults. It ignores the cancellation of ctx.
func (g *GuestAgent) Remove(ctx context.Context) error {
	if g.control != nil {
		g.control.close()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createBound)
	defer cancel()
	_, err := g.cli.ContainerRemove(ctx, g.id, client.ContainerRemoveOptions{Force: true})
	if Gone(err) {
		return nil
	}
	return fmt.Errorf("remove the fault agent: %w", err)
}
