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
	"github.com/unibus/unibus/sut/base/await"
)

// This file chooses the subjects on which test clients publish to a user's stream, and answers related questions about
// an Object: a stream or a consumer that the user has configured. An Object has either a StreamConfig or a
// ConsumerConfig.

// subjectsPollInterval is how often publishers with [Streams.Follow] fetch their stream's subjects.
const subjectsPollInterval = 500 * time.Millisecond

// A subjectRotation is the list of subjects that publishers cycle through. The list can be replaced while they publish.
type subjectRotation struct{ subjects atomic.Pointer[[]string] }

// set replaces the list with the stream's subjects plus their intersections with filters, so that every filter
// matches some of the published messages.
func (r *subjectRotation) set(subjects, filters []string) {
	all := slices.Clone(subjects)
	for _, f := range filters {
		for _, s := range subjects {
			if overlap, ok := subject.Intersect(s, f); ok && !slices.Contains(all, overlap) {
				all = append(all, overlap)
			}
		}
	}
	r.subjects.Store(&all)
}

// at returns the subject of the n-th message of the i-th publisher. The publisher's token replaces wildcards, so
// "orders.*" becomes "orders.p0" for the first publisher.
func (r *subjectRotation) at(i, n int) string {
	all := *r.subjects.Load()
	return subject.FillWildcards(all[(i+n)%len(all)], fmt.Sprintf("p%d", i))
}

// nth returns the subject of the n-th message, counted across all publishers. It cycles through spread different
// tokens in place of the wildcards.
func (r *subjectRotation) nth(n, spread int) string {
	all := *r.subjects.Load()
	return subject.FillWildcards(all[n%len(all)], fmt.Sprintf("p%d", n/len(all)%spread))
}

// followSubjects polls the stream's configuration until ctx ends, and updates the publishers' subjects to match.
func (w *Streams) followSubjects(ctx context.Context, e *Env) {
	for await.Sleep(ctx, e.Pause(subjectsPollInterval)) {
		c, err := w.Connected()
		if err != nil {
			return
		}
		reqCtx, cancel := context.WithTimeout(ctx, APITimeout)
		s, err := c.JS.Stream(reqCtx, w.Target)
		cancel()
		if err == nil && requireLeader(s.CachedInfo()) == nil && len(s.CachedInfo().Config.Subjects) > 0 {
			w.subjects.set(s.CachedInfo().Config.Subjects, w.Filters)
		}
	}
}

// Filters returns the subject filters that the object applies to the named stream: as one of its consumers, as a
// stream that mirrors or sources it, or as that stream's own subject transform. An unset filter is returned as "".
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

// Copies reports whether the object is a stream that mirrors or sources the named stream.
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

// Trims returns the reason why the stream's limits may remove messages, or "" if they do not. It ignores the
// retention policy.
func (o Object) Trims() string {
	c := *o.StreamConfig
	// Deletes also gives these settings as reasons, so clear them to leave only the limits.
	c.Retention, c.Mirror, c.Sources, c.SubjectTransform = LimitsPolicy, nil, nil, nil
	return Deletes(c)
}

// Refuses returns an error if test clients cannot publish to the stream on these subjects, with this payload size
// and, if ttl is true, with a per-message TTL.
func (o Object) Refuses(subjects []string, size int, ttl bool) error {
	c := o.StreamConfig
	switch {
	case c.Mirror != nil, len(c.Sources) > 0 && len(c.Subjects) == 0:
		return errors.New("the stream mirrors or sources other streams and has no subjects: publish to its origin")
	case c.NoAck:
		return errors.New("the stream has no_ack, so no client can know what it has stored")
	case c.AllowMsgCounter:
		return errors.New("the stream holds counters, and takes no message with a payload")
	case c.MaxMsgSize > 0 && size >= int(c.MaxMsgSize): // equal is too large, because headers count too
		return fmt.Errorf("a message has %d bytes and headers, and max_msg_size is %d: lower 'size'", size, c.MaxMsgSize)
	case ttl && !c.AllowMsgTTL:
		return errors.New("the stream takes no TTL: set allow_msg_ttl, or remove 'ttl'")
	}
	stored := c.Subjects
	if len(stored) == 0 {
		stored = []string{c.Name} // the server's default subject
	}
	for _, s := range subjects {
		if !slices.ContainsFunc(stored, func(has string) bool { return subject.Covers(has, s) }) {
			return fmt.Errorf("the stream does not store %s: it has %s", s, strings.Join(stored, ", "))
		}
	}
	return nil
}
