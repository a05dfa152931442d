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

// The scenario runs the command "membershipd move" to move streams in from plain nats-server to membershipd, and out
// again. This file starts the nats-server cluster, and points the running test clients at whichever cluster has the
// streams.

// timeout limits both a run of the command and the time that clients get to reconnect.
const timeout = 3 * time.Minute

// migration holds the two clusters of a move. It implements [cluster.Cluster] for the clients, and shows them the
// nodes of whichever cluster currently has the streams.
type migration struct {
	cluster.Cluster // membershipd
	plain           cluster.Cluster
	movedIn         atomic.Bool // the clients use membershipd

	env     *workload.Env // the clients' environment, whose Cluster is the migration itself
	dir     string        // temporary directory with the command's credentials
	command *command      // the latest run of "membershipd move"; nil before the first
}

func (s *migration) current() cluster.Cluster {
	if s.movedIn.Load() {
		return s.Cluster
	}
	return s.plain
}

// Nodes implements cluster.Cluster.
func (s *migration) Nodes() []cluster.Node { return s.current().Nodes() }

// Trust implements cluster.Secured.
func (s *migration) Trust() cluster.Trust {
	if c, ok := s.current().(cluster.Secured); ok {
		return c.Trust()
	}
	return cluster.Trust{}
}

// SetTrust implements cluster.Secured.
func (s *migration) SetTrust(t cluster.Trust) {
	if c, ok := s.current().(cluster.Secured); ok {
		c.SetTrust(t)
	}
}

// start starts a plain nats-server cluster with the same specification and user as the run's cluster.
func (s *migration) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.Name += "-plain"
	spec.Build = r.Settings.NATSServer
	e := r.Env
	s.Cluster = r.Cluster
	s.env = &workload.Env{Cluster: s, Recorder: e.Recorder, Seed: e.Seed, Identity: e.Identity,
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

// stop kills the command, saves the logs of the nats-server cluster, and removes that cluster and s.dir.
func (s *migration) stop(ctx context.Context, r *engine.Run) (err error) {
	if s.command != nil {
		s.command.kill()
	}
	if s.plain != nil {
		err = errors.Join(s.plain.Collect(ctx, filepath.Join(r.LogDir(), "nats-server")), s.plain.Close(ctx))
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}

// redirectClients returns an action that reconnects the clients to the target cluster of a move. direction is the
// constant directionIn (to membershipd) or directionOut.
func (s *migration) redirectClients(direction string) action {
	return func(ctx context.Context, _ *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		s.movedIn.Store(direction == directionIn)
		if err := s.env.FollowMembers(); err != nil {
			return err
		}
		_, stranded, err := s.env.Reconnect(ctx)
		if len(stranded) > 0 {
			return engine.ClusterFailed(fmt.Errorf("clients %v could not connect to the target cluster", stranded))
		}
		return err
	}
}

// redirectable wraps workloads so that they use whichever cluster currently has the streams.
func (s *migration) redirectable(workloads ...workload.Workload) []workload.Workload {
	for i, w := range workloads {
		workloads[i] = redirectedWorkload{w, s}
	}
	return workloads
}

// redirectedWorkload runs a workload in the migration's environment instead of the run's.
type redirectedWorkload struct {
	workload.Workload
	migration *migration
}

// Setup implements workload.Workload.
func (f redirectedWorkload) Setup(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Setup(ctx, f.migration.env)
}

// Run implements workload.Workload.
func (f redirectedWorkload) Run(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Run(ctx, f.migration.env)
}

// Drain implements workload.Workload.
func (f redirectedWorkload) Drain(ctx context.Context, _ *workload.Env) error {
	return f.Workload.Drain(ctx, f.migration.env)
}
