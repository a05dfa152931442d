package crowd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file has the clients that load a stream until its node crashes: publishers, readers, a worker that acknowledges
// every delivery, and for some streams a consumer that acknowledges nothing. Each client notes what it sees
// in s.ledger, which [Stream.Verify] compares with the stream after the restart.

// Publishers is the number of concurrent publishers on a stream.
const Publishers = 16

const (
	waves     = 3
	perWave   = 3   // messages per publisher in each wave
	padding   = 600 // bytes, so that a commit group spans disk pages, and the waves fill blocks
	batchSize = 3
	readEvery = 2 * time.Millisecond

	// filler pads messages. It encodes the int64 1, so a disk page that is lost and reads as zeros borders on bytes
	// that are mostly zeros too.
	filler = "\x01\x00\x00\x00\x00\x00\x00\x00"
)

// Work publishes in waves while the consumers and readers run. It returns when the publishers are done or ctx ends.
// It ignores failed requests, because the node is expected to crash. It returns an error only if a consumer cannot
// be started, which does not involve the node.
func (s *Stream) Work(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	for _, read := range []call{s.getDirectly, s.getFromLeader, s.getInfo} {
		readers.Go(func() {
			for await.Sleep(ctx, readEvery) {
				_ = s.record(ctx, "read", read)
			}
		})
	}
	if s.nonAckingConsumer != nil {
		stop, err := s.consume(s.nonAckingConsumer,
			func(seq uint64, m jetstream.Msg) { s.ledger.saw(seq, m.Subject(), m.Data()) })
		if err != nil {
			return err
		}
		defer stop()
	}
	return s.consumeWhile(ctx, func() {
		for wave := range waves {
			var background sync.WaitGroup
			background.Go(func() { s.duringWave(ctx, wave) })
			_ = s.publishAll(ctx, perWave, cmp.Or(s.padding, padding))
			background.Wait()
		}
	})
}

// duringWave runs the extra activity of the stream's Kind alongside a wave of publishes.
func (s *Stream) duringWave(ctx context.Context, wave int) {
	if s.batches {
		s.publishBatch(ctx, wave)
	}
	// Scale up during the first wave, and back down during the second.
	if replicas := []int{3, 1}; s.scales && wave < len(replicas) {
		_ = s.env.SetReplicas(ctx, s.Name, replicas[wave])
	}
}

// publishAll runs all publishers in parallel. Each sends the given number of messages, waiting for every ack.
func (s *Stream) publishAll(ctx context.Context, each, size int) error {
	var all errgroup.Group
	for publisher := range Publishers {
		all.Go(func() error {
			for range each {
				if err := s.publish(ctx, s.newMessage(publisher, size)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// newMessage returns a message on the publisher's subject. Its body is about size bytes of filler, followed by a number
// that makes it unique.
func (s *Stream) newMessage(publisher, size int) *nats.Msg {
	return &nats.Msg{Subject: fmt.Sprintf("%s.%d", s.Name, publisher),
		Data: strconv.AppendUint(bytes.Repeat([]byte(filler), size/len(filler)), s.ledger.sent.Add(1), 10)}
}

func (s *Stream) publishBatch(ctx context.Context, id int) {
	var batch []*nats.Msg
	for i := range batchSize {
		m := s.newMessage(Publishers, padding) // the other publishers are numbered from 0 to Publishers-1
		m.Header = nats.Header{"Nats-Batch-Id": {strconv.Itoa(id)}, "Nats-Batch-Sequence": {strconv.Itoa(i + 1)}}
		batch = append(batch, m)
	}
	batch[batchSize-1].Header.Set("Nats-Batch-Commit", "1")
	_ = s.publish(ctx, batch...)
}

// publish sends one message or an atomic batch. The ack has the last message's sequence, from which the others
// follow.
func (s *Stream) publish(ctx context.Context, msgs ...*nats.Msg) error {
	return s.record(ctx, "publish", func(ctx context.Context, op *history.Op) error {
		for _, m := range msgs[:len(msgs)-1] {
			_ = s.client.JS.Conn().PublishMsg(m) // if this fails, the server rejects the commit for the gap
		}
		ack, err := s.client.JS.PublishMsg(ctx, msgs[len(msgs)-1])
		if err != nil {
			return err
		}
		for i, m := range msgs {
			// msgs[i:] end at ack.Sequence, and have consecutive sequences.
			s.recordSeen(op, ack.Sequence+1-uint64(len(msgs[i:])), m.Subject, m.Data)
		}
		return nil
	})
}

// recordSeen notes a message in both op and the ledger.
func (s *Stream) recordSeen(op *history.Op, seq uint64, subject string, body []byte) {
	op.Seq = seq
	op.Value = string(bytes.TrimLeft(body, filler))
	s.ledger.saw(seq, subject, body)
}

// consumeWhile runs the worker, which acknowledges every delivery, until f returns.
func (s *Stream) consumeWhile(ctx context.Context, f func()) error {
	ctx, cancel := context.WithCancel(ctx)
	var acks sync.WaitGroup
	defer acks.Wait()
	defer cancel()
	stop, err := s.consume(s.consumer, func(seq uint64, m jetstream.Msg) {
		s.ledger.delivered(seq, m.Subject(), m.Data())
		acks.Go(func() {
			err := s.record(ctx, "ack", func(ctx context.Context, op *history.Op) error {
				op.Seq = seq
				return m.DoubleAck(ctx)
			})
			if err == nil {
				s.ledger.ackConfirmed(m.Data())
			}
		})
	})
	if err != nil {
		return err
	}
	defer stop()
	f()
	return nil
}

// consume passes each delivery to handle until stop is called. stop waits until the consumption has ended.
func (s *Stream) consume(from jetstream.Consumer, handle func(seq uint64, m jetstream.Msg)) (stop func(), _ error) {
	pulls, err := from.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			_ = s.env.Received(m) // adds the delivery to the history; the metadata is known to parse
			handle(meta.Sequence.Stream, m)
		}
	}, jetstream.PullExpiry(time.Second))
	if err != nil {
		return nil, fmt.Errorf("stream %s: consume: %w", s.Name, err)
	}
	return func() {
		closed := pulls.Closed()
		pulls.Stop()
		<-closed
	}, nil
}

func (s *Stream) getDirectly(ctx context.Context, op *history.Op) error {
	m, err := s.stream.GetLastMsgForSubject(ctx, s.Name+".0")
	if err == nil {
		s.recordSeen(op, m.Sequence, m.Subject, m.Data)
	}
	return err
}

// getFromLeader sends its request by hand, because nats.go would use a direct get on this stream.
func (s *Stream) getFromLeader(ctx context.Context, op *history.Op) error {
	var answer struct {
		Message struct {
			Subject string
			Seq     uint64
			Data    []byte
		}
	}
	reply, err := s.client.JS.Conn().RequestWithContext(ctx, "$JS.API.STREAM.MSG.GET."+s.Name,
		fmt.Appendf(nil, `{"last_by_subj": %q}`, s.config.Subjects[0]))
	if err == nil {
		err = json.Unmarshal(reply.Data, &answer)
	}
	if m := answer.Message; err == nil && m.Seq > 0 {
		s.recordSeen(op, m.Seq, m.Subject, m.Data)
	}
	return err
}

func (s *Stream) getInfo(ctx context.Context, op *history.Op) error {
	stream, err := s.client.JS.Stream(ctx, s.Name)
	if err == nil {
		op.Seq = stream.CachedInfo().State.LastSeq
		s.ledger.sawSequence(op.Seq)
	}
	return err
}
