package docker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	"github.com/unibus/unibus/sut/cluster"
)

var _ cluster.Relocatable = (*pod)(nil)

// lastingName leads a harness on the cluster's network to a node that can move; otherwise it is "". The
// node's ID would not do: the harness is on the networks of several clusters.
func (p *pod) lastingName() string {
	if p.publish || !p.c.spec.Topology.DNS {
		return ""
	}
	return fmt.Sprintf("%s-%.12s", p.id, p.c.network)
}

// aliases are the node's names on the cluster's network.
func (p *pod) aliases() []string {
	if name := p.lastingName(); name != "" {
		return []string{string(p.id), name}
	}
	return []string{string(p.id)}
}

// addressOf returns a container's address on the cluster's network.
func (c *dockerCluster) addressOf(ctx context.Context, id string) (*container.NetworkSettings, string, error) {
	r, err := c.b.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, "", fmt.Errorf("inspect pause container: %w", err)
	}
	ns := r.Container.NetworkSettings
	if ns == nil || len(ns.Networks) != 1 {
		return nil, "", errors.New("inspect pause container: it is not on the cluster's network alone")
	}
	for _, n := range ns.Networks { // the key is a name or an ID, depending on the engine
		if n != nil && n.IPAddress.IsValid() {
			return ns, n.IPAddress.String(), nil
		}
	}
	return nil, "", errors.New("inspect pause container: it has no address")
}

// Relocate implements cluster.Relocatable. The pod leaves the network and joins it again. The engine
// hands out the first free address, so a placeholder takes the old one in between.
func (p *pod) Relocate(ctx context.Context) (string, error) {
	if !p.c.spec.Topology.DNS {
		return "", fmt.Errorf("move %s: the topology has no DNS, so clients would lose the node", p.id)
	}
	p.starting.Lock()
	defer p.starting.Unlock()
	if err := p.waitStopped(ctx); err != nil {
		return "", fmt.Errorf("move %s: %w", p.id, err)
	}
	addr, err := p.rejoin(ctx)
	if err != nil {
		return "", fmt.Errorf("move %s: %w", p.id, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if addr == p.addr {
		return "", fmt.Errorf("move %s: the engine gave it %s again", p.id, addr)
	}
	p.addr = addr
	return addr, nil
}

func (p *pod) rejoin(ctx context.Context) (string, error) {
	p.c.moving.Lock()
	defer p.c.moving.Unlock()
	role := fmt.Sprintf("placeholder-%d", len(p.placeholders)+1)
	placeholder, err := p.create(ctx, role, p.images.pause, testcontainers.ContainerRequest{
		Networks:       []string{p.c.network},
		ConfigModifier: func(c *container.Config) { c.Entrypoint = []string{"/" + filepath.Base(p.c.b.opts.Pause)} },
		HostConfigModifier: func(h *container.HostConfig) {
			harden(h)
			h.NetworkMode = container.NetworkMode(p.c.network)
		},
	})
	if err != nil {
		return "", err
	}
	p.placeholders = append(p.placeholders, placeholder)
	engine := p.c.b.cli
	_, err = engine.NetworkDisconnect(ctx, p.c.network, client.NetworkDisconnectOptions{Container: p.pauseID})
	if err != nil {
		return "", fmt.Errorf("leave the network: %w", err)
	}
	if err := p.startContainer(ctx, placeholder, role); err != nil {
		return "", err
	}
	_, err = engine.NetworkConnect(ctx, p.c.network, client.NetworkConnectOptions{Container: p.pauseID,
		EndpointConfig: &network.EndpointSettings{Aliases: p.aliases()}})
	if err != nil {
		return "", fmt.Errorf("join the network: %w", err)
	}
	_, addr, err := p.c.addressOf(ctx, p.pauseID)
	return addr, err
}
