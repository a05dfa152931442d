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

// This file gives a node a new IP address, as Kubernetes does when it replaces a pod. A pod here is one node's set of
// containers. They share the network namespace of an idle "pause" container, which therefore owns the address.

var _ cluster.Relocatable = (*pod)(nil)

// dnsName returns the DNS name by which a harness on the cluster's network reaches a node whose address can
// change. It returns "" if the harness uses published ports or the topology has no DNS.
//
// The name includes the network ID. The node ID alone would be ambiguous, because the harness can be on the
// networks of several clusters at once.
func (p *pod) dnsName() string {
	usesPublishedPorts := p.publish
	if usesPublishedPorts || !p.c.spec.Topology.DNS {
		return ""
	}
	return fmt.Sprintf("%s-%.12s", p.id, p.c.network)
}

// aliases returns the node's DNS names on the cluster's network.
func (p *pod) aliases() []string {
	if name := p.dnsName(); name != "" {
		return []string{string(p.id), name}
	}
	return []string{string(p.id)}
}

// addressOf returns a container's network settings and its IP address on the cluster's network.
func (c *dockerCluster) addressOf(ctx context.Context, id string) (*container.NetworkSettings, string, error) {
	engine := c.b.cli
	r, err := engine.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, "", fmt.Errorf("inspect pause container: %w", err)
	}
	ns := r.Container.NetworkSettings
	if ns == nil || len(ns.Networks) != 1 {
		return nil, "", errors.New("inspect pause container: it must be on the cluster's network and no other")
	}
	for _, n := range ns.Networks { // the key is a name or an ID, depending on the engine
		if n != nil && n.IPAddress.IsValid() {
			return ns, n.IPAddress.String(), nil
		}
	}
	return nil, "", errors.New("inspect pause container: it has no address")
}

// Relocate implements cluster.Relocatable. It gives a stopped node a new IP address and returns that address.
func (p *pod) Relocate(ctx context.Context) (string, error) {
	if !p.c.spec.Topology.DNS {
		return "", fmt.Errorf("move %s: the topology has no DNS, so clients would lose the node", p.id)
	}
	p.starting.Lock() // the node must not start while it has no address
	defer p.starting.Unlock()
	if err := p.waitStopped(ctx); err != nil {
		return "", fmt.Errorf("move %s: %w", p.id, err)
	}
	addr, err := p.reconnectNetwork(ctx)
	if err != nil {
		return "", fmt.Errorf("move %s: %w", p.id, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if addr == p.addr {
		return "", fmt.Errorf("move %s: the engine reassigned its old address %s", p.id, addr)
	}
	p.addr = addr
	return addr, nil
}

// reconnectNetwork disconnects the pod from the cluster's network, connects it again, and returns its new address. The
// engine assigns the first free address, which would be the old address, so a placeholder container is started in
// between to occupy it.
func (p *pod) reconnectNetwork(ctx context.Context) (string, error) {
	p.c.moving.Lock() // another node that moves now could take the freed address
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
	p.placeholders = append(p.placeholders, placeholder) // it keeps running, and so keeps the old address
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
