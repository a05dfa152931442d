package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// Limits for reading data back.
const (
	drainReaders = 128 // requests in flight
	drainChunk   = 64  // sequences that one reader takes at a time
	drainPasses  = 3   // a stream that changed while it was read is read again
	drainTimeout = 180 * time.Second
	drainRetry   = 100 * time.Millisecond
)

// message is a stored message, as the stream's leader returns it.
type message struct {
	Subject string    `json:"subject"`
	Seq     uint64    `json:"seq"`
	Hdrs    []byte    `json:"hdrs"`
	Data    []byte    `json:"data"`
	Time    time.Time `json:"time"`
}

func (m *message) header() nats.Header {
	if len(m.Hdrs) == 0 {
		return nats.Header{}
	}
	h, err := nats.DecodeHeadersMsg(m.Hdrs)
	if err != nil {
		return nats.Header{}
	}
	return h
}

// msgGet is the request of $JS.API.STREAM.MSG.GET. Only the stream's leader answers it; direct gets
// and consumers read any replica.
type msgGet struct {
	Seq    uint64 `json:"seq,omitempty"`
	Next   string `json:"next_by_subj,omitempty"`
	LastBy string `json:"last_by_subj,omitempty"`
}

// errNoMessage means that the stream has no such message.
var errNoMessage = errors.New("no such message")

// get asks the stream's leader for one message.
func (c *Client) get(ctx context.Context, stream string, req msgGet) (*message, error) {
	b, err := json.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	m, err := c.nc.RequestWithContext(ctx, c.api("STREAM.MSG.GET."+stream), b)
	if err != nil {
		return nil, err
	}
	var resp struct {
		Message *message            `json:"message"`
		Error   *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(m.Data, &resp); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadAnswer, err)
	}
	switch {
	case resp.Error != nil && resp.Error.ErrorCode == codeNotFound:
		return nil, errNoMessage
	case resp.Error != nil:
		return nil, resp.Error
	case resp.Message == nil || resp.Message.Seq == 0:
		return nil, ErrBadAnswer
	}
	return resp.Message, nil
}

// state is what a stream's leader reports about it.
type state struct {
	first, last, msgs uint64
	missing           int
}

func (c *Client) state(ctx context.Context, stream string) (state, error) {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, stream)
	if err != nil {
		return state{}, fmt.Errorf("ask for %s: %w", stream, err)
	}
	if err := requireLeader(s.CachedInfo()); err != nil {
		return state{}, err
	}
	st := s.CachedInfo().State
	return state{first: st.FirstSeq, last: st.LastSeq, msgs: st.Msgs, missing: st.NumDeleted}, nil
}

// steadyState asks until a leader answers.
func (c *Client) steadyState(ctx context.Context, stream string) (state, error) {
	var st state
	began := time.Now()
	err := pace.Until(ctx, drainTimeout, drainRetry, func(ctx context.Context) error {
		var err error
		if st, err = c.state(ctx, stream); errors.Is(err, jetstream.ErrStreamNotFound) && time.Since(began) > missingFor {
			return pace.Permanent(err)
		}
		return err
	})
	return st, err
}

// drain reads a stream back from its leader, message by message. The record is complete if the
// leader reports the same sequences and number of messages before and after.
func (c *Client) drain(ctx context.Context, target, stream string, item func(*message) history.Item) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	got, st, err := c.readRepeatedly(ctx, stream, func(err error) bool { return err != nil })
	return c.recordDrain(target, got, st, err, item)
}

// readRepeatedly reads a stream again after some errors. Two of them are none if each pass ends so, because the
// checkers can judge what is missing: messages expire all the time, or the leader counts some that it does not return.
func (c *Client) readRepeatedly(ctx context.Context, stream string, again func(error) bool) (got []*message, st state,
	err error) {
	lacksSome := true
	for range drainPasses {
		got, st, err = c.readAll(ctx, stream)
		if !again(err) || ctx.Err() != nil {
			return got, st, err
		}
		lacksSome = lacksSome && (errors.Is(err, errShrank) || errors.Is(err, errMiscounted) && uint64(len(got)) < st.msgs)
	}
	if lacksSome {
		return got, st, nil
	}
	return got, st, err
}

// recordDrain records what was read of a stream. err is why that is not all.
func (c *Client) recordDrain(target string, got []*message, st state, err error,
	item func(*message) history.Item) error {
	for _, m := range got {
		x := item(m)
		x.Target, x.Seq = target, m.Seq
		c.env.Recorder.Item(x)
	}
	d := history.Drain{Target: target, Complete: err == nil, Items: len(got), First: st.first, Last: st.last,
		Missing: st.missing}
	if err != nil {
		d.Err = Shorten(err.Error())
		err = fmt.Errorf("read %s back: %w", target, err)
	}
	c.env.Recorder.Drain(d)
	return err
}

var (
	errChanged    = errors.New("it changed while it was read")
	errShrank     = fmt.Errorf("%w: messages have left it", errChanged)
	errMiscounted = errors.New("its leader miscounts")
)

// readAll reads the stream once.
func (c *Client) readAll(ctx context.Context, stream string) ([]*message, state, error) {
	before, err := c.steadyState(ctx, stream)
	if err != nil {
		return nil, before, err
	}
	got, err := c.readRange(ctx, stream, before.first, before.last)
	if err != nil {
		return got, before, err
	}
	after, err := c.steadyState(ctx, stream)
	switch {
	case err != nil:
		return got, before, err
	case after.first > before.first || after.msgs < before.msgs:
		return got, after, fmt.Errorf("%w: %+v, then %+v", errShrank, before, after)
	case after != before:
		return got, after, fmt.Errorf("%w: %+v, then %+v", errChanged, before, after)
	case uint64(len(got)) != before.msgs:
		return got, after, fmt.Errorf("%w: it says that it holds %d messages and returned %d", errMiscounted,
			before.msgs, len(got))
	}
	return got, after, nil
}

// readRange has many requests in flight: one by one, each message would take a round trip.
func (c *Client) readRange(ctx context.Context, stream string, first, last uint64) ([]*message, error) {
	var (
		mu  sync.Mutex
		got []*message
	)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(drainReaders)
	for from := max(1, first); from <= last && ctx.Err() == nil; from += drainChunk {
		g.Go(func() error {
			ms, err := c.readChunk(ctx, stream, from, min(from+drainChunk-1, last))
			mu.Lock()
			defer mu.Unlock()
			got = append(got, ms...)
			return err
		})
	}
	err := g.Wait()
	slices.SortFunc(got, func(a, b *message) int { return cmp.Compare(a.Seq, b.Seq) })
	return got, err
}

// readChunk reads a range of sequences, and skips missing ones.
func (c *Client) readChunk(ctx context.Context, stream string, from, to uint64) ([]*message, error) {
	var got []*message
	for seq := from; seq <= to; {
		m, err := c.getWithRetry(ctx, stream, msgGet{Seq: seq, Next: ">"})
		if errors.Is(err, errNoMessage) {
			return got, nil
		}
		if err != nil {
			return got, err
		}
		if m.Seq > to {
			return got, nil
		}
		got = append(got, m)
		seq = m.Seq + 1
	}
	return got, nil
}

// getWithRetry repeats a read while the stream has no leader.
func (c *Client) getWithRetry(ctx context.Context, stream string, req msgGet) (*message, error) {
	var m *message
	err := pace.Until(ctx, drainTimeout, drainRetry, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		var err error
		if m, err = c.get(ctx, stream, req); errors.Is(err, errNoMessage) {
			return pace.Permanent(err)
		}
		return err
	})
	return m, err
}
