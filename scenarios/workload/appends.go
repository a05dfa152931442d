package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// Appends publishes to a stream with an expected last message: by sequence
// (Nats-Expected-Last-Sequence) or by id (Nats-Expected-Last-Msg-Id). No other client may write to
// the stream. A refused message is not repeated: the next round reads the end of the stream first.
type Appends struct {
	Target  string  // the stream; "" means "LEDGER"
	Subject string  // of the messages; "" means "ledger"
	Clients int     // 0 means 3
	Rate    float64 // messages a second and client; 0 means 5
	ByID    float64 // share of the messages that expect a message id instead of a sequence

	Group
}

var _ Workload = (*Appends)(nil)

// Name implements Workload.
func (w *Appends) Name() string { return "appends to " + cmp.Or(w.Target, "LEDGER") }

// Setup implements Workload. It does not change an existing stream.
func (w *Appends) Setup(ctx context.Context, e *Env) error {
	w.Target, w.Subject, w.Rate = cmp.Or(w.Target, "LEDGER"), cmp.Or(w.Subject, "ledger"), cmp.Or(w.Rate, 5)
	if err := w.Connect(ctx, e, "ledger", cmp.Or(w.Clients, 3)); err != nil {
		return err
	}
	return w.Members[0].ensureStream(ctx, jetstream.StreamConfig{Name: w.Target, Subjects: []string{w.Subject},
		Replicas: e.defaultReplicas(), Duplicates: dedupWindow})
}

// streamEnd is the last message of a stream, as a client knows it.
type streamEnd struct {
	known bool
	seq   uint64 // of an empty stream, the sequence before its first
	id    string
}

// Run implements Workload.
func (w *Appends) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		rng := c.RandFor(c.Name)
		var end streamEnd
		return pace.Closed(ctx, e.Pacer(w.Rate), func(n int) {
			// otherwise, and without an answer, the client uses what it knows, which may be outdated
			if !end.known || rng.Float64() >= staleUpdates {
				if now := w.readEnd(ctx, c); now.known {
					end = now
				}
			}
			if n > 0 && end.known && end.seq == 0 { // still empty: it may begin after 1
				if st, err := c.state(ctx, w.Target); err == nil && st.msgs == 0 {
					end.seq = st.last
				}
			}
			if now := w.append(ctx, c, rng, end, c.uniqueID(n)); now.known {
				end = now
			} else {
				end.known = false
			}
		})
	})
}

// readEnd asks the stream's leader for its last message.
func (w *Appends) readEnd(ctx context.Context, c *Client) streamEnd {
	op := history.Op{Kind: history.Get, Target: w.Target, Key: w.Subject}
	out := c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
		m, err := c.get(ctx, w.Target, msgGet{LastBy: w.Subject})
		if errors.Is(err, errNoMessage) {
			return nil
		}
		if err != nil {
			return err
		}
		op.Seq, op.Value = m.Seq, streamItem(m).Value
		return nil
	})
	return streamEnd{known: out == history.OK, seq: op.Seq, id: op.Value}
}

// append publishes once, and returns the end of the stream that the client then knows.
func (w *Appends) append(ctx context.Context, c *Client, rng *rand.Rand, end streamEnd, id string) streamEnd {
	op := history.Op{Kind: history.Append, Target: w.Target, Key: w.Subject, Value: id, Prev: end.seq}
	expect := jetstream.WithExpectLastSequence(end.seq)
	if byID := rng.Float64() < w.ByID; byID && end.id != "" {
		op.Prev, op.After = 0, end.id
		expect = jetstream.WithExpectLastMsgID(end.id)
	}
	out := c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
		m := &nats.Msg{Subject: w.Subject, Data: payload(id, 0)}
		if err := c.store(ctx, &op, w.Target, m, jetstream.WithMsgID(id), expect); err != nil {
			return err
		}
		if op.Dup {
			return fmt.Errorf("%s was refused as a duplicate", id) // two leaders may have received it
		}
		return nil
	})
	return streamEnd{known: out == history.OK, seq: op.Seq, id: id}
}

// Drain implements Workload.
func (w *Appends) Drain(ctx context.Context, _ *Env) error { return w.drain(ctx, w.Target) }
