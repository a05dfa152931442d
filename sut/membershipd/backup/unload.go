package backup

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// prepare returns the stream as it must be uploaded, and the cargo with which to verify it.
func (r *restoration) prepare(ctx context.Context, s Stream, along []Stream) (Stream, *cargo, error) {
	c, err := s.cargo()
	if err != nil {
		return s, nil, err
	}
	if err := c.findFailed(ctx); err != nil {
		return s, nil, err
	}
	if err := c.resume(ctx, resumption{at: r.c, reached: s.facts.Positions, along: along}); err != nil {
		return s, nil, err
	}
	s.meta.Config, err = c.withStarts(s.meta.Config)
	if err != nil {
		return s, nil, err
	}
	st := r.stamp(restoring)
	st.uploaded = s.Last
	s.meta.Config, err = withFence(s.meta.Config, st)
	if err != nil {
		return s, nil, err
	}

	s.largest += c.growth()
	s.edit = func(e entry, add func(entry) error) (err error) {
		if e.isConsumer() {
			consumer := readerNamed(c.consumers, strings.TrimPrefix(e.Name, consumerEntry))
			if e, err = consumer.entry(consumer.Raw); err != nil {
				return err
			}
		}
		return add(c.adapt(e))
	}
	return s, c, nil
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
		r.Raw = saved.Config
		r.Delivered = state.Delivered
		r.AckFloor = state.AckFloor
		r.pending = slices.Sorted(maps.Keys(state.Pending))
		r.listed = slices.Sorted(maps.Keys(state.Redelivered))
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
