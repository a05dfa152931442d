package cost

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file sets up the clusters of the scenario "cost", which measures the resources that each work (one kind of
// operation; see work.go) uses. The works run as an application user with a limited role, as they would in production.

const (
	numReplicas = 3
	app         = "app"    // name of the application's user and of its role
	worker      = "worker" // name of the work queues' consumer

	// Stream names. Each stream has a single subject, which equals its name.
	ordersR1, ordersR3, jobsR1, jobsR3, watchedStream = "R1", "R3", "JOBS1", "JOBS3", "WATCHED"

	bucket, events = "carts", "events" // a KV bucket, and a core NATS subject

	opTimeout     = 20 * time.Second
	setUpTimeout  = time.Minute
	retryInterval = 50 * time.Millisecond
)

var streams = []jetstream.StreamConfig{
	{Name: ordersR1, Replicas: 1},
	{Name: ordersR3, Replicas: numReplicas},
	{Name: watchedStream, Replicas: numReplicas},
	{Name: jobsR1, Replicas: 1, Retention: jetstream.WorkQueuePolicy},
	{Name: jobsR3, Replicas: numReplicas, Retention: jetstream.WorkQueuePolicy},
}

// A testCluster is a cluster together with the clients that put load on it.
//
// Each hop between nodes adds to the cost of an operation, so measurements are comparable only if the layout is the
// same. The leaders of the replicated streams are therefore moved to leaderNode, and the clients connect to that
// node. A stream with one replica stays where the server placed it, and its client connects there.
type testCluster struct {
	cluster.Cluster

	isPlainNATS bool // nats-server has no roles, so the administrator does all the work
	user        workload.Identity
	leaderNode  cluster.NodeID // the meta leader at the time of setup
	idleUsage   figures        // usage per second without load
	nameCounter atomic.Int64   // source of unique names and of bucket keys

	admin     jetstream.JetStream
	system    *nats.Conn
	clientFor map[string]jetstream.JetStream // the user's client, by stream name
	workers   map[string]jetstream.Consumer  // by stream
	bucket    jetstream.KeyValue
	events    *nats.Subscription // on a node other than leaderNode
}

// startCluster starts a cluster in addition to the run's main cluster. When the run ends, the cluster is closed and
// its logs are saved in a directory with the given name.
func startCluster(ctx context.Context, r *engine.Run, name string, spec cluster.Spec) (*testCluster, error) {
	spec.Name += "-" + name
	c, err := r.Settings.Backend.NewCluster(ctx, spec)
	if err != nil {
		return nil, err
	}
	r.Cleanup(func(ctx context.Context) error {
		return errors.Join(c.Collect(ctx, filepath.Join(r.LogDir(), name)), c.Close(ctx))
	})
	err = await.Each(len(c.Nodes()), func(i int) error { return c.Nodes()[i].Start(ctx) })
	// r.Build is the build under test. The only other kind of build that is started is plain nats-server.
	return &testCluster{Cluster: c, isPlainNATS: spec.Build.Kind != r.Build.Kind}, err
}

// converge waits for at most within until the cluster has converged. It polls at the interval every, or at the
// default interval of [observe.Want] if every is 0.
func (s *testCluster) converge(ctx context.Context, within, every time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	want := observe.Want{Buckets: s.Spec().Build.Kind.Server().Buckets(), Replicas: numReplicas, Every: every}
	if p := observe.WaitConverged(limited, s.Cluster, want); !p.OK {
		return fmt.Errorf("the cluster %s has not converged: %s", s.Spec().Name, p.Why)
	}
	return nil
}

// prepare creates the user, streams, bucket, consumers and clients that the works need, and moves the leaders to
// leaderNode. Each setup step is retried until setUpTimeout.
func (s *testCluster) prepare(ctx context.Context, r *engine.Run) (err error) {
	if err := s.converge(ctx, setUpTimeout, 0); err != nil {
		return err
	}
	s.clientFor = map[string]jetstream.JetStream{}
	s.workers = map[string]jetstream.Consumer{}
	s.user = r.Env.Identity // the administrator's key
	if !s.isPlainNATS {
		if s.user, err = workload.NewIdentity(); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context, *engine.Run) error{s.openAdmin, s.addApp, s.addStreams, s.openApp} {
		if err := pace.Until(ctx, setUpTimeout, retryInterval, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, opTimeout)
			defer cancel()
			return step(ctx, r)
		}); err != nil {
			return err
		}
	}
	return s.gatherLeaders(ctx)
}

// dial connects to a node with nats.go's default ping interval. It does not use package client, whose frequent
// pings would be measured as load.
func (s *testCluster) dial(node cluster.NodeID, inbox string, key workload.Identity) (*nats.Conn, error) {
	roots, err := workload.Authorities(s.Cluster)()
	if err != nil {
		return nil, err
	}
	return nats.Connect(cluster.Find(s, node).Endpoints().Client, nats.Nkey(key.Public(), key.Sign),
		nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), nats.Timeout(opTimeout),
		nats.CustomInboxPrefix(inbox), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
}

// open returns a JetStream client that stays connected until the run ends.
func (s *testCluster) open(r *engine.Run, node cluster.NodeID, key workload.Identity) (jetstream.JetStream, error) {
	inbox := "_INBOX"
	if key.Public() == s.user.Public() {
		inbox = client.InboxPrefix(app) // a limited role may subscribe only to the user's own inboxes
	}
	nc, err := s.dial(node, inbox, key)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", node, err)
	}
	r.Cleanup(func(context.Context) error {
		nc.Close()
		return nil
	})
	return jetstream.New(nc)
}

// openAdmin chooses leaderNode and connects the administrator and the system account to it.
func (s *testCluster) openAdmin(ctx context.Context, r *engine.Run) (err error) {
	if s.leaderNode, err = observe.Leader(ctx, s.Cluster, "meta"); err != nil {
		return err
	}
	system, err := s.open(r, s.leaderNode, r.Env.Users[workload.SystemAccount])
	if err != nil {
		return err
	}
	s.system = system.Conn()
	s.admin, err = s.open(r, s.leaderNode, r.Env.Identity)
	return err
}

// addApp creates the application's role and user. Plain nats-server needs neither.
func (s *testCluster) addApp(ctx context.Context, _ *engine.Run) error {
	if s.isPlainNATS {
		return nil
	}
	role := access.Role{Name: app, Publish: []string{events}, Subscribe: []string{events},
		Buckets: []access.BucketGrant{{Name: bucket, Access: access.BucketWrite}}}
	for _, c := range streams {
		role.Publish = append(role.Publish, c.Name)
		role.Streams = append(role.Streams, access.StreamGrant{Name: c.Name, Access: access.StreamRead})
	}
	api := control.New(s.admin.Conn())
	if _, err := api.PutRole(ctx, control.RolePutRequest{Role: role}); err != nil {
		return err
	}
	_, err := api.AddUser(ctx, control.UserAddRequest{Name: app, Key: s.user.Public(), Role: app})
	return err
}

// addStreams creates the streams and the bucket, and connects a client for each stream.
func (s *testCluster) addStreams(ctx context.Context, r *engine.Run) error {
	for _, c := range streams {
		stream, err := s.admin.CreateStream(ctx, c)
		if err != nil {
			return fmt.Errorf("create %s: %w", c.Name, err)
		}
		node := s.leaderNode
		if c.Replicas == 1 {
			node = cluster.NodeID(stream.CachedInfo().Cluster.Leader)
		}
		if s.clientFor[c.Name], err = s.open(r, node, s.user); err != nil {
			return err
		}
	}
	_, err := s.admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket, Replicas: numReplicas})
	return err
}

// openApp creates the work queue consumers, opens the bucket and subscribes to the core NATS subject.
func (s *testCluster) openApp(ctx context.Context, r *engine.Run) (err error) {
	for _, name := range []string{jobsR1, jobsR3} {
		s.workers[name], err = s.clientFor[name].CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: worker})
		if err != nil {
			return fmt.Errorf("create the consumer of %s: %w", name, err)
		}
	}
	if s.bucket, err = s.clientFor[ordersR3].KeyValue(ctx, bucket); err != nil {
		return err
	}
	otherClient, err := s.open(r, r.Plan.Others(s.leaderNode)[0], s.user)
	if err != nil {
		return err
	}
	s.events, err = otherClient.Conn().SubscribeSync(events)
	return err
}

// gatherLeaders moves the leaders of the replicated streams, the bucket and the replicated consumer to leaderNode.
func (s *testCluster) gatherLeaders(ctx context.Context) error {
	return pace.Until(ctx, setUpTimeout, retryInterval, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
		defer cancel()
		var errs []error
		for _, name := range []string{ordersR3, jobsR3, watchedStream, "KV_" + bucket} {
			stream, err := s.admin.Stream(ctx, name)
			if err != nil {
				return err
			}
			errs = append(errs, s.requestStepDown(ctx, "STREAM", name, stream.CachedInfo().Cluster))
		}
		info, err := s.workers[jobsR3].Info(ctx)
		if err != nil {
			return err
		}
		return errors.Join(append(errs, s.requestStepDown(ctx, "CONSUMER", jobsR3+"."+worker, info.Cluster))...)
	})
}

// requestStepDown asks the leader of a stream or consumer to step down in favour of leaderNode. It returns nil only
// if leaderNode already is the leader, so that the caller retries until it has seen the change.
func (s *testCluster) requestStepDown(ctx context.Context, kind, name string, group *jetstream.ClusterInfo) error {
	if group != nil && group.Leader == string(s.leaderNode) {
		return nil
	}
	_, err := s.admin.Conn().RequestWithContext(ctx, "$JS.API."+kind+".LEADER.STEPDOWN."+name,
		fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, s.leaderNode))
	return errors.Join(fmt.Errorf("%s is not the leader of %s yet", s.leaderNode, name), err)
}

// newName returns a name that has not been used before. With reused names, a map in the server that never deletes
// its entries would not grow, and the leak would go unnoticed.
func (s *testCluster) newName() string { return fmt.Sprintf("x%06d", s.nameCounter.Add(1)) }
