//go:build long

package backupmodel

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file defines the kinds of streams, and creates them.

// A kind is a use of a JetStream stream.
type kind string

const (
	limitsStream  kind = "stream"
	workQueue     kind = "queue"
	bucket        kind = "bucket"
	historyBucket kind = "history"
	objectStore   kind = "objects"
)

var kinds = []kind{limitsStream, workQueue, bucket, historyBucket, objectStore}

const historyDepth = 3 // values per key in a historyBucket

// workerConfig is the consumer of each limitsStream and workQueue. Its filter leaves room for other consumers in a
// work queue.
var workerConfig = jetstream.ConsumerConfig{Durable: "worker", FilterSubject: "*.*", AckWait: 2 * time.Second,
	MaxAckPending: -1}

// A stream is a stream under test, with the state that its clients share.
type stream struct {
	recorder

	kind   kind
	name   string
	config jetstream.StreamConfig // as it was created
	plain  bool                   // the clients use plain nats-server

	js      jetstream.JetStream
	worker  jetstream.Consumer    // of a limitsStream or workQueue
	keys    jetstream.KeyValue    // of a bucket or historyBucket
	objects jetstream.ObjectStore // of an objectStore

	writes  atomic.Int64 // counts the values written, which makes each one unique
	lastSeq atomic.Int64 // of a recently acknowledged publish
	acks    sync.Map     // the outcome of the worker's latest ack, by message value
}

func (s *stream) String() string { return fmt.Sprintf("%s (R%d)", s.name, s.config.Replicas) }

// keyCount returns the number of keys in a bucket. A historyBucket has few, so that its revisions are evicted.
func (s *stream) keyCount() int {
	if s.kind == historyBucket {
		return 100
	}
	return 1000
}

// createStream creates a stream on c, and gives its clients a connection.
func createStream(t *testing.T, c cluster, k kind, name string, replicas int) *stream {
	s := &stream{kind: k, plain: c.isPlain(), js: c.connect(t)}
	retry(t, "create "+name, func(ctx context.Context) error {
		if err := s.create(ctx, name, replicas); err != nil {
			return err
		}
		created, err := s.js.Stream(ctx, s.name)
		if err == nil {
			s.config = created.CachedInfo().Config
		}
		return err
	})
	return s
}

func (s *stream) create(ctx context.Context, name string, replicas int) (err error) {
	switch s.kind {
	case bucket, historyBucket:
		config := jetstream.KeyValueConfig{Bucket: name, Replicas: replicas}
		if s.kind == historyBucket {
			config.History = historyDepth
		}
		s.name = "KV_" + name
		s.keys, err = s.js.CreateKeyValue(ctx, config)
	case objectStore:
		s.name = "OBJ_" + name
		s.objects, err = s.js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: name, Replicas: replicas})
	case limitsStream, workQueue:
		config := jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}, Replicas: replicas}
		if s.kind == workQueue {
			config.Retention = jetstream.WorkQueuePolicy
		}
		s.name = name
		if _, err := s.js.CreateStream(ctx, config); err != nil {
			return err
		}
		s.worker, err = s.js.CreateOrUpdateConsumer(ctx, name, workerConfig)
	}
	return err
}
