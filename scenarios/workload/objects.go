package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/cluster"
)

// Object is a stream or consumer that a user exported with the nats command.
type Object struct {
	Stream   string
	Subjects []string // of a stream
	Replicas int

	StreamConfig   *jetstream.StreamConfig   // nil for a consumer
	ConsumerConfig *jetstream.ConsumerConfig // nil for a stream

	Account string `json:",omitempty"` // "" for the usual one
	Cluster string `json:",omitempty"` // that it is created in; "" for the first
}

// ReadStream reads the output of "nats stream info --json", or a stream's configuration alone.
func ReadStream(exported []byte) (Object, error) {
	info := struct {
		Config json.RawMessage `json:"config"`
	}{exported}
	cfg := &jetstream.StreamConfig{}
	if err := errors.Join(json.Unmarshal(exported, &info), json.Unmarshal(info.Config, cfg)); err != nil {
		return Object{}, fmt.Errorf("read the stream: %w", err)
	}
	if cfg.Name == "" {
		return Object{}, errors.New("read the stream: it has no name; export it with 'nats stream info NAME --json'")
	}
	cfg.Metadata = nil                  // servers add their own
	cfg.Replicas = max(1, cfg.Replicas) // membershipd and nats-server have different defaults
	return Object{Stream: cfg.Name, Subjects: cfg.Subjects, Replicas: cfg.Replicas, StreamConfig: cfg}, nil
}

// ReadConsumer reads the output of "nats consumer info --json".
func ReadConsumer(exported []byte) (Object, error) {
	var info struct {
		Stream string                    `json:"stream_name"`
		Config *jetstream.ConsumerConfig `json:"config"`
	}
	if err := json.Unmarshal(exported, &info); err != nil {
		return Object{}, fmt.Errorf("read the consumer: %w", err)
	}
	if info.Stream == "" || info.Config == nil || cmp.Or(info.Config.Durable, info.Config.Name) == "" {
		return Object{}, errors.New("read the consumer: it has no stream or no name; " +
			"export it with 'nats consumer info STREAM NAME --json'")
	}
	info.Config.Metadata = nil
	return Object{Stream: info.Stream, Replicas: info.Config.Replicas, ConsumerConfig: info.Config}, nil
}

// Limits that no run reaches.
const (
	enoughAge   = 24 * time.Hour
	enoughMsgs  = 1_000_000
	enoughBytes = 1 << 30
)

// Deletes is [Deletes] of the object's stream.
func (o Object) Deletes() string { return Deletes(*o.StreamConfig) }

// Deletes returns why a stream deletes acknowledged messages by itself, or "". If it does, a lost
// message cannot be recognized.
func Deletes(c jetstream.StreamConfig) string {
	switch {
	case c.Retention != jetstream.LimitsPolicy:
		return "messages are deleted when they are consumed"
	case c.MaxMsgs > 0 && c.MaxMsgs < enoughMsgs, c.MaxBytes > 0 && c.MaxBytes < enoughBytes, c.MaxMsgsPerSubject > 0 &&
		c.MaxMsgsPerSubject < enoughMsgs:
		return "it keeps a limited number of messages or bytes"
	case c.MaxAge > 0 && c.MaxAge < enoughAge:
		return fmt.Sprintf("messages are deleted after %v", c.MaxAge)
	case c.Mirror != nil || len(c.Sources) > 0 || c.SubjectTransform != nil:
		return "its messages come from other streams, or get other subjects"
	}
	return ""
}

// InMemory reports whether a stream leaves no files.
func (o Object) InMemory() bool {
	return o.StreamConfig != nil && o.StreamConfig.Storage == jetstream.MemoryStorage
}

// PlacedIn returns the object with as much of its placement as a topology can satisfy. leftOut
// names the rest, and is "" if there is none.
func (o Object) PlacedIn(t cluster.Topology) (placed Object, leftOut string) {
	if o.StreamConfig == nil || o.StreamConfig.Placement == nil {
		return o, ""
	}
	cfg, wish := *o.StreamConfig, *o.StreamConfig.Placement
	var left []string
	if _, ok := t.Site(wish.Cluster); wish.Cluster != "" && ok {
		o.Cluster = cmp.Or(o.Cluster, wish.Cluster)
	} else if wish.Cluster != "" {
		left, wish.Cluster = append(left, "the cluster "+wish.Cluster), ""
	}
	if len(wish.Tags) > 0 && !slices.ContainsFunc(t.Clusters, func(c cluster.Site) bool {
		return (wish.Cluster == "" || wish.Cluster == c.Name) && tagged(c, wish.Tags) >= max(1, cfg.Replicas)
	}) {
		left, wish.Tags = append(left, "the tags "+strings.Join(wish.Tags, ", ")), nil
	}
	if cfg.Placement = &wish; wish.Cluster == "" && len(wish.Tags) == 0 {
		cfg.Placement = nil
	}
	o.StreamConfig = &cfg
	return o, strings.Join(left, " and ")
}

// tagged counts the members that have all tags. A tag after "!" is one that they must not have.
func tagged(c cluster.Site, tags []string) (n int) {
	for _, node := range c.Nodes {
		if len(node.Tags) == 0 {
			node.Tags = node.Config.Tags()
		}
		if !node.Spare && !slices.ContainsFunc(tags, func(tag string) bool {
			tag, negated := strings.CutPrefix(tag, "!")
			return negated == slices.ContainsFunc(node.Tags, func(has string) bool { return strings.EqualFold(has, tag) })
		}) {
			n++
		}
	}
	return n
}

// Objects creates streams and consumers before other clients start, each in its account and
// cluster.
type Objects struct {
	List []Object
	Group
}

var _ Workload = (*Objects)(nil)

// Name implements Workload.
func (w *Objects) Name() string { return "your streams and consumers" }

// Setup implements Workload. It leaves no connection open: the account may have few.
func (w *Objects) Setup(ctx context.Context, e *Env) error {
	defer w.Close()
	clients := map[Scope]*Client{}
	for _, o := range originsFirst(w.List) {
		o, _ = o.PlacedIn(e.Cluster.Spec().Layout())
		own := e.Scope()
		scope := Scope{Account: cmp.Or(o.Account, own.Account), At: cmp.Or(o.Cluster, own.At), Domain: own.Domain}
		if clients[scope] == nil {
			if err := w.Connect(ctx, e.In(scope), "objects", 1); err != nil {
				return err
			}
			clients[scope] = w.Members[len(w.Members)-1]
		}
		var err error
		if o.StreamConfig != nil {
			err = clients[scope].ensureAsGiven(ctx, *o.StreamConfig)
		} else {
			err = clients[scope].ensureConsumer(ctx, o.Stream, *o.ConsumerConfig)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// originsFirst sorts streams before their consumers, and both before the streams that copy them.
// nats-server pauses for a long time when a copy does not find its origin.
func originsFirst(objects []Object) []Object {
	depth := map[string]int{}
	for range objects {
		for _, o := range objects {
			for _, origin := range o.Origins() {
				depth[o.Stream] = max(depth[o.Stream], depth[origin.Name]+1)
			}
		}
	}
	rank := func(o Object) int {
		switch {
		case o.StreamConfig == nil:
			return 2*depth[o.Stream] + 1
		case len(o.Origins()) == 0:
			return 0 // it may have the name of its copy
		}
		return 2 * depth[o.Stream]
	}
	return slices.SortedStableFunc(slices.Values(objects), func(a, b Object) int { return rank(a) - rank(b) })
}

// Origin is a stream that another one mirrors or sources.
type Origin struct {
	Name string
	API  string // the prefix of its JetStream API; "" in the same account and domain
	// Consumer is the origin's durable consumer that the copy reads; "" if the server creates one.
	Consumer string
}

// Origins lists the streams that the object copies.
func (o Object) Origins() (all []Origin) {
	if o.StreamConfig == nil {
		return nil
	}
	for _, s := range append(slices.Clone(o.StreamConfig.Sources), o.StreamConfig.Mirror) {
		if s == nil {
			continue
		}
		origin := Origin{Name: s.Name}
		if s.External != nil {
			origin.API = s.External.APIPrefix
		} else if s.Domain != "" {
			origin.API = "$JS." + s.Domain + ".API"
		}
		if s.Consumer != nil {
			origin.Consumer = s.Consumer.Name
		}
		all = append(all, origin)
	}
	return all
}
