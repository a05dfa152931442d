package docker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	"github.com/unibus/unibus/sut/cluster"
)

var _ cluster.Replaceable = (*pod)(nil)

// Replace implements cluster.Replaceable. A new container from the other build's image replaces the
// stopped one. The old one stays until the pod is removed, for its log.
func (p *pod) Replace(ctx context.Context, s cluster.Build) error {
	if s.Kind != p.c.spec.Build.Kind || filepath.Base(s.Path) != p.program() {
		return fmt.Errorf("replace the program of %s with %s: %w", p.id, s.Kind, cluster.ErrOtherKind)
	}
	img, err := p.c.b.image(ctx, s.Path)
	if err != nil {
		return err
	}
	p.starting.Lock()
	defer p.starting.Unlock()
	if err := p.waitStopped(ctx); err != nil {
		return fmt.Errorf("replace the program of %s: %w", p.id, err)
	}
	next, err := p.recreate(ctx, fmt.Sprintf("daemon-%d", len(p.replaced)+2), img, nil)
	if err != nil {
		return fmt.Errorf("replace the program of %s: %w", p.id, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replaced = append(p.replaced, p.daemonID)
	p.daemonID = next
	return nil
}

// recreate creates a container like the daemon's, from another image, or from its own with changes.
func (p *pod) recreate(ctx context.Context, role string, img image,
	change func(*container.Config, *container.HostConfig)) (string, error) {
	r, err := p.c.b.cli.ContainerInspect(ctx, p.daemon(), client.ContainerInspectOptions{})
	if err != nil {
		return "", fmt.Errorf("inspect daemon: %w", err)
	}
	was := r.Container
	if was.Config == nil || was.HostConfig == nil {
		return "", errors.New("inspect daemon: the engine gives no configuration")
	}
	if change != nil {
		img.tag = was.Config.Image
		change(was.Config, was.HostConfig)
	}
	return p.create(ctx, role, img, testcontainers.ContainerRequest{
		ConfigModifier: func(c *container.Config) {
			c.Entrypoint, c.Cmd, c.Env, c.User = was.Config.Entrypoint, was.Config.Cmd, was.Config.Env, was.Config.User
		},
		HostConfigModifier: func(h *container.HostConfig) { *h = *was.HostConfig },
	})
}

// daemon returns the container of the current build.
func (p *pod) daemon() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.daemonID
}

// builds returns the containers of all builds, the first one first.
func (p *pod) builds() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	ids := append([]string(nil), p.replaced...)
	if p.daemonID != "" {
		ids = append(ids, p.daemonID)
	}
	return ids
}

// removeReplaced takes the containers of earlier builds away, with the pod's way to do it.
func (p *pod) removeReplaced(rm func(id *string, role string) error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	var errs []error
	var left []string
	for _, id := range p.replaced {
		if err := rm(&id, "earlier daemon"); err != nil {
			errs, left = append(errs, err), append(left, id)
		}
	}
	p.replaced = left
	return errors.Join(errs...)
}
