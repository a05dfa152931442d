package move

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// limit is for a command, and for clients to connect.
const limit = 3 * time.Minute

// sites is the cluster that the clients see: plain nats-server, or the one of the run.
type sites struct {
	cluster.Cluster // membershipd
	plain           cluster.Cluster
	movedIn         atomic.Bool

	env     *workload.Env // of the clients
	dir     string        // with the keys of the command
	command *command
}

func (s *sites) current() cluster.Cluster {
	if s.movedIn.Load() {
		return s.Cluster
	}
	return s.plain
}

// Nodes implements cluster.Cluster.
func (s *sites) Nodes() []cluster.Node { return s.current().Nodes() }

// Trust implements cluster.Secured.
func (s *sites) Trust() cluster.Trust {
	if c, ok := s.current().(cluster.Secured); ok {
		return c.Trust()
	}
	return cluster.Trust{}
}

// SetTrust implements cluster.Secured.
func (s *sites) SetTrust(t cluster.Trust) {
	if c, ok := s.current().(cluster.Secured); ok {
		c.SetTrust(t)
	}
}

// start starts plain nats-server, with the same user as the cluster of the run.
func (s *sites) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.Name, spec.Build = spec.Name+"-plain", r.Settings.NATSServer
	e := r.Env
	s.Cluster, s.env = r.Cluster, &workload.Env{Cluster: s, Recorder: e.Recorder, Seed: e.Seed, Identity: e.Identity,
		Log: e.Log, LogDir: e.LogDir, Density: e.Density}
	if s.dir, err = os.MkdirTemp("", "unibus-move-"); err != nil {
		return err
	}
	r.Cleanup(func(ctx context.Context) error { return s.stop(ctx, r) })
	plain, err := r.Settings.Backend.NewCluster(ctx, spec)
	if err != nil {
		return err
	}
	s.plain = plain
	for _, n := range plain.Nodes() {
		err = errors.Join(err, n.Start(ctx))
	}
	return err
}

// stop keeps the logs of plain nats-server, and removes it.
func (s *sites) stop(ctx context.Context, r *engine.Run) (err error) {
	if s.command != nil {
		s.command.kill()
	}
	if s.plain != nil {
		err = errors.Join(s.plain.Collect(ctx, filepath.Join(r.LogDir(), "nats-server")), s.plain.Close(ctx))
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

func (s *sites) turn(direction string) action {
	return func(ctx context.Context, _ *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		s.movedIn.Store(direction == in)
		if err := s.env.FollowMembers(); err != nil {
			return err
		}
		_, stranded, err := s.env.Reconnect(ctx)
		if len(stranded) > 0 {
			return engine.ClusterFailed(fmt.Errorf("the clients %v do not reach the target", stranded))
		}
		return err
	}
}

// with makes workloads follow the streams.
func (s *sites) with(all ...workload.Workload) []workload.Workload {
	for i, w := range all {
		all[i] = follower{w, s}
	}
	return all
}

type follower struct {
	workload.Workload
	sites *sites
}

// Setup implements workload.Workload.
func (f follower) Setup(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Setup(ctx, f.sites.env)
}

// Run implements workload.Workload.
func (f follower) Run(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Run(ctx, f.sites.env)
}

// Drain implements workload.Workload.
func (f follower) Drain(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Drain(ctx, f.sites.env)
}
