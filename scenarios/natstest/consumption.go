package natstest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/subject"
)

// consumption is what the program's consumers did with the messages of a stream.
type consumption struct {
	delivered map[uint64]*history.Traffic
	readers   map[string]*reading // by consumer
}

// reading is the traffic of one consumer.
type reading struct {
	filters []string
	since   int64             // it has had these filters, at the latest; 0 if it does not exist
	got     map[uint64]uint64 // the number of deliveries, by sequence
	acked   map[uint64]bool
	floor   uint64 // the highest of acked
}

func (c *consumption) of(consumer string) *reading {
	if c.readers[consumer] == nil {
		c.readers[consumer] = &reading{got: map[uint64]uint64{}, acked: map[uint64]bool{}}
	}
	return c.readers[consumer]
}

func consumptionOf(stream string, h *history.History) consumption {
	c := consumption{map[uint64]*history.Traffic{}, map[string]*reading{}}
	for _, x := range h.Traffic {
		if _, name, deletes := strings.Cut(x.Subject, ".CONSUMER.DELETE."+stream+"."); deletes {
			c.of(name).since = 0
		}
		if x.Stream != stream || x.Consumer == "" {
			continue
		}
		switch r := c.of(x.Consumer); {
		case x.Kind == history.AppDeliver:
			c.delivered[x.Seq], r.got[x.Seq] = x, x.Count
		case x.Kind == history.AppAck && (x.Text == history.SaidAck || x.Text == history.SaidTerm):
			r.acked[x.Seq], r.floor = true, max(r.floor, x.Seq)
		case x.Kind == history.AppConsumer && (r.since == 0 || !slices.Equal(r.filters, x.State.Subjects)):
			r.filters, r.since = x.State.Subjects, x.At
		}
	}
	for _, change := range history.Changes(h) {
		if change.Stream == stream && change.Consumer != "" {
			r := c.of(change.Consumer)
			r.since = max(r.since, change.To)
		}
	}
	return c
}

// finished reports whether a consumer may be done with a message.
func (r *reading) finished(seq uint64, cfg jetstream.ConsumerConfig) bool {
	return r.acked[seq] || cfg.AckPolicy == jetstream.AckNonePolicy ||
		cfg.AckPolicy == jetstream.AckAllPolicy && seq <= r.floor || cfg.MaxDeliver > 0 && r.got[seq] > 0
}

// released reports whether the stream's retention allows it to remove a published message.
func (s *stream) released(x *history.Traffic) bool {
	switch s.Config.Retention {
	case jetstream.InterestPolicy:
		return !slices.ContainsFunc(s.consumers, func(c *jetstream.ConsumerInfo) bool {
			return s.selects(c, x) && !s.of(c.Name).finished(x.Seq, c.Config)
		})
	case jetstream.WorkQueuePolicy:
		for _, r := range s.readers { // also those that were deleted
			if r.acked[x.Seq] {
				return true
			}
		}
		return slices.ContainsFunc(s.consumers, func(c *jetstream.ConsumerInfo) bool {
			return s.delivered[x.Seq] != nil && s.of(c.Name).finished(x.Seq, c.Config)
		})
	}
	return false
}

// selects reports whether a consumer certainly had an interest in a message when it was published.
func (s *stream) selects(c *jetstream.ConsumerInfo, x *history.Traffic) bool {
	r, stored := s.of(c.Name), x.Subject
	if s.Config.SubjectTransform != nil {
		stored = ">" // it may be any
	}
	return r.since > 0 && r.since < x.At && x.Seq >= c.Config.OptStartSeq && c.Config.OptStartTime == nil &&
		c.Config.AckPolicy != jetstream.AckFlowControlPolicy && // that of a source, whose acks do not pass the tap
		slices.ContainsFunc(r.filters, func(filter string) bool { return subject.Covers(filter, stored) })
}

// awaitConsumers waits for those that the program reads, and that have causes of a rule left.
func (all *streams) awaitConsumers(v *verdict, rule Rule) {
	for _, name := range all.names {
		s := cmp.Or(all.byName[name], &stream{})
		for _, c := range s.consumers {
			if left := c.NumPending + uint64(c.NumAckPending); left > 0 && s.deliveredTo(c.Name, rule.Each) {
				v.add(problem{mayPass: true, text: fmt.Sprintf("the program has not finished %d messages of %s/%s: "+
					"keep reading after an error, or raise Options.Patience", left, name, c.Name)})
			}
		}
	}
}

func (c *consumption) deliveredTo(consumer, filter string) bool {
	for seq := range c.of(consumer).got {
		if subject.Covers(filter, c.delivered[seq].Subject) {
			return true
		}
	}
	return false
}
