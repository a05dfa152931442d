package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// clockSlack is how far the clock of the target may be ahead when it lets a message expire.
const clockSlack = 10 * time.Second

// Replicas count as current until they ask for the restored messages. That takes them between these
// times, depending on the load. If the leader steps down sooner, it is elected again, and they ask
// again after a stall.
const spreadSoon, spreadLate = 300 * time.Millisecond, 2 * time.Second

// verify reads the stream back from the target, and compares every message and consumer.
func (r *moving) verify(ctx context.Context, t *transfer) error {
	defer t.copy.drop()
	if err := r.handOver(ctx, t.name(), t.spreading); err != nil {
		return fmt.Errorf("wait for its replicas at the target: %w", err)
	}
	back, err := r.download(ctx, r.to, t)
	if err != nil {
		return fmt.Errorf("read it back from the target: %w", err)
	}
	defer back.drop()
	consumers, err := readersOf(ctx, r.To, t.name())
	if err != nil {
		return err
	}
	if err := cmp.Or(t.compareMessages(ctx, back), t.compareConsumers(ctx, consumers)); err != nil {
		return fmt.Errorf("the target differs: %w", err)
	}
	r.step(t.name(), "verified")
	return nil
}

// handOver waits for the replicas, and lets another one lead. A restore gives the messages to the
// leader alone, so only another node can show that they survive its failure.
func (r *moving) handOver(ctx context.Context, name string, due time.Time) error {
	first, lag, steppedDown := "", uint64(0), false
	for moved := time.Now(); time.Since(moved) < 2*silence && await.Sleep(ctx, settlePoll); {
		s, err := visit(ctx, r.To, name)
		if err != nil || s.config.Replicas <= 1 || s.Cluster == nil {
			return err
		}
		first = cmp.Or(first, s.Cluster.Leader)
		switch done, behind := s.replicated(); {
		case done && s.Cluster.Leader != first:
			return nil
		case steppedDown:
			steppedDown, due = false, time.Now().Add(stall+spreadLate)
		case done && time.Now().After(due):
			if err := callWithin(ctx, glance, r.To, "STREAM.LEADER.STEPDOWN."+name, nil, nil); denied(err) {
				return err
			}
			steppedDown = true
		case behind != lag:
			lag, moved = behind, time.Now()
		}
	}
	return cmp.Or(ctx.Err(), errors.New("they do not catch up"))
}

// replicated reports whether a majority is current, and so is every replica that is up.
func (s *site) replicated() (done bool, lag uint64) {
	current, waiting := 1, false
	for _, p := range s.Cluster.Replicas {
		switch {
		case p.Current && !p.Offline:
			current++
		case !p.Offline && p.Active > 0 && p.Active < glance:
			waiting, lag = true, lag+p.Lag
		}
	}
	return !waiting && current > s.config.Replicas/2, lag
}

func (t *transfer) compareMessages(ctx context.Context, back *spool) error {
	last := t.copy.state.Last
	if back.state.Last < last {
		return fmt.Errorf("it ends at %d instead of %d", back.state.Last, last)
	}
	f, err := os.Open(back.path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	in := newEntryReader(f)
	got, err := in.next()
	if err != nil {
		return err
	}
	foreign := func(upTo uint64) error {
		if got.isEnd() || got.Sequence > upTo {
			return nil
		}
		return fmt.Errorf("message %d is not that of the source", got.Sequence)
	}
	err = t.copy.each(ctx, func(want entry) (err error) {
		if got.Header == want.Header && bytes.Equal(got.content, want.content) {
			got, err = in.next()
		} else if err = foreign(want.Sequence); err == nil && !t.mayLack(want, back.state.Last > last) {
			err = fmt.Errorf("message %d is missing", want.Sequence)
		}
		return err
	})
	return cmp.Or(err, foreign(last))
}

// mayLack reports whether the stream's own rules remove the message. A fenced stream grows only by
// what the server adds: from an origin, or on a schedule.
func (t *transfer) mayLack(e entry, grown bool) bool {
	c := t.source.config
	switch {
	case e.expired(time.Now().Add(clockSlack), c.MaxAge),
		grown && (c.MaxBytes > 0 || c.MaxMsgs > 0 || c.MaxMsgsPer > 0 || c.AllowRollup):
		return true
	case c.Retention == "limits", slices.ContainsFunc(t.consumers, func(c *reader) bool { return c.needs(e) }):
		return false
	}
	return c.Retention == "interest" ||
		slices.ContainsFunc(t.consumers, func(c *reader) bool { return c.matches(e.Name) })
}

// compareConsumers lets a consumer be ahead only by messages that it does not need.
func (t *transfer) compareConsumers(ctx context.Context, arrived []*reader) error {
	for _, want := range t.consumers {
		got := readerNamed(arrived, want.Name)
		switch {
		case got == nil:
			return fmt.Errorf("consumer %s is missing", want.Name)
		case got.Delivered.Stream < want.Delivered.Stream:
			return fmt.Errorf("consumer %s is at %d instead of %d", want.Name, got.Delivered.Stream, want.Delivered.Stream)
		case got.Delivered.Stream == want.Delivered.Stream && got.Unacknowledged == len(want.pending):
			continue
		}
		due := 0
		if err := t.copy.each(ctx, func(e entry) error {
			if e.Sequence <= got.Delivered.Stream && want.needs(e) && !t.mayLack(e, false) {
				due++
			}
			return nil
		}); err != nil {
			return err
		}
		if want.config.MaxDeliver == 1 { // its pending messages have had their delivery
			due -= len(want.pending)
		}
		if due > got.Unacknowledged {
			return fmt.Errorf("consumer %s would skip %d messages", want.Name, due-got.Unacknowledged)
		}
	}
	return nil
}
