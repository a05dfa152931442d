//go:build long

package workload_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/clients/sampler"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// All workloads run on a healthy cluster, pause, and go on while a leader is killed. The checkers
// must accept the record, and detect every corruption of it.
func TestWorkloads(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 3)
	b.start(ctx, t)
	notices := &workload.WorkQueue{Target: "NOTICES", Consumers: []string{"mail", "audit"}, MaxMsgs: 10}
	ws := []workload.Workload{
		notices, &workload.Recent{}, &workload.Files{}, &workload.ShortLived{},
		&workload.WorkQueue{Target: "TASKS", Consumers: []string{"pinned", "overflow"},
			Priorities: map[string]workload.Priority{"pinned": {Pinned: 4 * time.Second},
				"overflow": {MinPending: 3, TakeRate: 4}}},
		&workload.Streams{Rate: 40, PayloadBytes: 200, Repeat: 0.2},
		&workload.KV{Keys: 4, Rate: 20, Mix: workload.Mix{Put: 20, Create: 5, Update: 25, Get: 40, Direct: 10}},
		&workload.PullConsumer{}, &workload.OrderedConsumer{}, &workload.Watcher{},
		&workload.Subscribers{Clients: 3}, &workload.Senders{Clients: 3, Rate: 20},
		&workload.Responders{Clients: 3}, &workload.Requesters{Clients: 3, Rate: 20, Timeout: 2 * time.Second},
		&workload.WorkQueue{Rate: 10, Repeat: 0.3}, &workload.Appends{Rate: 10}, &sampler.Health{Hz: sampler.Uniform(12)},
		&workload.Described{Streams: []string{"ORDERS", "JOBS", "LEDGER"}},
	}
	setUp(ctx, t, b, ws...)
	served := check.ClientGaps{Window: check.Window{From: "again"},
		Clients: []string{"pub", "kv", "send", "req", "ledger"}, MinClients: 18, EndSeconds: 60}
	var healthy int64
	run(ctx, t, b, ws, func() {
		b.awaitOK(ctx, t, history.Publish, 150)
		b.awaitOK(ctx, t, history.Update, 20)
		healthy = b.rec.Now()
	})
	run(ctx, t, b, ws, func() {
		if err := notices.Pause(ctx, "mail", 10*time.Second); err != nil {
			t.Fatal(err)
		}
		eventually(ctx, t, "a notice that is refused because the stream is full", func() (full bool) {
			b.rec.Last(func(h *history.History) {
				full = slices.ContainsFunc(h.Ops, func(o history.Op) bool { return o.Target == "NOTICES" && o.Err == "nats:10077" })
			})
			return full
		})
		id, err := observe.Leader(ctx, b, "BUS/LEDGER")
		if err != nil {
			t.Fatal(err)
		}
		kill(ctx, t, cluster.Find(b, id))
		b.awaitOK(ctx, t, history.Append, 20) // after an election
		b.start(ctx, t, cluster.Find(b, id))
		b.rec.Mark("again")
		b.awaitOK(ctx, t, history.Append, 20)
		b.awaitOK(ctx, t, history.Publish, 150)
		eventually(ctx, t, "a success of every client", func() (ok bool) {
			b.rec.Last(func(h *history.History) { ok = check.Judge(served, h).Verdict == check.Pass })
			return ok
		})
		b.rec.Mark("served")
	})
	served.Window.To = "served"
	h := b.drain(ctx, t, ws)
	for _, o := range h.Ops {
		// clients conflict with each other, and a slow machine answers late
		// a deleted stream takes no messages, and a node hears a little late of a new one
		temporary := strings.HasPrefix(o.Target, "TEMP-") && (!strings.Contains(o.Target, "/") || o.Err == "no-responders")
		expected := temporary || o.Err == "conflict" || o.Err == "not-connected"
		if o.Complete < healthy && o.Outcome == history.Failed && !expected {
			t.Errorf("an operation on a healthy cluster failed: %+v", o)
		}
	}
	answers := map[string]bool{}
	for _, s := range h.Health {
		answers[fmt.Sprint(s.Node, s.Probe, s.Code)] = true
	}
	for _, n := range b.Nodes() {
		if id := string(n.ID()); !answers[id+"live200"] || !answers[id+"ready200"] || !answers[id+"login200"] {
			t.Errorf("%s was never live and ready, or let nobody log in: %v", id, answers)
		}
	}
	consumers := func(target, kind string) check.Consumers {
		return check.Consumers{Target: target, Kinds: []string{kind}, MinClients: 3, MinDeliveries: 30, Complete: true}
	}
	for _, c := range []check.Checker{
		check.StreamAccounting{Target: "ORDERS", MinAcked: 200}, check.Deduplication{Target: "ORDERS", MinRepeats: 5},
		check.KVLinearizable{Target: "kv-orders", Keys: 4, MinOps: 100, StaleSeconds: 60},
		check.KVDurable{Target: "kv-orders", MinKeys: 4, History: workload.KVHistory},
		consumers("ORDERS", "pull"), consumers("ORDERS", "ordered"), consumers("kv-orders", "watch"),
		check.WorkQueue{Target: "JOBS", MinAcked: 20, MinHandled: 20, MinRepeats: 1},
		check.Appends{Target: "LEDGER", MinAcked: 40},
		check.WorkQueue{Target: "NOTICES", MinAcked: 20, MinHandled: 40, Consumers: notices.Consumers,
			MaxMsgs: notices.MaxMsgs},
		check.DeliveryTimes{Target: "NOTICES", MinPauses: 1}, check.StreamAccounting{Target: "RECENT", MaxMsgs: 40},
		check.KeyRemoval{Target: "files"}, check.Recreation{Target: "TEMP", MinStreams: 3},
		check.WorkQueue{Target: "TASKS", MinAcked: 20, MinHandled: 40, Consumers: []string{"pinned", "overflow"}},
		check.PriorityGroup{Target: "TASKS", Consumer: "pinned", Pinned: true, MinDeliveries: 20},
		check.PriorityGroup{Target: "TASKS", Consumer: "overflow", MinDeliveries: 20},
		check.StreamMetadata{Target: "LEDGER", Last: workload.DescribedLast, KeepsStart: true},
		check.StreamMetadata{Target: "JOBS", Last: workload.DescribedLast}, check.Answers{},
		served,
	} {
		spec := check.Of(c)
		if r, err := spec.Run(h); err != nil || r.Verdict != check.Pass {
			t.Errorf("%s: got %s (%s) and error %v, want pass", c.Name(), r.Verdict, r.Reason, err)
			continue
		}
		detected := 0
		for _, x := range check.RunSelfTests(spec, h, 1) {
			if x.Detected {
				detected++
			} else if x.Applied {
				t.Errorf("%s did not detect %s: %+v", c.Name(), x.Corruption.Name, x.Result)
			}
		}
		if detected == 0 {
			t.Errorf("no corruption of this history applies to %s", c.Name())
		}
	}
	first := map[string]string{} // node by client
	for _, c := range h.Conns {
		if first[c.Client] == "" && c.State == "connected" {
			first[c.Client] = c.Node
		}
	}
	if first["pub-0"] != "n1" || first["pub-1"] != "n2" || first["pub-2"] != "n3" {
		t.Errorf("the publishers are not spread over the nodes: %v", first)
	}
}
