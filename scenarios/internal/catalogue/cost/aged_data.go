package cost

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

const (
	writeBatch   = 1000
	missedWrites = 6000 // to the registry during a restart, at size 1
	callTimeout  = 5 * time.Second
	agedTimeout  = 5 * time.Minute
)

// A dataset is a stream and its writes. A subject follows from the message's sequence, so both clusters hold the same.
type dataset struct {
	stream  string
	writes  int // at size 1
	body    int // bytes
	subject func(seq, size int) string
}

var (
	// Devices report in turn. At size 10 they fill a block, so a tombstone lies in a later one than its message.
	// One write in 1,000 is to a key that then rests, and keeps its block from being removed.
	fleet = dataset{"KV_fleet", 40_000, 200, func(seq, size int) string {
		if seq%1000 == 0 {
			return fmt.Sprint("$KV.fleet.rests", seq)
		}
		return fmt.Sprint("$KV.fleet.", seq%(1500*size))
	}}
	// Many keys are written once and then overwritten at random, which leaves many gaps between the live messages.
	registry = dataset{"KV_registry", 20_000, 64, func(seq, size int) string {
		key := seq
		if keys := 15_000 * size; seq > keys {
			key = rand.New(rand.NewPCG(uint64(seq), 0)).IntN(keys)
		}
		return fmt.Sprint("$KV.registry.", key)
	}}
	// The server takes a snapshot when a Raft log has 8 MiB.
	logFiller = dataset{registry.stream, 17, 512 << 10, func(int, int) string { return "$KV.registry.filler" }}
	// An interest stream keeps these for a consumer that is away. Another has done all but one, which it tries later.
	backlog = dataset{"BACKLOG", 1000, 4000, func(int, int) string { return "BACKLOG" }}
)

// An agedSite is a cluster with the datasets. Its client stays on the first node.
type agedSite struct {
	*site

	size     int
	worker   jetstream.Consumer
	measured figures // by the latest survey
}

// insist repeats a call that an election may fail.
func insist(ctx context.Context, call func(context.Context) error) error {
	return pace.Until(ctx, agedTimeout, retryEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return call(ctx)
	})
}

func (s *agedSite) create(ctx context.Context, r *engine.Run) (err error) {
	if err := s.converge(ctx, agedTimeout, lookEvery); err != nil {
		return err
	}
	s.user = r.Env.Identity
	if s.admin, err = s.open(r, s.Nodes()[0].ID(), s.user); err != nil {
		return err
	}
	if err := insist(ctx, s.declare); err != nil {
		return err
	}
	// The server's checks pass over a consumer that has never acknowledged a message.
	return insist(ctx, func(ctx context.Context) error {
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

func (s *agedSite) declare(ctx context.Context) (err error) {
	for _, name := range []string{"fleet", "registry"} {
		if _, err := s.admin.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, Replicas: replicated}); err != nil {
			return err
		}
	}
	stream, err := s.admin.CreateStream(ctx,
		jetstream.StreamConfig{Name: backlog.stream, Replicas: replicated, Retention: jetstream.InterestPolicy})
	if err == nil {
		s.worker, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: worker, MaxDeliver: 20})
	}
	return err
}

// grow adds the writes that the store lacks for a size.
func (s *agedSite) grow(ctx context.Context, size int) error {
	more := size - s.size
	s.size = size
	for _, d := range []dataset{backlog, fleet, registry} {
		if err := s.write(ctx, d, more*d.writes); err != nil {
			return err
		}
	}
	if err := insist(ctx, s.workOff); err != nil {
		return err
	}
	return s.converge(ctx, agedTimeout, lookEvery)
}

// writeMissed makes a node that is down catch up in both ways: by a snapshot, and then by the Raft log.
func (s *agedSite) writeMissed(ctx context.Context) error {
	half := s.size * missedWrites / 2
	if err := s.write(ctx, registry, half); err != nil {
		return err
	}
	if err := s.write(ctx, logFiller, logFiller.writes); err != nil {
		return err
	}
	return s.write(ctx, registry, half)
}

// write waits only for the last ack of each batch. The stream's last sequence tells what has arrived.
func (s *agedSite) write(ctx context.Context, d dataset, count int) error {
	state, err := s.state(ctx, d)
	last, body := int(state.LastSeq), make([]byte, d.body)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // it cannot fail; a Raft log would compress zeros
	for end := last + count; last < end && err == nil; {
		for batchEnd := min(last+writeBatch, end); last+1 < batchEnd; last++ {
			if err := s.admin.Conn().Publish(d.subject(last+1, s.size), body); err != nil {
				return err
			}
		}
		err = insist(ctx, func(ctx context.Context) error {
			ack, err := s.admin.Publish(ctx, d.subject(last+1, s.size), body)
			if err != nil {
				return fmt.Errorf("write to %s: %w", d.stream, err)
			}
			last = int(ack.Sequence)
			return nil
		})
	}
	return err
}

func (s *agedSite) state(ctx context.Context, d dataset) (state jetstream.StreamState, err error) {
	err = insist(ctx, func(ctx context.Context) error {
		stream, err := s.admin.Stream(ctx, d.stream)
		if err != nil {
			return fmt.Errorf("look at %s: %w", d.stream, err)
		}
		state = stream.CachedInfo().State
		return nil
	})
	return state, err
}

// workOff lets the worker do one batch. It returns nil when only the delayed message is left.
func (s *agedSite) workOff(ctx context.Context) error {
	const delayed = 2 // its sequence
	info, err := s.worker.Info(ctx)
	if err != nil || info.NumPending == 0 && info.NumAckPending == 1 {
		return err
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
	return errors.Join(fmt.Errorf("the worker has %d messages and %d acks left", info.NumPending, info.NumAckPending), err)
}
