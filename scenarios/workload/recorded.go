package workload

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"unicode"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

const (
	recordedHeader = "Recorded-As" // has the name of a message that a recorded client has published
	excerptBytes   = 48            // of a payload in that name
)

// recorded is the JetStream client of an application.
type recorded struct {
	jetstream.JetStream
	env   *Env
	label string
}

// Record returns a client that records what an application publishes through js, but for buckets.
// Each message gets a header with its name in the record.
//
// Deprecated: package natstest records and verifies a program without changing its messages.
func (e *Env) Record(js jetstream.JetStream) jetstream.JetStream {
	return &recorded{JetStream: js, env: e, label: e.Label("application")}
}

func (r *recorded) Publish(ctx context.Context, subject string, data []byte,
	opts ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	return r.PublishMsg(ctx, &nats.Msg{Subject: subject, Data: data}, opts...)
}

func (r *recorded) PublishMsg(ctx context.Context, m *nats.Msg, opts ...jetstream.PublishOpt) (*jetstream.PubAck,
	error) {
	m, op := r.invoke(m)
	ack, err := r.JetStream.PublishMsg(ctx, m, opts...)
	r.complete(op, ack, err)
	return ack, err
}

func (r *recorded) PublishAsync(subject string, data []byte, opts ...jetstream.PublishOpt) (jetstream.PubAckFuture,
	error) {
	return r.PublishMsgAsync(&nats.Msg{Subject: subject, Data: data}, opts...)
}

func (r *recorded) PublishMsgAsync(m *nats.Msg, opts ...jetstream.PublishOpt) (jetstream.PubAckFuture, error) {
	m, op := r.invoke(m)
	f, err := r.JetStream.PublishMsgAsync(m, opts...)
	if err != nil {
		r.complete(op, nil, err)
		return nil, err
	}
	out := &future{PubAckFuture: f, ok: make(chan *jetstream.PubAck, 1), err: make(chan error, 1)}
	go func() {
		select {
		case ack := <-f.Ok():
			r.complete(op, ack, nil)
			out.ok <- ack
		case err := <-f.Err():
			r.complete(op, nil, err)
			out.err <- err
		}
	}()
	return out, nil
}

// future passes on an answer after it was recorded.
type future struct {
	jetstream.PubAckFuture
	ok  chan *jetstream.PubAck
	err chan error
}

func (f *future) Ok() <-chan *jetstream.PubAck { return f.ok }
func (f *future) Err() <-chan error            { return f.err }

// invoke begins the record of a publish. It returns a copy of the message, with its name.
func (r *recorded) invoke(m *nats.Msg) (*nats.Msg, *history.Op) {
	op := &history.Op{Client: r.label, Node: r.Conn().ConnectedServerName(), Kind: history.Publish, Key: m.Subject}
	r.env.Recorder.Invoke(op)
	op.Value = strings.TrimSpace(fmt.Sprintf("#%d %s", op.ID, excerpt(m.Data))) // as a header's value is
	named := &nats.Msg{Subject: m.Subject, Reply: m.Reply, Data: m.Data, Header: nats.Header{}}
	maps.Copy(named.Header, m.Header)
	named.Header.Set(recordedHeader, op.Value)
	return named, op
}

func excerpt(data []byte) string {
	return strings.TrimSpace(strings.Map(func(c rune) rune {
		if c == unicode.ReplacementChar || !unicode.IsPrint(c) {
			return '.'
		}
		return c
	}, string(data[:min(len(data), excerptBytes)])))
}

// complete ends the record of a publish. Only an ack tells its stream.
func (r *recorded) complete(op *history.Op, ack *jetstream.PubAck, err error) {
	if op.Outcome, op.Err = classify(op, err); op.Outcome == history.OK {
		op.Target, op.Seq, op.Dup = ack.Stream, ack.Sequence, ack.Duplicate
	}
	r.env.Recorder.Complete(op)
}

// Received records a message that an application has received from a consumer.
func (e *Env) Received(m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return fmt.Errorf("record a message: %w", err)
	}
	e.Recorder.Delivery(history.Delivery{Client: meta.Consumer, Kind: "pull", Target: meta.Stream, Key: m.Subject(),
		Value: recordedName(m.Headers(), meta.Sequence.Stream), Seq: meta.Sequence.Stream, Count: meta.NumDelivered})
	return nil
}

// recordedName is the name of a message. Other clients give none.
func recordedName(h nats.Header, seq uint64) string {
	if name := h.Get(recordedHeader); name != "" {
		return name
	}
	return fmt.Sprintf("message %d, not recorded", seq)
}

// ReadBack records what is in a stream that an application uses, and returns its configuration.
//
// Deprecated: package natstest records and verifies a program without changing its messages.
func (e *Env) ReadBack(ctx context.Context, stream string) (cfg jetstream.StreamConfig, err error) {
	err = e.With(ctx, "reader", func(c *Client) error {
		if err := c.drain(ctx, stream, stream, func(m *message) history.Item {
			return history.Item{Key: m.Subject, Value: recordedName(m.header(), m.Seq)}
		}); err != nil {
			return err
		}
		s, err := c.JS.Stream(ctx, stream)
		if err == nil {
			cfg = s.CachedInfo().Config
		}
		return err
	})
	return cfg, err
}
