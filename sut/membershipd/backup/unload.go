package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// unload restores one of the streams, in place of the one that exists.
func (r *restoration) unload(ctx context.Context, s Stream, along []Stream, exists bool,
	pass Progress) (*cargo, error) {
	c, err := s.cargo()
	if err == nil {
		err = cmp.Or(c.findFailed(ctx), c.resume(ctx, resumption{at: r.c, reached: s.facts.Positions, along: along}))
	}
	if err == nil {
		s.meta.Config, err = c.withStarts(s.meta.Config)
	}
	if err != nil {
		return nil, err
	}
	s.largest, s.edit = s.largest+c.growth(), func(e entry, add func(entry) error) (err error) {
		if e.isConsumer() {
			consumer := readerNamed(c.consumers, strings.TrimPrefix(e.Name, consumerEntry))
			e, err = consumer.entry(consumer.Raw)
		}
		return cmp.Or(err, add(c.adapt(e)))
	}
	return c, s.bringBack(ctx, r.c, exists, pass)
}

func (s Stream) cargo() (*cargo, error) {
	c := &cargo{config: s.config, state: s.state, packed: time.Now()}
	c.stored = func(ctx context.Context, do func(entry) error) error { return readMessages(ctx, s.reader(), do) }
	for in := newEntryReader(s.reader()); len(c.consumers) < s.allConsumers; {
		e, err := in.next()
		if err != nil {
			return nil, err
		}
		if !e.isConsumer() {
			continue
		}
		var saved savedConsumer
		var state server.ConsumerState
		r := &reader{Name: strings.TrimPrefix(e.Name, consumerEntry), Redelivered: unknownCount}
		if err := json.Unmarshal(e.content, &saved); err != nil {
			return nil, err
		}
		if err := errors.Join(json.Unmarshal(saved.Config, &r.config), json.Unmarshal(saved.State, &state)); err != nil {
			return nil, err
		}
		r.Raw, r.Delivered, r.AckFloor = saved.Config, state.Delivered, state.AckFloor
		r.pending, r.listed = slices.Sorted(maps.Keys(state.Pending)), slices.Sorted(maps.Keys(state.Redelivered))
		if n, known := s.facts.Redelivered[r.Name]; known {
			r.Redelivered = n
		}
		if start := r.config.OptStartSeq; start > s.Last+1 && r.Delivered.Consumer == 0 { // a snapshot ends at s.Last
			r.Delivered.Stream, r.AckFloor.Stream = start-1, start-1
		}
		r.anchor()
		c.consumers = append(c.consumers, r)
	}
	return c, nil
}

// content writes the snapshot that nats-server gets.
func (s Stream) content(w io.Writer) error {
	saved := func(w io.Writer) error {
		_, err := io.CopyBuffer(w, s.reader(), make([]byte, chunkSize))
		return err
	}
	if s.edit == nil {
		return saved(w)
	}
	return edited(saved, s.edit)(w)
}

// verify reads the restored streams back. Clients can already use them.
func (r *restoration) verify(ctx context.Context, all []*cargo) error {
	to, spreading := peerOf(r.c), time.Now().Add(spreadSoon)
	err := abreast(all, func(c *cargo) error {
		if _, err := c.verify(ctx, to, spreading, func(int64) {}); err != nil {
			return fmt.Errorf("stream %s: %w", c.config.Name, err)
		}
		return nil
	})
	for _, c := range all {
		if err == nil {
			r.warn(c.notes...)
		}
	}
	return err
}

func (r *restoration) warn(effects ...string) {
	for _, effect := range effects {
		if r.choice.Warn != nil {
			r.choice.Warn(effect)
		}
	}
}

// serves reports whether a restored stream may have acknowledged a new message.
func (r *restoration) serves(ctx context.Context) bool {
	return slices.ContainsFunc(r.streams, func(s Stream) bool {
		now, err := describe(ctx, r.c, s.Name)
		return len(s.config.Subjects) > 0 && !notFound(err) && (err != nil || now.State.Last > s.Last)
	})
}
