// Package job supports a harness that itself runs in a container, such as a CI job or a dev container with access
// to the engine's socket.
//
// Such a harness shares neither its loopback interface nor its file paths with the engine's host. It cannot use
// ports that are published on the host's loopback interface, so it joins each cluster's network, and it must
// translate its paths before the engine can mount them.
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

// Container is the container in which a harness runs. The zero value stands for a harness that does not run in one
// of the engine's containers.
type Container struct {
	ID string
	// JoinsNetwork is set if the harness reaches the nodes by joining their network. That network must be internal.
	// Otherwise the engine could move the container's default route to it, which would break the container's connections.
	JoinsNetwork bool

	mounts []container.MountPoint
}

// ownContainer holds the Container that Find found.
var ownContainer atomic.Value

// Own returns the container of this process, or the zero Container if [Find] has not found one.
func Own() Container {
	c, _ := ownContainer.Load().(Container)
	return c
}

// containerIDInMounts extracts the container ID from /proc/self/mountinfo. The engine mounts /etc/hostname,
// /etc/hosts and /etc/resolv.conf from a directory that is named after the ID. The host name would be less
// reliable, because the user can set it. If the container shares another container's network namespace, the ID
// belongs to the namespace's owner.
var containerIDInMounts = regexp.MustCompile(`/([0-9a-f]{64})/(?:userdata/)?(?:hostname|hosts|resolv\.conf) /etc/`)

// Find looks up the container in which this process runs and stores it for [Own]. It is not an error if the
// process runs in none of the engine's containers.
func Find(ctx context.Context, engine client.APIClient) error {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // only Linux has it
	id := containerIDInMounts.FindSubmatch(mounts)
	if id == nil {
		return nil
	}
	r, err := engine.ContainerInspect(ctx, string(id[1]), client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) { // the container belongs to another engine
		return nil
	}
	if err != nil {
		return fmt.Errorf("inspect the container that chaos runs in: %w", err)
	}
	c := Container{ID: r.Container.ID, mounts: r.Container.Mounts}
	if h := r.Container.HostConfig; h != nil {
		c.JoinsNetwork = h.NetworkMode.IsPrivate() && !h.NetworkMode.IsNone()
	}
	ownContainer.Store(c)
	return nil
}

// Join connects the container to network if c.JoinsNetwork is set.
func (c Container) Join(ctx context.Context, engine client.APIClient, network string) error {
	if !c.JoinsNetwork {
		return nil
	}
	if _, err := engine.NetworkConnect(ctx, network, client.NetworkConnectOptions{Container: c.ID}); err != nil {
		return fmt.Errorf("connect the container that chaos runs in to the cluster's network: %w", err)
	}
	return nil
}

// RemoveNetwork disconnects the container from network and removes the network. A stopped container must be
// disconnected too, or it could not be started again.
func (c Container) RemoveNetwork(ctx context.Context, engine client.APIClient, network string) error {
	if c.ID != "" {
		// This fails harmlessly if the container never joined. After any other failure, NetworkRemove reports that the
		// network is in use.
		_, _ = engine.NetworkDisconnect(ctx, network, client.NetworkDisconnectOptions{Container: c.ID})
	}
	_, err := engine.NetworkRemove(ctx, network, client.NetworkRemoveOptions{})
	return err
}

// HasStopped reports whether the container has certainly stopped or been removed.
func (c Container) HasStopped(ctx context.Context, engine client.APIClient) bool {
	if c.ID == "" {
		return false
	}
	r, err := engine.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
	if err != nil {
		return errdefs.IsNotFound(err)
	}
	return r.Container.State != nil && !r.Container.State.Running
}

// HostPath translates a path in the container to the corresponding path on the engine's host, using the innermost
// mount that contains the path. It fails if the path is on no volume or bind mount.
func (c Container) HostPath(path string) (string, error) {
	if c.ID == "" {
		return path, nil
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	var deepest container.MountPoint
	var pathInMount string
	for _, m := range c.mounts {
		rel, err := filepath.Rel(m.Destination, path)
		inside := err == nil && filepath.IsLocal(rel)
		if inside && len(m.Destination) > len(deepest.Destination) {
			deepest, pathInMount = m, rel
		}
	}
	if deepest.Source == "" {
		return "", fmt.Errorf("the engine cannot mount %s: it exists only in the container that chaos runs in; "+
			"put it on a volume or a bind mount of that container", path)
	}
	return filepath.Join(deepest.Source, pathInMount), nil
}
