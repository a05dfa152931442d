package check

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// selection tells which messages the filters and the start of ordered consumers select.
type selection struct {
	semantics.ConsumerConfig
	clients map[string][]*history.Delivery // in order of arrival
	starts  map[string]orderedStart        // by client
	// The messages up to early were stored before opt_start_time, and those from late on after it.
	early, late uint64
}

// orderedStart has the last sequences of the stream before and after a client created its consumer.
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
			if semantics.TroubleOf(h).Have(e.At) {
				before = 0 // the consumer may be on a replica that is behind
			}
			s.starts[e.Detail], s.clients[e.Detail] = orderedStart{uint64(before), uint64(after)}, nil
		}
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.covers(d) && !s.repeatsStart(d) {
			s.clients[d.Client] = append(s.clients[d.Client], d)
		}
	}
	s.placeStartTime(h, c.Target)
	return s, nil
}

// repeatsStart reports whether a delivery is the second one of a message that was written while the server
// looked for the last of each subject. Watchers get those twice too.
func (s *selection) repeatsStart(d *history.Delivery) bool {
	start := s.starts[d.Client]
	return s.DeliverPolicy == semantics.DeliverLastPerSubject && start.before < d.Seq && d.Seq <= start.after &&
		slices.ContainsFunc(s.clients[d.Client], func(o *history.Delivery) bool { return o.Seq == d.Seq })
}

func (s *selection) placeStartTime(h *history.History, target string) {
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

// of returns those of the stream's messages that a client must get, and the deliveries that it must not.
func (s *selection) of(client string, items []history.Item) (owed []history.Item, unwanted []*history.Delivery) {
	ds, start := s.clients[client], s.starts[client]
	items = without(items, func(it history.Item) bool { return !s.Selects(it.Key) })
	known := slices.Clone(items)
	for _, d := range ds {
		known = append(known, history.Item{Seq: d.Seq, Key: d.Key})
	}
	mustSkip, maySkip := s.skipped(known, start.before, s.early+1), s.skipped(known, start.after, s.late)
	for _, d := range ds {
		first := d.Asked == ds[0].Asked // a later consumer of the client goes on behind its last message
		if !s.MaySelect(d.Key) || first && mustSkip(d.Seq, d.Key) {
			unwanted = append(unwanted, d)
		}
	}
	return without(items, func(it history.Item) bool {
		begun := len(ds) > 0 && it.Seq > ds[0].Seq && s.DeliverPolicy != semantics.DeliverLastPerSubject
		return !begun && maySkip(it.Seq, it.Key)
	}), unwanted
}

// skipped tells the messages that a consumer skips if it is created when the stream ends with last, and
// onTime is the first sequence after opt_start_time.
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
