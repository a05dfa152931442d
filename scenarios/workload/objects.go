package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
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
	cfg.Placement, cfg.Metadata = nil, nil // the test cluster has other nodes; servers add their own metadata
	return Object{Stream: cfg.Name, Subjects: cfg.Subjects, Replicas: max(1, cfg.Replicas), StreamConfig: cfg}, nil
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
	if info.Stream == "" || info.Config == nil || info.Config.Durable == "" {
		return Object{}, errors.New("read the consumer: it has no stream, or is not durable; " +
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

// Objects creates streams and consumers before other clients start.
type Objects struct {
	List []Object
	Group
}

var _ Workload = (*Objects)(nil)

// Name implements Workload.
func (w *Objects) Name() string { return "your streams and consumers" }

// Setup implements Workload.
func (w *Objects) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "objects", 1); err != nil {
		return err
	}
	for _, o := range w.List {
		var err error
		if o.StreamConfig != nil {
			err = w.Members[0].ensureStream(ctx, *o.StreamConfig)
		} else {
			err = w.Members[0].ensureConsumer(ctx, o.Stream, *o.ConsumerConfig)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
