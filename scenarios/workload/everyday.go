package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
)

// This file composes several simple workloads (parts) into one that resembles a real application. Rates are in
// operations per second and client.

const (
	backlogJobs     = 450 // few enough that a single pull with nats.go's default batch size fetches them all
	backlogBytes    = 120_000
	objectBytes     = 1 << 20
	leaseTTL        = 10 * time.Second
	presenceHistory = 3 // history depth of the presence bucket, in messages per key
	presenceRate    = 5 // writes per second and publisher
)

// Everyday simulates a typical application. Its clients use nats.go's default settings and, on membershipd, a role
// with the default limits. The fields are the names of its streams and buckets.
type Everyday struct {
	Jobs     string // a work queue with a worker on each node; every starting instance declares it again
	Backlog  string // a work queue whose single worker starts with a 54 MB backlog
	Settings string // a bucket with a long TTL, and a watcher at each node
	Presence string // a watched bucket with a short history; half of its values have a TTL of one second
	Leases   string // a bucket with a short TTL
	Files    string // a store of large objects

	// Tasks and Events are optional. They are used by bystanders: clients that [Everyday.LeadFrom] connects to nodes
	// other than the stream leader.
	Tasks  string // a work queue whose clients never retry a publish and do not pull again after a 409
	Events string // a stream that receives pipelined asynchronous publishes

	streams        []jetstream.StreamConfig
	parts          []part
	bystanderParts []part // the subset of parts that are bystanders
}

// A part is one of Everyday's workloads, together with the Env that its clients use.
type part struct {
	Workload

	env *Env
}

var _ Workload = (*Everyday)(nil)

// Name implements Workload.
func (*Everyday) Name() string { return "an everyday application" }

// Setup implements Workload. An administrator creates the streams, the backlog and the user.
func (w *Everyday) Setup(ctx context.Context, e *Env) error {
	if err := w.createStreams(ctx, e); err != nil {
		return err
	}
	if err := w.fillBacklog(ctx, e); err != nil {
		return err
	}
	user, err := w.addUser(ctx, e)
	if err != nil {
		return err
	}
	w.bystanderParts = w.newBystanderParts(e, user)
	w.parts = append(w.mainParts(e, user), w.bystanderParts...)
	for _, part := range w.parts {
		if err := part.Setup(ctx, part.env); err != nil {
			return fmt.Errorf("%s: %w", part.Name(), err)
		}
	}
	return nil
}

// mainParts returns the workloads other than the bystanders.
func (w *Everyday) mainParts(e *Env, user Identity) (parts []part) {
	nodes := len(e.Nodes())
	env := e.withStockClients(user, StockPrefix) // stock clients keep nats.go's default settings
	const noTTL = 0
	all := []Workload{
		&WorkQueue{Target: w.Jobs, Clients: nodes, Rate: 1},
		&WorkQueue{Target: w.Backlog, Clients: 1, Rate: 1},
		&KV{Target: w.Settings, Clients: nodes, Rate: 2, Mix: Mix{Put: 3, Direct: 1}},
		&Watcher{Target: w.Settings, Clients: nodes},
		w.presence("present", noTTL),
		w.presence("fleeting", time.Second),
		&Watcher{Target: w.Presence, Clients: nodes},
		&leases{bucket: w.Leases},
		&Files{Target: w.Files, Clients: 1, Rate: 1, Bytes: objectBytes},
		&instances{stream: w.streams[0], bucket: w.Settings, admin: e.Identity}, // streams[0] is Jobs
	}
	for _, wl := range all {
		parts = append(parts, part{Workload: wl, env: env})
	}
	return parts
}

func queueSubjects(stream string) []string { return []string{strings.ToLower(stream) + ".>"} }

// createStreams creates the application's streams and buckets. The busiest streams get a replica on every node, so
// that whichever node a fault targets can be made their leader first.
func (w *Everyday) createStreams(ctx context.Context, e *Env) error {
	everyNode, replicas := len(e.Nodes()), e.defaultReplicas()
	queue := func(name string, n int) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: name, Subjects: queueSubjects(name), Replicas: n,
			Retention: jetstream.WorkQueuePolicy}
	}
	settings, err1 := BucketConfig{Bucket: w.Settings, Replicas: replicas, History: KVHistory, TTL: enoughAge}.KeyValue()
	presence, err2 := BucketConfig{Bucket: w.Presence, Replicas: everyNode, History: presenceHistory}.KeyValue()
	leased, err3 := BucketConfig{Bucket: w.Leases, Replicas: replicas, TTL: leaseTTL}.KeyValue()
	files, err4 := BucketConfig{Bucket: w.Files, Replicas: replicas}.ObjectStore()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	presence.AllowMsgTTL = true
	files.AllowDirect = false // a follower may not have an object yet right after its upload
	w.streams = []jetstream.StreamConfig{
		queue(w.Jobs, everyNode), queue(w.Backlog, replicas), settings, presence, leased, files,
	}
	if w.Tasks != "" {
		w.streams = append(w.streams, queue(w.Tasks, everyNode))
	}
	if w.Events != "" {
		w.streams = append(w.streams,
			jetstream.StreamConfig{Name: w.Events, Subjects: queueSubjects(w.Events), Replicas: everyNode})
	}
	return e.With(ctx, "creator", func(c *Client) error {
		for _, cfg := range w.streams {
			if err := c.ensureAsGiven(ctx, cfg); err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *Everyday) fillBacklog(ctx context.Context, e *Env) error {
	// A run may perform only a fraction (Density) of the usual operations. Scale the backlog down to match.
	fill := &Fill{Messages: check.Sparser(backlogJobs, e.Density),
		Streams: Streams{Target: w.Backlog, Subjects: queueSubjects(w.Backlog), Publishers: 1, PayloadBytes: backlogBytes}}
	defer fill.Close()
	if err := fill.Setup(ctx, e); err != nil {
		return err
	}
	return fill.Publish(ctx)
}

// addUser creates a role with access to the application's streams and buckets, and returns a new user with that
// role. Plain nats-server has no roles, so there it returns the Env's own identity.
func (w *Everyday) addUser(ctx context.Context, e *Env) (Identity, error) {
	if !e.Cluster.Spec().Build.Kind.Server().HasControlAPI() {
		return e.Identity, nil
	}
	type grant struct {
		Name   string `json:"name"`
		Access string `json:"access"`
	}
	role := struct {
		Name    string   `json:"name"`
		Publish []string `json:"publish"`
		Streams []grant  `json:"streams"`
		Buckets []grant  `json:"buckets"`
		Stores  []grant  `json:"object_stores"`
	}{
		Name:    "everyday",
		Buckets: []grant{{w.Settings, "write"}, {w.Presence, "write"}, {w.Leases, "write"}},
		Stores:  []grant{{w.Files, "write"}},
	}
	for _, stream := range []string{w.Jobs, w.Backlog, w.Tasks, w.Events} {
		if stream != "" {
			role.Publish = append(role.Publish, queueSubjects(stream)...)
			role.Streams = append(role.Streams, grant{stream, "read"})
		}
	}
	id, err := NewIdentity()
	if err != nil {
		return id, err
	}
	ctx, cancel := context.WithTimeout(ctx, createWait)
	defer cancel()
	if err := e.Control(ctx, "roles.put", role, &struct{}{}); err != nil {
		return id, fmt.Errorf("add the application's role: %w", err)
	}
	user := map[string]string{"name": role.Name, "nkey": id.Public(), "role": role.Name}
	if err := e.Control(ctx, "users.add", user, &struct{}{}); err != nil {
		return id, fmt.Errorf("add the application's user: %w", err)
	}
	return id, nil
}

// presence returns publishers that write short-lived keys. Each key is written for about two seconds, so that some
// values expire through their TTL while the history limit evicts others.
func (w *Everyday) presence(label string, ttl time.Duration) *Streams {
	return &Streams{Label: label, Target: bucketStream(w.Presence), Publishers: 2, Rate: presenceRate, TTL: ttl,
		PayloadBytes: 32, neverRetry: true,
		subject: func(c *Client, i, n int) string {
			// The n-th write of publisher i goes to one of presenceHistory keys, in a window that slides with n.
			key := n/presenceHistory + c.RandFor(c.uniqueID(n)).IntN(presenceHistory)
			return bucketSubject(w.Presence, fmt.Sprintf("p%d.%d", i, key))
		}}
}

// Run implements Workload.
func (w *Everyday) Run(ctx context.Context, _ *Env) error {
	var parts errgroup.Group
	for _, part := range w.parts {
		parts.Go(func() error { return part.Run(ctx, part.env) })
	}
	return parts.Wait()
}

// Drain implements Workload.
func (w *Everyday) Drain(ctx context.Context, _ *Env) (err error) {
	for _, part := range w.parts {
		err = errors.Join(err, part.Drain(ctx, part.env))
	}
	return err
}

// Close implements Workload.
func (w *Everyday) Close() {
	for _, part := range w.parts {
		part.Close()
	}
}

// LeadFrom makes node the leader of every application stream and work queue consumer of which it has a replica. It
// then moves the bystanders' connections to the other nodes.
func (w *Everyday) LeadFrom(ctx context.Context, e *Env, node cluster.NodeID, within time.Duration) error {
	err := e.With(ctx, "inspector", func(c *Client) error {
		return pace.Until(ctx, within, inspectEvery, func(ctx context.Context) (err error) {
			for _, cfg := range w.streams {
				err = errors.Join(err, c.moveStreamLeader(ctx, cfg, node))
			}
			return err
		})
	})
	for _, part := range w.bystanderParts {
		err = errors.Join(err, part.env.moveClientsOff(ctx, node))
	}
	return err
}

// moveStreamLeader calls moveLeader for a stream and, if the stream is a work queue, for its consumer.
func (c *Client) moveStreamLeader(ctx context.Context, cfg jetstream.StreamConfig, node cluster.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, cfg.Name)
	if err != nil {
		return err
	}
	err = c.moveLeader(ctx, "STREAM", cfg.Name, s.CachedInfo().Cluster, node)
	if err != nil || cfg.Retention != jetstream.WorkQueuePolicy {
		return err
	}
	workers, err := s.Consumer(ctx, Durable)
	if err != nil {
		return err
	}
	return c.moveLeader(ctx, "CONSUMER", cfg.Name+"."+Durable, workers.CachedInfo().Cluster, node)
}

// moveLeader returns nil if node already leads the Raft group or is not a member of it. Otherwise it asks the
// leader to step down in favour of node and returns an error, so that the caller polls until the leadership has
// moved.
func (c *Client) moveLeader(ctx context.Context, kind, name string, group *jetstream.ClusterInfo,
	node cluster.NodeID) error {
	if group == nil || group.Leader == "" {
		return fmt.Errorf("%s has no leader", name)
	}
	// Replicas lists only the followers, so this also covers the case that node is the leader.
	if !slices.ContainsFunc(group.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == string(node) }) {
		return nil
	}
	return errors.Join(fmt.Errorf("%s leads %s", group.Leader, name), c.stepDown(ctx, kind, name, node))
}
