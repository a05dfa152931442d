package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	sweepBound = 30 * time.Second // for resources in use
	sweepPause = 200 * time.Millisecond
)

// SweepOptions says what to remove. The zero value removes what dead harnesses of this host left
// behind, and harnesses whose container has ended.
type SweepOptions struct {
	RunID  string // everything of this run, even if its harness is alive
	Images bool   // also the cached images
}

// SweepReport counts what was removed.
type SweepReport struct {
	Containers int `json:"containers"`
	Networks   int `json:"networks"`
	Volumes    int `json:"volumes"`
	Images     int `json:"images"`
}

// sweeper removes resources by their labels.
type sweeper struct {
	cli  *testcontainers.DockerClient
	opts SweepOptions
	host string
	rep  SweepReport

	errs []error // of the last pass
	busy bool    // a resource was in use
}

// Sweep removes containers, networks and volumes whose harness is dead, or that belong to one run.
// It never touches those of another living harness.
func Sweep(ctx context.Context, opts SweepOptions) (SweepReport, error) {
	b, err := New(ctx, Options{})
	if err != nil {
		return SweepReport{}, err
	}
	s := &sweeper{cli: b.cli, opts: opts, host: b.owner.host}
	err = s.passes(ctx)
	if opts.Images {
		err = errors.Join(err, s.images(ctx))
	}
	return s.rep, errors.Join(err, b.Close())
}

// passes tries again while resources are in use: another sweep may be running, or the engine may
// still be working for the dead harness.
func (s *sweeper) passes(ctx context.Context) error {
	began := time.Now()
	for {
		s.errs, s.busy = nil, false
		s.containers(ctx)
		s.networks(ctx)
		s.volumes(ctx)
		if !s.busy || time.Since(began) > sweepBound {
			return errors.Join(s.errs...)
		}
		if !await.Sleep(ctx, sweepPause) {
			return errors.Join(append(s.errs, ctx.Err())...)
		}
	}
}

func projectFilter() client.Filters { return make(client.Filters).Add("label", LabelProject+"=1") }

func (s *sweeper) wanted(ctx context.Context, labels map[string]string) bool {
	if s.opts.RunID != "" {
		return labels[labelRun] == s.opts.RunID
	}
	return ownerDead(labels, s.host) || jobOf(labels).HasStopped(ctx, s.cli)
}

func jobOf(labels map[string]string) job.Container { return job.Container{ID: labels[labelJob]} }

// removed counts a removal, or notes its error. It ignores resources that are gone already.
func (s *sweeper) removed(n *int, what string, err error) {
	switch {
	case err == nil:
		*n++
	case !errdefs.IsNotFound(err):
		s.busy = s.busy || errdefs.IsConflict(err) ||
			errdefs.IsPermissionDenied(err) // the engine forbids the removal of a network with endpoints
		s.errs = append(s.errs, fmt.Errorf("remove %s: %w", what, err))
	}
}

func (s *sweeper) containers(ctx context.Context) {
	r, err := s.cli.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: projectFilter()})
	if err != nil {
		s.errs = append(s.errs, fmt.Errorf("list containers: %w", err))
		return
	}
	// The engine cannot remove a container after the one whose namespaces it shares.
	for _, shares := range []bool{true, false} {
		for _, c := range r.Items {
			role := c.Labels[labelRole]
			if s.wanted(ctx, c.Labels) && (strings.HasPrefix(role, "daemon") || role == "agent") == shares {
				_, err := s.cli.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
				s.removed(&s.rep.Containers, "container "+c.ID, err)
			}
		}
	}
}

func (s *sweeper) networks(ctx context.Context) {
	r, err := s.cli.NetworkList(ctx, client.NetworkListOptions{Filters: projectFilter()})
	if err != nil {
		s.errs = append(s.errs, fmt.Errorf("list networks: %w", err))
		return
	}
	for _, n := range r.Items {
		if s.wanted(ctx, n.Labels) {
			err := jobOf(n.Labels).RemoveNetwork(ctx, s.cli, n.ID)
			s.removed(&s.rep.Networks, "network "+n.Name, err)
		}
	}
}

func (s *sweeper) volumes(ctx context.Context) {
	r, err := s.cli.VolumeList(ctx, client.VolumeListOptions{Filters: projectFilter()})
	if err != nil {
		s.errs = append(s.errs, fmt.Errorf("list volumes: %w", err))
		return
	}
	for _, v := range r.Items {
		if s.wanted(ctx, v.Labels) {
			_, err := s.cli.VolumeRemove(ctx, v.Name, client.VolumeRemoveOptions{Force: true})
			s.removed(&s.rep.Volumes, "volume "+v.Name, err)
		}
	}
}

// images removes the cached images with their layers, except for those in use.
func (s *sweeper) images(ctx context.Context) error {
	before, err := s.cli.ImageList(ctx, client.ImageListOptions{Filters: projectFilter()})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	pruned, err := s.cli.ImagePrune(ctx, client.ImagePruneOptions{Filters: projectFilter().Add("dangling", "false")})
	if err != nil {
		return fmt.Errorf("remove images: %w", err)
	}
	deleted := map[string]bool{} // layers, too
	for _, gone := range pruned.Report.ImagesDeleted {
		deleted[gone.Deleted] = true
	}
	for _, i := range before.Items {
		if deleted[i.ID] {
			s.rep.Images++
		}
	}
	return nil
}
