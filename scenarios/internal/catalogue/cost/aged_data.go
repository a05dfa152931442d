package cost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// This file writes the data of the scenario "aged-store".
//
// That scenario looks for costs that appear only in a store that has seen many writes. It grows the same store from
// size 1 to size 10, where the size multiplies each dataset's number of writes. nats-server stores a stream in block
// files, and records a deletion by appending a tombstone.

const (
	writeBatch   = 1000
	missedWrites = 6000 // writes to the registry while a node is down, at size 1
	callTimeout  = 5 * time.Second
	agedTimeout  = 5 * time.Minute
)

// A dataset describes the writes to one stream. The subject is a function of the message's sequence, so both
// clusters store the same data.
type dataset struct {
	stream  string
	writes  int // at size 1
	body    int // bytes
	subject func(seq, size int) string
}

var (
	// fleet models devices that report in turn. At size 10 one cycle fills a block, so a tombstone lands in a later
	// block than the message it deletes. One write in 1,000 goes to a key that is never written again, which prevents
	// its block from being removed.
	fleet = dataset{stream: "KV_fleet", writes: 40_000, body: 200, subject: func(seq, size int) string {
		if seq%1000 == 0 {
			return fmt.Sprint("$KV.fleet.rests", seq)
		}
		return fmt.Sprint("$KV.fleet.", seq%(1500*size))
	}}
	// registry has many keys that are written once and then overwritten at random, which leaves many gaps between the
	// live messages.
	registry = dataset{stream: "KV_registry", writes: 20_000, body: 64, subject: func(seq, size int) string {
		key := seq
		if keys := 15_000 * size; seq > keys {
			key = rand.New(rand.NewPCG(uint64(seq), 0)).IntN(keys)
		}
		return fmt.Sprint("$KV.registry.", key)
	}}
	// logFiller forces a snapshot: the server takes one when a Raft log reaches 8 MiB, and these writes are 8.5 MiB.
	logFiller = dataset{stream: registry.stream, writes: 17, body: 512 << 10,
		subject: func(int, int) string { return "$KV.registry.filler" }}
	// backlog is an interest stream that keeps its messages for an absent consumer. A second consumer, the worker, has
	// acked all of them except one, whose redelivery is delayed.
	backlog = dataset{stream: "BACKLOG", writes: 1000, body: 4000, subject: func(int, int) string { return "BACKLOG" }}
)

// An agedCluster is a cluster that holds the datasets. Its client is connected to the first node, which is never
// restarted.
type agedCluster struct {
	*testCluster

	size     int
	worker   jetstream.Consumer
	measured figures // result of the latest survey
}

// retryCall retries call until it succeeds or agedTimeout expires. Any call can fail during an election.
func retryCall(ctx context.Context, call func(context.Context) error) error {
	return pace.Until(ctx, agedTimeout, retryInterval, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return call(ctx)
	})
}

// create connects the client and creates the streams, buckets and consumers.
func (s *agedCluster) create(ctx context.Context, r *engine.Run) (err error) {
	if err := s.converge(ctx, agedTimeout, pollInterval); err != nil {
		return err
	}
	s.user = r.Env.Identity
	if s.admin, err = s.open(r, s.Nodes()[0].ID(), s.user); err != nil {
		return err
	}
	if err := retryCall(ctx, s.createStreams); err != nil {
		return err
	}
	// Let the absent consumer ack one message, because the server's checks skip a consumer that has never acked.
	return retryCall(ctx, func(ctx context.Context) error {
		away, err := s.admin.CreateConsumer(ctx, backlog.stream, jetstream.ConsumerConfig{Durable: "away"})
		if err != nil {
			return err
		}
		if _, err := s.admin.Publish(ctx, backlog.stream, nil); err != nil {
			return err
		}
		m, err := away.Next(jetstream.FetchContext(ctx))
		if err != nil {
			return err
		}
		return m.DoubleAck(ctx)
	})
}

// createStreams creates the buckets, the backlog stream and the worker's consumer.
func (s *agedCluster) createStreams(ctx context.Context) (err error) {
	for _, name := range []string{"fleet", "registry"} {
		if _, err := s.admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: numReplicas}); err != nil {
			return err
		}
	}
	stream, err := s.admin.CreateStream(ctx,
		jetstream.StreamConfig{Name: backlog.stream, Replicas: numReplicas, Retention: jetstream.InterestPolicy})
	if err != nil {
		return err
	}
	s.worker, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: worker, MaxDeliver: 20})
	return err
}

// grow adds the writes that bring the store from its current size to the given size.
func (s *agedCluster) grow(ctx context.Context, size int) error {
	more := size - s.size
	s.size = size
	for _, d := range []dataset{backlog, fleet, registry} {
		if err := s.write(ctx, d, more*d.writes); err != nil {
			return err
		}
	}
	if err := retryCall(ctx, s.consumeBatch); err != nil {
		return err
	}
	return s.converge(ctx, agedTimeout, pollInterval)
}

// writeMissed writes enough that a stopped node must catch up in both ways: first from a snapshot, then from the
// Raft log.
func (s *agedCluster) writeMissed(ctx context.Context) error {
	half := s.size * missedWrites / 2
	if err := s.write(ctx, registry, half); err != nil {
		return err
	}
	if err := s.write(ctx, logFiller, logFiller.writes); err != nil {
		return err
	}
	return s.write(ctx, registry, half)
}

// write appends count messages to a dataset. For speed, it waits only for the ack of each batch's last message. The
// sequence in that ack shows how many messages were stored, so later batches make up for lost ones.
func (s *agedCluster) write(ctx context.Context, d dataset, count int) error {
	state, err := s.state(ctx, d)
	if err != nil {
		return err
	}
	last := int(state.LastSeq)
	body := make([]byte, d.body)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // never fails; the Raft log would compress zeros
	for end := last + count; last < end; {
		// last is the stream's last sequence, assuming that every publish without an ack is stored.
		for batchEnd := min(last+writeBatch, end); last+1 < batchEnd; last++ {
			if err := s.admin.Conn().Publish(d.subject(last+1, s.size), body); err != nil {
				return err
			}
		}
		err = retryCall(ctx, func(ctx context.Context) error {
			ack, err := s.admin.Publish(ctx, d.subject(last+1, s.size), body)
			if err != nil {
				return fmt.Errorf("write to %s: %w", d.stream, err)
			}
			last = int(ack.Sequence)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *agedCluster) state(ctx context.Context, d dataset) (state jetstream.StreamState, err error) {
	err = retryCall(ctx, func(ctx context.Context) error {
		stream, err := s.admin.Stream(ctx, d.stream)
		if err != nil {
			return fmt.Errorf("get the state of stream %s: %w", d.stream, err)
		}
		state = stream.CachedInfo().State
		return nil
	})
	return state, err
}

// consumeBatch lets the worker process one batch of the backlog. It returns nil only when nothing but the delayed
// message is left, so that [retryCall] repeats it until then.
func (s *agedCluster) consumeBatch(ctx context.Context) error {
	const delayed = 2 // stream sequence of the message that is never acked; create published sequence 1
	info, err := s.worker.Info(ctx)
	if err != nil {
		return err
	}
	if info.NumPending == 0 && info.NumAckPending == 1 {
		return nil
	}
	batch, err := s.worker.FetchNoWait(writeBatch / 2)
	if err != nil {
		return err
	}
	for m := range batch.Messages() {
		if meta, _ := m.Metadata(); meta != nil && meta.Sequence.Stream == delayed {
			err = m.NakWithDelay(time.Hour)
		} else {
			err = m.Ack()
		}
	}
	unfinished := fmt.Errorf("the worker still has %d undelivered and %d unacked messages",
		info.NumPending, info.NumAckPending)
	return errors.Join(unfinished, err)
}
