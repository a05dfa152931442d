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
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	replicated = 3
	app        = "app" // the user and its role
	worker     = "worker"

	// Each stream has the subject of its name.
	ordersR1, ordersR3, jobsR1, jobsR3, watched = "R1", "R3", "JOBS1", "JOBS3", "WATCHED"

	bucket, events = "carts", "events"

	opTimeout    = 20 * time.Second
	setUpTimeout = time.Minute
	retryEvery   = 50 * time.Millisecond
)

var streams = []jetstream.StreamConfig{
	{Name: ordersR1, Replicas: 1},
	{Name: ordersR3, Replicas: replicated},
	{Name: watched, Replicas: replicated},
	{Name: jobsR1, Replicas: 1, Retention: jetstream.WorkQueuePolicy},
	{Name: jobsR3, Replicas: replicated, Retention: jetstream.WorkQueuePolicy},
}

// A site is a cluster with its clients. A hop between nodes has a cost, so all leaders are on one node, and the
// clients connect to it. Only a stream with one replica stays where it was placed, and its clients go there.
type site struct {
	cluster.Cluster

	plain bool // nats-server has no roles, so the administrator does all work
	user  workload.Identity
	home  cluster.NodeID
	idle  figures      // used in a second without work
	names atomic.Int64 // given out so far

	admin   jetstream.JetStream
	system  *nats.Conn
	at      map[string]jetstream.JetStream // the user's client for each stream
	workers map[string]jetstream.Consumer  // by stream
	bucket  jetstream.KeyValue
	events  *nats.Subscription // on another node than home
}

// startSite starts a cluster beside that of the run. Its logs go to a folder of that name.
func startSite(ctx context.Context, r *engine.Run, name string, spec cluster.Spec) (*site, error) {
	spec.Name += "-" + name
	c, err := r.Settings.Backend.NewCluster(ctx, spec)
	if err != nil {
		return nil, err
	}
	r.Cleanup(func(ctx context.Context) error {
		return errors.Join(c.Collect(ctx, filepath.Join(r.LogDir(), name)), c.Close(ctx))
	})
	return &site{Cluster: c, plain: spec.Build.Kind != r.Build.Kind},
		await.Each(len(c.Nodes()), func(i int) error { return c.Nodes()[i].Start(ctx) })
}

// converge looks at the cluster at this interval; see [observe.Want].
func (s *site) converge(ctx context.Context, within, every time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	want := observe.Want{Buckets: s.Spec().Build.Kind.Server().Buckets(), Replicas: replicated, Every: every}
	if p := observe.WaitConverged(limited, s.Cluster, want); !p.OK {
		return fmt.Errorf("the cluster %s has not converged: %s", s.Spec().Name, p.Why)
	}
	return nil
}

func (s *site) prepare(ctx context.Context, r *engine.Run) (err error) {
	if err := s.converge(ctx, setUpTimeout, 0); err != nil {
		return err
	}
	s.at, s.workers = map[string]jetstream.JetStream{}, map[string]jetstream.Consumer{}
	if s.user = r.Env.Identity; !s.plain {
		if s.user, err = workload.NewIdentity(); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context, *engine.Run) error{s.openAdmin, s.addApp, s.addStreams, s.openApp} {
		if err := pace.Until(ctx, setUpTimeout, retryEvery, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, opTimeout)
			defer cancel()
			return step(ctx, r)
		}); err != nil {
			return err
		}
	}
	return s.gatherLeaders(ctx)
}

// dial has the defaults of nats.go. The frequent pings of package client would count as work.
func (s *site) dial(node cluster.NodeID, inbox string, key workload.Identity) (*nats.Conn, error) {
	roots, err := workload.Authorities(s.Cluster)()
	if err != nil {
		return nil, err
	}
	return nats.Connect(cluster.Find(s, node).Endpoints().Client, nats.Nkey(key.Public(), key.Sign),
		nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), nats.Timeout(opTimeout),
		nats.CustomInboxPrefix(inbox), nats.NoReconnect(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
}

// open makes a client that lasts for the run.
func (s *site) open(r *engine.Run, node cluster.NodeID, key workload.Identity) (jetstream.JetStream, error) {
	inbox := "_INBOX"
	if key.Public() == s.user.Public() {
		inbox = client.InboxPrefix(app)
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

func (s *site) openAdmin(ctx context.Context, r *engine.Run) (err error) {
	if s.home, err = observe.Leader(ctx, s.Cluster, "meta"); err != nil {
		return err
	}
	system, err := s.open(r, s.home, r.Env.Users[workload.SystemAccount])
	if err != nil {
		return err
	}
	s.system = system.Conn()
	s.admin, err = s.open(r, s.home, r.Env.Identity)
	return err
}

func (s *site) addApp(ctx context.Context, _ *engine.Run) error {
	if s.plain {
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

func (s *site) addStreams(ctx context.Context, r *engine.Run) error {
	for _, c := range streams {
		stream, err := s.admin.CreateStream(ctx, c)
		if err != nil {
			return fmt.Errorf("create %s: %w", c.Name, err)
		}
		node := s.home
		if c.Replicas == 1 {
			node = cluster.NodeID(stream.CachedInfo().Cluster.Leader)
		}
		if s.at[c.Name], err = s.open(r, node, s.user); err != nil {
			return err
		}
	}
	_, err := s.admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket, Replicas: replicated})
	return err
}

func (s *site) openApp(ctx context.Context, r *engine.Run) (err error) {
	for _, name := range []string{jobsR1, jobsR3} {
		s.workers[name], err = s.at[name].CreateConsumer(ctx, name, jetstream.ConsumerConfig{Durable: worker})
		if err != nil {
			return fmt.Errorf("create the consumer of %s: %w", name, err)
		}
	}
	if s.bucket, err = s.at[ordersR3].KeyValue(ctx, bucket); err != nil {
		return err
	}
	away, err := s.open(r, r.Plan.Others(s.home)[0], s.user)
	if err != nil {
		return err
	}
	s.events, err = away.Conn().SubscribeSync(events)
	return err
}

// gatherLeaders moves the leaders of the replicated groups home.
func (s *site) gatherLeaders(ctx context.Context) error {
	return pace.Until(ctx, setUpTimeout, retryEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
		defer cancel()
		var errs []error
		for _, name := range []string{ordersR3, jobsR3, watched, "KV_" + bucket} {
			stream, err := s.admin.Stream(ctx, name)
			if err != nil {
				return err
			}
			errs = append(errs, s.callHome(ctx, "STREAM", name, stream.CachedInfo().Cluster))
		}
		info, err := s.workers[jobsR3].Info(ctx)
		if err != nil {
			return err
		}
		return errors.Join(append(errs, s.callHome(ctx, "CONSUMER", jobsR3+"."+worker, info.Cluster))...)
	})
}

// callHome asks a leader on another node to step down. It returns nil only if there was no need.
func (s *site) callHome(ctx context.Context, kind, name string, group *jetstream.ClusterInfo) error {
	if group != nil && group.Leader == string(s.home) {
		return nil
	}
	_, err := s.admin.Conn().RequestWithContext(ctx, "$JS.API."+kind+".LEADER.STEPDOWN."+name,
		fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, s.home))
	return errors.Join(fmt.Errorf("%s does not lead %s", s.home, name), err)
}

// newName never repeats one, so that a table by name grows if it forgets nothing.
func (s *site) newName() string { return fmt.Sprintf("x%06d", s.names.Add(1)) }
