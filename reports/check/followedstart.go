package check

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file belongs to the checker [Followed], which verifies that test clients with ordered consumers
// received exactly the messages that their configuration selects. It decides where each consumer had
// to start. Its input is the history of a finished run, with times in nanoseconds since the run began.
// A history.Item is a message that the stream held at the end, and a history.Delivery is a message
// that a client received.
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
	// Sequences up to lastEarlySeq were certainly stored before opt_start_time, and sequences from
	// firstLateSeq on certainly after it.
	lastEarlySeq, firstLateSeq uint64
}

// orderedStart holds the stream's last sequence just before and just after a client created its
// consumer.
type orderedStart struct{ before, after uint64 }

// selection parses the consumer configuration, and collects each client's start and deliveries.
//
// A client records a ConsumerBegan event when it has created its consumer. The event's Name is the kind
// of the client's deliveries, such as "ordered", and its Detail is the client's name. If the event falls
// in an unstable period (a fault or restart, and the recovery from it), the lower end of the bracket is
// unreliable and becomes 0, so that no message has to be skipped because of it.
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
			client := e.Detail
			s.starts[client] = orderedStart{before: uint64(before), after: uint64(after)}
			s.clients[client] = nil // list the client even if it received nothing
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
	storedDuringStart := start.before < d.Seq && d.Seq <= start.after
	return s.DeliverPolicy == semantics.DeliverLastPerSubject && storedDuringStart &&
		slices.ContainsFunc(s.clients[d.Client], func(o *history.Delivery) bool { return o.Seq == d.Seq })
}

// bracketStartTime sets s.lastEarlySeq and s.firstLateSeq from the acked writes to target. A write is
// stored between its Invoke and Complete times. It counts only if that whole interval is on one side of
// opt_start_time, with some slack for the servers' clocks. If no write is late, firstLateSeq is beyond
// every sequence. Both fields stay 0 if opt_start_time precedes the run.
func (s *selection) bracketStartTime(h *history.History, target string) {
	if !s.StartTime.After(h.Start) {
		return
	}
	s.firstLateSeq = semantics.Forever
	at := int64(s.StartTime.Sub(h.Start))
	for op := range operations(h, target, writes...) {
		switch {
		case op.Outcome != history.OK:
		case op.Complete+semantics.StartTimeSlack < at:
			s.lastEarlySeq = max(s.lastEarlySeq, op.Seq)
		case op.Invoke-semantics.StartTimeSlack > at:
			s.firstLateSeq = min(s.firstLateSeq, op.Seq)
		}
	}
}

// expectationsFor returns the items that the client must receive, and the client's deliveries that the
// filters or the start position exclude.
func (s *selection) expectationsFor(client string, items []history.Item) (
	required []history.Item, unwanted []*history.Delivery) {
	deliveries := s.clients[client]
	start := s.starts[client]
	items = without(items, func(it history.Item) bool { return !s.Selects(it.Key) })
	// The stream may have removed a message since it delivered it, so deliveries add to what it is known to have held.
	known := slices.Clone(items)
	for _, d := range deliveries {
		known = append(known, history.Item{Seq: d.Seq, Key: d.Key})
	}
	mustSkip := s.skipped(known, start.before, s.lastEarlySeq+1) // skipped even with the earliest possible start
	maySkip := s.skipped(known, start.after, s.firstLateSeq)     // skipped with the latest possible start
	for _, d := range deliveries {
		// The start position applies only to the client's first consumer. A recreated consumer resumes
		// after the last message received. If the policy can skip messages, d.Asked is when the consumer
		// that sent d was created, and so identifies that consumer.
		first := d.Asked == deliveries[0].Asked
		if !s.MaySelect(d.Key) || first && mustSkip(d.Seq, d.Key) {
			unwanted = append(unwanted, d)
		}
	}
	return without(items, func(it history.Item) bool {
		// Once delivery has begun, no later message may be skipped, except with last_per_subject.
		begun := len(deliveries) > 0 && it.Seq > deliveries[0].Seq && s.DeliverPolicy != semantics.DeliverLastPerSubject
		return !begun && maySkip(it.Seq, it.Key)
	}), unwanted
}

// skipped returns a predicate for the messages that the deliver policy skips, assuming that the
// consumer was created when the stream's last sequence was last, and that onTime is the first
// sequence stored after opt_start_time.
//
// The backlog is the known messages up to last. With the policies "last" and "last_per_subject", a message is
// skipped if the backlog has a newer one, overall or on the same subject.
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
		return seq < s.StartSeq // opt_start_seq, which is 0 for deliver_policy "all"
	}
}
