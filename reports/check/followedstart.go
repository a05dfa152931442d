package check

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides, for [Followed], where each ordered consumer had to start.
//
// The start depends on the stream's last sequence at the moment of creation, which the history only
// brackets: the client records the last sequence before and after it creates the consumer. We
// evaluate the deliver policy at both ends and allow anything in between. For example, with
// deliver_policy "new" and a bracket of 10 and 12, sequences up to 10 must be skipped, 11 and 12
// may be skipped, and 13 must be delivered. opt_start_time is bracketed in the same way, using the
// times of acked publishes.

// A selection determines which messages the consumers' filters and start position select.
type selection struct {
	semantics.ConsumerConfig
	clients map[string][]*history.Delivery // by client, in order of arrival
	starts  map[string]orderedStart        // by client
	// Sequences up to early were certainly stored before opt_start_time, and sequences from late on
	// certainly after it.
	early, late uint64
}

// orderedStart holds the stream's last sequence just before and just after a client created its
// consumer.
type orderedStart struct{ before, after uint64 }

func (c Followed) selection(h *history.History) (selection, error) {
	s := selection{clients: map[string][]*history.Delivery{}, starts: map[string]orderedStart{}}
	if err := json.Unmarshal([]byte(cmp.Or(c.Config, "{}")), &s.ConsumerConfig); err != nil {
		return s, inconclusive(CodeBadParams, "The configuration is not that of a consumer: %v.", err)
	}
	for i := range h.Events {
		if e := &h.Events[i]; e.Kind == history.ConsumerBegan && e.Name == c.Kind {
			before, _ := number(e, "before")
			after, _ := number(e, "after")
			if semantics.InstabilityOf(h).Contain(e.At) {
				before = 0 // the consumer may be on a replica that is behind
			}
			s.starts[e.Detail], s.clients[e.Detail] = orderedStart{uint64(before), uint64(after)}, nil
		}
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.covers(d) && !s.isAllowedDuplicate(d) {
			s.clients[d.Client] = append(s.clients[d.Client], d)
		}
	}
	s.bracketStartTime(h, c.Target)
	return s, nil
}

// isAllowedDuplicate reports whether d is a duplicate that last_per_subject allows. A message that is
// stored while the server collects each subject's last message can be delivered twice, as it can to
// KV watchers.
func (s *selection) isAllowedDuplicate(d *history.Delivery) bool {
	start := s.starts[d.Client]
	return s.DeliverPolicy == semantics.DeliverLastPerSubject && start.before < d.Seq && d.Seq <= start.after &&
		slices.ContainsFunc(s.clients[d.Client], func(o *history.Delivery) bool { return o.Seq == d.Seq })
}

// bracketStartTime sets s.early and s.late. It leaves both at 0 if opt_start_time precedes the run.
func (s *selection) bracketStartTime(h *history.History, target string) {
	if !s.StartTime.After(h.Start) {
		return
	}
	s.late = semantics.Forever
	at := int64(s.StartTime.Sub(h.Start))
	for op := range operations(h, target, writes...) {
		switch {
		case op.Outcome != history.OK:
		case op.Complete+semantics.StartTimeSlack < at:
			s.early = max(s.early, op.Seq)
		case op.Invoke-semantics.StartTimeSlack > at:
			s.late = min(s.late, op.Seq)
		}
	}
}

// of returns the items that the client must receive, and the client's deliveries that the filters
// or the start position exclude.
func (s *selection) of(client string, items []history.Item) (required []history.Item, unwanted []*history.Delivery) {
	ds, start := s.clients[client], s.starts[client]
	items = without(items, func(it history.Item) bool { return !s.Selects(it.Key) })
	known := slices.Clone(items)
	for _, d := range ds {
		known = append(known, history.Item{Seq: d.Seq, Key: d.Key})
	}
	mustSkip, maySkip := s.skipped(known, start.before, s.early+1), s.skipped(known, start.after, s.late)
	for _, d := range ds {
		// The start position applies only to the client's first consumer. A recreated consumer resumes
		// after the last message received.
		first := d.Asked == ds[0].Asked
		if !s.MaySelect(d.Key) || first && mustSkip(d.Seq, d.Key) {
			unwanted = append(unwanted, d)
		}
	}
	return without(items, func(it history.Item) bool {
		// Once delivery has begun, no later message may be skipped, except with last_per_subject.
		begun := len(ds) > 0 && it.Seq > ds[0].Seq && s.DeliverPolicy != semantics.DeliverLastPerSubject
		return !begun && maySkip(it.Seq, it.Key)
	}), unwanted
}

// skipped returns a predicate for the messages that the deliver policy skips, assuming that the
// consumer was created when the stream's last sequence was last, and that onTime is the first
// sequence stored after opt_start_time.
func (s *selection) skipped(known []history.Item, last, onTime uint64) func(seq uint64, subject string) bool {
	backlog := semantics.NewBacklog(&s.ConsumerConfig)
	for _, it := range known {
		if it.Seq <= last {
			backlog.Add(it.Seq, it.Key)
		}
	}
	return func(seq uint64, subject string) bool {
		switch s.DeliverPolicy {
		case "new":
			return seq <= last
		case semantics.DeliverLast, semantics.DeliverLastPerSubject:
			return backlog.Supersedes(seq, subject)
		case semantics.DeliverByTime:
			return seq <= last && seq < onTime
		}
		return seq < s.StartSeq
	}
}
