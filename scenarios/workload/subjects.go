package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/sut/await"
)

// subjectsEvery is how often publishers ask for the subjects of their stream.
const subjectsEvery = 500 * time.Millisecond

// rotation is the subjects that publishers use in turn.
type rotation struct{ now atomic.Pointer[[]string] }

// set takes the subjects of a stream, and the parts of them that filters select.
func (r *rotation) set(subjects, filters []string) {
	all := slices.Clone(subjects)
	for _, f := range filters {
		for _, s := range subjects {
			if both, ok := subject.Intersect(s, f); ok && !slices.Contains(all, both) {
				all = append(all, both)
			}
		}
	}
	r.now.Store(&all)
}

// at returns the subject of the n-th message of the i-th publisher.
func (r *rotation) at(i, n int) string {
	all := *r.now.Load()
	return subject.Fill(all[(i+n)%len(all)], fmt.Sprintf("p%d", i))
}

// nth returns the subject of the n-th message of all publishers. Wildcards get spread different tokens.
func (r *rotation) nth(n, spread int) string {
	all := *r.now.Load()
	return subject.Fill(all[n%len(all)], fmt.Sprintf("p%d", n/len(all)%spread))
}

// follow keeps the subjects up with the stream until ctx ends.
func (w *Streams) follow(ctx context.Context, e *Env) {
	for await.Sleep(ctx, e.Pause(subjectsEvery)) {
		c, err := w.Connected()
		if err != nil {
			return
		}
		limited, cancel := context.WithTimeout(ctx, APITimeout)
		s, err := c.JS.Stream(limited, w.Target)
		cancel()
		if err == nil && led(s.CachedInfo()) == nil && len(s.CachedInfo().Config.Subjects) > 0 {
			w.subjects.set(s.CachedInfo().Config.Subjects, w.Filters)
		}
	}
}

// Filters returns the subjects that the object selects from a stream: as its consumer, as its copy, or
// with the stream's own transform.
func (o Object) Filters(stream string) (all []string) {
	if c := o.ConsumerConfig; c != nil {
		if o.Stream != stream {
			return nil
		}
		return append(slices.Clone(c.FilterSubjects), c.FilterSubject)
	}
	if t := o.StreamConfig.SubjectTransform; t != nil && o.Stream == stream {
		all = append(all, t.Source)
	}
	for _, s := range o.origins() {
		if s.Name == stream {
			all = append(all, s.FilterSubject)
			for _, t := range s.SubjectTransforms {
				all = append(all, t.Source)
			}
		}
	}
	return all
}

// Copies reports whether the object is a stream that mirrors or sources another.
func (o Object) Copies(stream string) bool {
	return o.StreamConfig != nil && slices.ContainsFunc(o.origins(), func(s *jetstream.StreamSource) bool {
		return s.Name == stream
	})
}

func (o Object) origins() []*jetstream.StreamSource {
	if m := o.StreamConfig.Mirror; m != nil {
		return []*jetstream.StreamSource{m}
	}
	return o.StreamConfig.Sources
}

// Retention policies, for packages that do not import nats.go.
const (
	LimitsPolicy    = jetstream.LimitsPolicy
	InterestPolicy  = jetstream.InterestPolicy
	WorkQueuePolicy = jetstream.WorkQueuePolicy
)

// Trims returns why the limits of a stream remove messages, whatever its retention is, or "".
func (o Object) Trims() string {
	c := *o.StreamConfig
	c.Retention, c.Mirror, c.Sources, c.SubjectTransform = LimitsPolicy, nil, nil, nil
	return Deletes(c)
}

// Refuses returns why a stream takes no message with one of these subjects, this size, and a TTL or none.
func (o Object) Refuses(subjects []string, size int, ttl bool) error {
	c := o.StreamConfig
	switch {
	case c.Mirror != nil, len(c.Sources) > 0 && len(c.Subjects) == 0:
		return errors.New("the stream copies others, and has no subjects: publish to its origin")
	case c.NoAck:
		return errors.New("the stream has no_ack, so no client can know what it has stored")
	case c.AllowMsgCounter:
		return errors.New("the stream holds counters, and takes no message with a payload")
	case c.MaxMsgSize > 0 && size >= int(c.MaxMsgSize):
		return fmt.Errorf("a message has %d bytes and headers, and max_msg_size is %d: lower 'size'", size, c.MaxMsgSize)
	case ttl && !c.AllowMsgTTL:
		return errors.New("the stream takes no TTL: set allow_msg_ttl, or remove 'ttl'")
	}
	own := c.Subjects
	if len(own) == 0 {
		own = []string{c.Name}
	}
	for _, s := range subjects {
		if !slices.ContainsFunc(own, func(has string) bool { return subject.Covers(has, s) }) {
			return fmt.Errorf("the stream does not store %s: it has %s", s, strings.Join(own, ", "))
		}
	}
	return nil
}
