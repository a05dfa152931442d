package natstest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

const (
	receiveWithin = time.Minute // for the program to receive what is stored
	receivePoll   = 100 * time.Millisecond
)

// Verify ends all faults, as Heal does, and reads streams back. It fails the test if an acknowledged
// message is lost, stored twice, or at another sequence than its ack says. No streams means all to
// which recorded clients have published. Stop publishing first.
func (c *Cluster) Verify(streams ...string) {
	c.t.Helper()
	c.Heal()
	acked := map[string]int{} // by stream
	c.env.Recorder.Last(func(h *history.History) {
		for i := range h.Ops {
			if h.Ops[i].Outcome == history.OK {
				acked[h.Ops[i].Target]++
			}
		}
	})
	if len(streams) == 0 {
		streams = slices.Sorted(maps.Keys(acked))
	}
	if len(streams) == 0 {
		c.t.Error("nothing to verify: publish with a client of JetStream or Record")
	}
	for _, stream := range streams {
		cfg, err := c.env.ReadBack(c.t.Context(), stream)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			c.t.Errorf("the stream %s is gone, with %d acknowledged messages", stream, acked[stream])
		case err != nil:
			c.t.Error(err)
		default:
			c.judge(cfg)
		}
	}
}

func (c *Cluster) judge(cfg jetstream.StreamConfig) {
	c.t.Helper()
	purged, err := c.purgedUpTo(cfg)
	if err != nil {
		c.t.Errorf("cannot verify %s: %v; call Verify before that action", cfg.Name, err)
		return
	}
	checks := []check.Checker{check.StreamAccounting{Target: cfg.Name, First: max(cfg.FirstSeq, purged+1)}}
	if cfg.Retention == jetstream.WorkQueuePolicy {
		checks = []check.Checker{check.WorkQueue{Target: cfg.Name, MinHandled: -1}}
	} else if why := workload.Deletes(cfg); why != "" {
		c.t.Errorf("cannot verify %s: %s; name the other streams, as in Verify(\"ORDERS\")", cfg.Name, why)
		return
	} else if c.awaitReceived(cfg.Name) {
		checks = append(checks, check.Consumers{Target: cfg.Name, Complete: true})
	}
	h := &history.History{}
	c.env.Recorder.Last(func(all *history.History) {
		h.Ops, h.Drains = publishes(all, cfg), slices.Clone(all.Drains)
		h.Items, h.Deliveries = slices.Clone(all.Items), slices.Clone(all.Deliveries)
	})
	h.Ops = slices.DeleteFunc(h.Ops, func(op history.Op) bool { return op.Seq > 0 && op.Seq <= purged })
	h.Deliveries = slices.DeleteFunc(h.Deliveries, func(d history.Delivery) bool {
		return d.Target == cfg.Name && purged > 0 && d.Seq <= purged
	})
	for _, one := range checks {
		r := check.Judge(one, h)
		if r.Verdict == check.Pass {
			continue
		}
		lines := []string{r.Reason}
		for _, w := range r.Witnesses {
			lines = append(lines, "  - "+w.Text)
		}
		c.t.Error(strings.Join(lines, "\n"))
	}
}

// purgedUpTo returns the last sequence that [Cluster.Do] has purged from the start of a stream, or 0.
// It fails if an action has removed other messages.
func (c *Cluster) purgedUpTo(cfg jetstream.StreamConfig) (last uint64, _ error) {
	var changes []history.Change
	c.env.Recorder.Last(func(h *history.History) { changes = history.Changes(h) })
	for _, x := range changes {
		switch {
		case x.Stream != cfg.Name || x.Consumer != "":
		case x.Kind == history.ChangePurged && x.Subject == "" && x.FirstSeq <= max(cfg.FirstSeq, last+1):
			last = max(last, x.LastSeq)
		case x.Kind == history.ChangePurged || x.Kind == history.ChangeDeleted:
			return 0, errors.New("an action has deleted it, or removed other messages than its oldest")
		}
	}
	return last, nil
}

// awaitReceived waits until the program has received everything that the stream holds. It returns
// false if the program does not report what it receives.
func (c *Cluster) awaitReceived(stream string) (reports bool) {
	// The checker reports what is still missing at the end.
	_ = pace.Until(c.t.Context(), receiveWithin, receivePoll, func(context.Context) error {
		missing := map[string]bool{}
		c.env.Recorder.Last(func(h *history.History) {
			for _, it := range h.Items {
				if it.Target == stream {
					missing[it.Value] = true
				}
			}
			for _, d := range h.Deliveries {
				if d.Target == stream {
					reports = true
					delete(missing, d.Value)
				}
			}
		})
		if reports && len(missing) > 0 {
			return fmt.Errorf("%d messages were not received", len(missing))
		}
		return nil
	})
	return reports
}

// publishes returns the publishes to one stream. The record lacks the stream where there was no
// ack, and everything that other clients have published.
func publishes(h *history.History, cfg jetstream.StreamConfig) []history.Op {
	stored := map[uint64]string{}
	for _, it := range h.Items {
		if it.Target == cfg.Name {
			stored[it.Seq] = it.Value
		}
	}
	var ops []history.Op
	known, last := map[string]bool{}, int64(0)
	for _, op := range h.Ops {
		last = max(last, op.ID)
		covers := func(subject string) bool { return check.Covers(subject, op.Key) }
		if op.Target != cfg.Name && (op.Target != "" || !slices.ContainsFunc(cfg.Subjects, covers)) {
			continue
		}
		op.Target = cfg.Name
		if first := stored[op.Seq]; op.Dup && first != "" {
			op.Value = first // the server has recognized an earlier attempt by its message id
		}
		known[op.Value] = true
		ops = append(ops, op)
	}
	others := func(target, subject, name string) {
		if target == cfg.Name && !known[name] {
			known[name], last = true, last+1
			ops = append(ops, history.Op{ID: last, Client: "others", Kind: history.Publish, Target: target, Key: subject,
				Value: name})
		}
	}
	for _, it := range h.Items {
		others(it.Target, it.Key, it.Value)
	}
	for _, d := range h.Deliveries { // from a work queue, which deletes them
		others(d.Target, d.Key, d.Value)
	}
	return ops
}
