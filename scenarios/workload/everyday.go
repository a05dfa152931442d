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
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	backlogJobs  = 450 // one default pull takes them all
	backlogBytes = 120_000
	objectBytes  = 1 << 20
	leaseTTL     = 10 * time.Second
	presenceKept = 3 // messages of a subject
	presenceRate = 5
)

// Everyday is an ordinary application. Its clients are nats.go with its defaults. On membershipd they have a role
// with the default limits. The fields name its streams and buckets.
type Everyday struct {
	Jobs     string // a work queue with a worker at each node; instances declare it at each start
	Backlog  string // a work queue whose only worker finds 54 MB of jobs
	Settings string // a bucket with a long TTL, and a watcher at each node
	Presence string // a watched bucket with a short history; half of its values live for a second
	Leases   string // a bucket with a short TTL
	Files    string // a store of large objects

	// The streams of the bystanders, which [Everyday.LeadFrom] keeps away from their leader; "" for none.
	Tasks  string // a work queue whose clients repeat no publish, and ignore a bare 409
	Events string // a stream that gets pipelines of asynchronous publishes

	streams []jetstream.StreamConfig
	parts   []part
	aside   []part // the bystanders among them
}

// part is a workload with the Env of its clients.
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
	w.aside = w.bystanders(e, user)
	w.parts = append(w.application(e, user), w.aside...)
	for _, part := range w.parts {
		if err := part.Setup(ctx, part.env); err != nil {
			return fmt.Errorf("%s: %w", part.Name(), err)
		}
	}
	return nil
}

func (w *Everyday) application(e *Env, user Identity) (parts []part) {
	nodes, env := len(e.Nodes()), e.stockAs(user, StockPrefix)
	all := []Workload{
		&WorkQueue{Target: w.Jobs, Clients: nodes, Rate: 1},
		&WorkQueue{Target: w.Backlog, Clients: 1, Rate: 1},
		&KV{Target: w.Settings, Clients: nodes, Rate: 2, Mix: Mix{Put: 3, Direct: 1}},
		&Watcher{Target: w.Settings, Clients: nodes},
		w.presence("present", 0), w.presence("fleeting", time.Second),
		&Watcher{Target: w.Presence, Clients: nodes},
		&leases{bucket: w.Leases},
		&Files{Target: w.Files, Clients: 1, Rate: 1, Bytes: objectBytes},
		&instances{stream: w.streams[0], bucket: w.Settings, admin: e.Identity},
	}
	for _, each := range all {
		parts = append(parts, part{each, env})
	}
	return parts
}

func queueSubjects(stream string) []string { return []string{strings.ToLower(stream) + ".>"} }

// createStreams gives the busiest streams a replica on every node, so that any victim can lead them.
func (w *Everyday) createStreams(ctx context.Context, e *Env) error {
	all, usual := len(e.Nodes()), e.replicas()
	queue := func(name string, replicas int) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: name, Subjects: queueSubjects(name), Replicas: replicas,
			Retention: jetstream.WorkQueuePolicy}
	}
	settings, err1 := BucketConfig{Bucket: w.Settings, Replicas: usual, History: KVHistory, TTL: enoughAge}.KeyValue()
	presence, err2 := BucketConfig{Bucket: w.Presence, Replicas: all, History: presenceKept}.KeyValue()
	leased, err3 := BucketConfig{Bucket: w.Leases, Replicas: usual, TTL: leaseTTL}.KeyValue()
	files, err4 := BucketConfig{Bucket: w.Files, Replicas: usual}.ObjectStore()
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return err
	}
	presence.AllowMsgTTL = true
	files.AllowDirect = false // a follower may not know an object right after its upload
	w.streams = []jetstream.StreamConfig{queue(w.Jobs, all), queue(w.Backlog, usual), settings, presence, leased, files}
	if w.Tasks != "" {
		w.streams = append(w.streams, queue(w.Tasks, all))
	}
	if w.Events != "" {
		w.streams = append(w.streams,
			jetstream.StreamConfig{Name: w.Events, Subjects: queueSubjects(w.Events), Replicas: all})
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
	fill := &Fill{Messages: check.Sparser(backlogJobs, e.Density),
		Streams: Streams{Target: w.Backlog, Subjects: queueSubjects(w.Backlog), Publishers: 1, PayloadBytes: backlogBytes}}
	defer fill.Close()
	if err := fill.Setup(ctx, e); err != nil {
		return err
	}
	return fill.Publish(ctx)
}

// addUser returns the usual user on a program without roles.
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

// presence writes keys that come and go. Each is written for about two seconds, so that values expire while the
// history evicts others.
func (w *Everyday) presence(label string, ttl time.Duration) *Streams {
	return &Streams{Label: label, Target: bucketStream(w.Presence), Publishers: 2, Rate: presenceRate, TTL: ttl,
		PayloadBytes: 32, once: true,
		subject: func(c *Client, i, n int) string {
			key := n/presenceKept + c.RandFor(c.value(n)).IntN(presenceKept)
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

// LeadFrom makes a node the leader of each of the application's streams and durable consumers that it has a
// replica of. Then it connects the bystanders to the other nodes.
func (w *Everyday) LeadFrom(ctx context.Context, e *Env, node cluster.NodeID, within time.Duration) error {
	err := e.With(ctx, "inspector", func(c *Client) error {
		return pace.Until(ctx, within, inspectEvery, func(ctx context.Context) (err error) {
			for _, cfg := range w.streams {
				err = errors.Join(err, c.handOverStream(ctx, cfg, node))
			}
			return err
		})
	})
	for _, part := range w.aside {
		err = errors.Join(err, part.env.avoid(ctx, node))
	}
	return err
}

// handOverStream includes the consumer of a work queue.
func (c *Client) handOverStream(ctx context.Context, cfg jetstream.StreamConfig, node cluster.NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, cfg.Name)
	if err != nil {
		return err
	}
	err = c.handOver(ctx, "STREAM", cfg.Name, s.CachedInfo().Cluster, node)
	if err != nil || cfg.Retention != jetstream.WorkQueuePolicy {
		return err
	}
	workers, err := s.Consumer(ctx, Durable)
	if err != nil {
		return err
	}
	return c.handOver(ctx, "CONSUMER", cfg.Name+"."+Durable, workers.CachedInfo().Cluster, node)
}

// handOver returns nil if the node is no follower in the group. Otherwise it asks the leader to step down.
func (c *Client) handOver(ctx context.Context, kind, name string, group *jetstream.ClusterInfo,
	node cluster.NodeID) error {
	if group == nil || group.Leader == "" {
		return fmt.Errorf("%s has no leader", name)
	}
	if !slices.ContainsFunc(group.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == string(node) }) {
		return nil
	}
	return errors.Join(fmt.Errorf("%s leads %s", group.Leader, name), c.stepDown(ctx, kind, name, node))
}
