// Package job knows the container in which the harness itself runs: a CI job or a dev container that
// has the engine's socket. Its loopback interface and its paths are not those of the engine's host.
package job

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

// A Container holds a harness. The zero value is for a harness outside of the engine's containers.
type Container struct {
	ID string
	// Joins means that it reaches nodes by joining their network. That network must be internal: the
	// engine could otherwise move the container's default route there, and break its connections.
	Joins bool

	mounts []container.MountPoint
}

var own atomic.Value

// Own returns the container that [Find] has found.
func Own() Container {
	c, _ := own.Load().(Container)
	return c
}

// ownFiles matches the mounts that an engine makes from its folder for a container. Unlike the host name,
// they have the ID whatever the user sets. In a shared network namespace, it is that of the owner.
var ownFiles = regexp.MustCompile(`/([0-9a-f]{64})/(?:userdata/)?(?:hostname|hosts|resolv\.conf) /etc/`)

// Find asks the engine for the container of this process.
func Find(ctx context.Context, engine client.APIClient) error {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // only Linux has it
	id := ownFiles.FindSubmatch(mounts)
	if id == nil {
		return nil
	}
	r, err := engine.ContainerInspect(ctx, string(id[1]), client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) { // it belongs to another engine
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect the container that chaos runs in: %w", err)
	}
	c := Container{ID: r.Container.ID, mounts: r.Container.Mounts}
	if h := r.Container.HostConfig; h != nil {
		c.Joins = h.NetworkMode.IsPrivate() && !h.NetworkMode.IsNone()
	}
	own.Store(c)
	return nil
}

// Join connects the container to a network, if it needs that.
func (c Container) Join(ctx context.Context, engine client.APIClient, network string) error {
	if !c.Joins {
		return nil
	}
	if _, err := engine.NetworkConnect(ctx, network, client.NetworkConnectOptions{Container: c.ID}); err != nil {
		return fmt.Errorf("connect the container that chaos runs in to the cluster's network: %w", err)
	}
	return nil
}

// RemoveNetwork removes a network that the container may have joined. A stopped container leaves it too:
// it could not start again otherwise.
func (c Container) RemoveNetwork(ctx context.Context, engine client.APIClient, network string) error {
	if c.ID != "" {
		// This fails if it has not joined. After another failure, the removal reports the network as in use.
		_, _ = engine.NetworkDisconnect(ctx, network, client.NetworkDisconnectOptions{Container: c.ID})
	}
	_, err := engine.NetworkRemove(ctx, network, client.NetworkRemoveOptions{})
	return err
}

// Ended reports whether the container has certainly stopped.
func (c Container) Ended(ctx context.Context, engine client.APIClient) bool {
	if c.ID == "" {
		return false
	}
	r, err := engine.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
	if err != nil {
		return errdefs.IsNotFound(err)
	}
	return r.Container.State != nil && !r.Container.State.Running
}

// HostPath returns where the engine's host has a file of the container.
func (c Container) HostPath(path string) (string, error) {
	if c.ID == "" {
		return path, nil
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	var deepest container.MountPoint
	var below string
	for _, m := range c.mounts {
		rel, err := filepath.Rel(m.Destination, path)
		inside := err == nil && filepath.IsLocal(rel)
		if inside && len(m.Destination) > len(deepest.Destination) {
			deepest, below = m, rel
		}
	}
	if deepest.Source == "" {
		return "", fmt.Errorf("the engine cannot mount %s: only the container that chaos runs in has it; "+
			"put it on a volume or a bind mount of that container", path)
	}
	return filepath.Join(deepest.Source, below), nil
}
