package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file defines the workloads in which publishers add jobs to a stream and workers acknowledge them. A
// [Definition] turns one entry of a test plan (a spec, whose To field names the stream) into test clients and
// claims: statements that a checker decides from the run's history.
//
// Exploration, the search with many short simulated runs, uses each definition's explorationSpecs and sets
// Context.Exploring. A claim is inconclusive with too few operations, so minOps lowers that minimum to 1 in such runs.

// Names of the workloads whose messages are removed from the stream once they are acked.
const (
	WorkQueue      = "work-queue"
	Interest       = "interest"
	PriorityGroups = "priority-groups"
)

// QueueOptions configures the [WorkQueue] workload.
type QueueOptions struct {
	Clients int     `json:"clients,omitempty" max:"5000" doc:"the number of publishers, and of workers"`
	Rate    float64 `json:"rate,omitempty" max:"1000000" doc:"jobs per second for each publisher"`
	Slow    float64 `json:"slow,omitempty" max:"1" doc:"the share of jobs that are acked only at their second delivery"`
}

// usedBy returns a Feature: a named part of NATS, with the checker that can verify it. A [workload.WorkQueue] exercises
// the feature if uses returns true.
func usedBy(name string, uses func(w *workload.WorkQueue) bool, checker check.Checker) Feature {
	return feature(name, func(w *workload.WorkQueue) string { return targetIf(uses(w), w.Target) }, checker)
}

func workQueue() Definition {
	return define(Definition{
		Name: WorkQueue, To: ToStream, Default: traffic.JobsStream, acceptsUserStream: true,
		Doc: "publishes and consumes jobs on a work queue; no job is lost, or redelivered after its ack",
		Features: []Feature{
			usedBy("work queues", func(*workload.WorkQueue) bool { return true }, check.WorkQueue{}),
			usedBy("deduplication of jobs that are done", func(w *workload.WorkQueue) bool { return w.Repeat > 0 },
				check.WorkQueue{}),
		},
		explorationSpecs: []Spec{NewSpec(WorkQueue, "", QueueOptions{Clients: 1, Rate: 30, Slow: 0.2})},
	}, QueueOptions{Clients: 3, Rate: 5}, func(o QueueOptions, b *specBuilder) (Load, error) {
		w := &workload.WorkQueue{Target: b.To, Clients: o.Clients, Rate: o.Rate}
		if o.Slow > 0 {
			// An ignored job is redelivered after a second. MaxDeliver is so high that no job should reach it.
			w.Refusals = workload.Refusals{IgnoreOnce: o.Slow, BackOff: []time.Duration{time.Second}, MaxDeliver: 1000}
		}
		return b.adoptableQueue(w, traffic.Queued(b.To))
	})
}

// adoptableQueue is like queue, but can also run on a stream that the user declared ("adopt" it), instead of one
// that the workload creates. That stream must remove acked messages, and the workers must be its only readers.
func (b *specBuilder) adoptableQueue(w *workload.WorkQueue, cs ...reports.Claim) (Load, error) {
	l := b.queue(w, cs...)
	stream := b.userStream(b.To)
	switch {
	case stream == nil: // the workload creates the stream
		return l, nil
	case stream.StreamConfig.Retention == workload.LimitsPolicy:
		return l, errors.New("a limits stream keeps jobs that are done: use 'publish', or set 'retention: workqueue'")
	case len(b.copyingStreams()) > 0 || slices.ContainsFunc(b.Context.Objects, func(x workload.Object) bool {
		return x.Stream == b.To && x.ConsumerConfig != nil
	}):
		return l, errors.New("the stream must not be mirrored, sourced or have other consumers: use 'publish' and 'consume'")
	}
	w.Subjects = b.subjects()
	l.whyRemoves = stream.Trims() // why its limits may remove jobs, or ""
	return l, checkAcceptsPublishes(stream)
}

// queue returns the Load for w's publishers and workers. Its Creates lists the consumers, as STREAM/CONSUMER.
func (b *specBuilder) queue(w *workload.WorkQueue, cs ...reports.Claim) Load {
	l := Load{Clients: clients(w), WriteTarget: b.To, claims: fixedClaims(cs...)}
	if b.Context.Exploring {
		l.Clients = clients(rereadingQueue{w})
	}
	for _, name := range w.Consumers {
		l.Creates = append(l.Creates, b.To+"/"+name)
	}
	if len(w.Consumers) == 0 {
		l.Creates = []string{b.To + "/" + workload.Durable}
	}
	return l
}

// rereadingQueue reads a work queue back a second time, after [check.LateRemoval], if jobs are left
// in it. After a fault nats-server may remove acked jobs late, so only a late read shows that a job
// is stuck.
type rereadingQueue struct{ *workload.WorkQueue }

func (w rereadingQueue) Drain(ctx context.Context, e *workload.Env) error {
	err := w.WorkQueue.Drain(ctx, e)
	jobsLeft := false // the first read-back records its messages in h.Items
	e.Recorder.Last(func(h *history.History) {
		jobsLeft = slices.ContainsFunc(h.Items, func(it history.Item) bool { return it.Target == w.Target })
	})
	if err != nil || !jobsLeft || !await.Sleep(ctx, check.LateRemoval) {
		return err
	}
	return w.WorkQueue.Drain(ctx, e)
}

// Refusals is the name of the workload whose workers nak, terminate or ignore some jobs.
const Refusals = "refusals"

// refusalShares are the fractions of jobs that the Refusals workload naks, terminates and ignores.
var refusalShares = workload.Refusals{Nak: 0.15, Term: 0.15, Ignore: 0.1}

func refusals() Definition {
	const attempts = 3 // the consumer's max_deliver
	return define(Definition{
		Name: Refusals, To: ToStream, Default: "REFUSED", Traits: Optional, acceptsUserStream: true,
		Doc: "naks, terminates and ignores jobs; redeliveries respect the consumer's backoff and max_deliver",
		Features: []Feature{
			usedBy("Nak, Term and MaxDeliver", func(w *workload.WorkQueue) bool { return w.MaxDeliver > 0 }, check.WorkQueue{}),
			usedBy("consumers with BackOff", func(w *workload.WorkQueue) bool { return w.BackOff != nil },
				check.DeliveryTimes{}),
		},
		explorationSpecs: []Spec{NewSpec(Refusals, "", ClientOptions{Clients: 2, Rate: 40})},
	}, ClientOptions{Clients: 3, Rate: 5}, func(o ClientOptions, b *specBuilder) (Load, error) {
		w := &workload.WorkQueue{Target: b.To, Clients: o.Clients, Rate: o.Rate, Refusals: refusalShares}
		w.MaxDeliver = attempts
		w.BackOff = []time.Duration{time.Second, 2 * time.Second}
		jobs := check.WorkQueue{Target: b.To, MinAcked: b.minOps(50), MinHandled: b.minOps(30), MaxDeliver: attempts}
		// Publish a fifth of the jobs again, to test deduplication. That happens seconds after the first publish, which
		// is too late for a brief run.
		if !b.Context.Exploring && b.userStream(b.To) == nil {
			w.Repeat = 0.2
			jobs.MinRepeats = 5
		}
		return b.adoptableQueue(w,
			engine.Claim("jobs-stay-refused", fmt.Sprintf("A job is delivered at most %d times. An acknowledged or terminated "+
				"job is never redelivered, even if it is published again after a leader change. No other job is "+
				"lost.", attempts), jobs),
			engine.Claim("jobs-back-off", "A job that gets no response is redelivered after the consumer's backoff, and not "+
				"before.", check.DeliveryTimes{Target: b.To, BackOffSeconds: []float64{1, 2}}))
	})
}

// InterestOptions configures the [Interest] workload.
type InterestOptions struct {
	Clients int     `json:"clients,omitempty" max:"200" doc:"the number of publishers, and of clients per consumer"`
	Rate    float64 `json:"rate,omitempty" max:"10000" doc:"messages per second for each publisher"`
	MaxMsgs int     `json:"max_msgs,omitempty" doc:"the stream's limit; the run must reach it and see a rejection"`
}

func interest() Definition {
	return define(Definition{
		Name: Interest, To: ToStream, Default: "NOTICES", Traits: Optional,
		Doc: "reads an interest stream with the consumers 'mail' and 'audit'; a message stays until both ack it",
		Features: []Feature{
			usedBy("interest retention, and full streams", func(w *workload.WorkQueue) bool { return w.Consumers != nil },
				check.WorkQueue{}),
			usedBy("paused consumers", func(w *workload.WorkQueue) bool { return w.MaxMsgs > 0 && w.Consumers != nil },
				check.DeliveryTimes{}),
		},
		explorationSpecs: []Spec{NewSpec(Interest, "", InterestOptions{Clients: 1, Rate: 30})},
	}, InterestOptions{Clients: 3, Rate: 5}, func(o InterestOptions, b *specBuilder) (Load, error) {
		w := &workload.WorkQueue{Target: b.To, Clients: o.Clients, Rate: o.Rate, Consumers: []string{"mail", "audit"},
			MaxMsgs: o.MaxMsgs}
		text := "A message stays in the interest stream until both consumers have acknowledged it, and is then removed."
		if o.MaxMsgs > 0 {
			text += " A full stream rejects new messages, and loses no stored message."
		}
		return b.queue(w, engine.Claim("notices-reach-all", text, check.WorkQueue{Target: b.To, MinAcked: b.minOps(30),
			MinHandled: b.minOps(60), Consumers: w.Consumers, MaxMsgs: o.MaxMsgs})), nil
	})
}

func priorityGroups() Definition {
	const (
		pinned     = "pinned"
		overflow   = "overflow"
		pinnedFor  = 4 * time.Second
		minPending = 5 // the overflow consumer's min_pending
	)
	return define(Definition{
		Name: PriorityGroups, To: ToStream, Default: "TASKS", Traits: Optional,
		Doc: "reads the consumers 'pinned' and 'overflow'; only eligible clients get messages, and none is lost",
		Features: []Feature{usedBy("consumers with priority groups",
			func(w *workload.WorkQueue) bool { return w.Priorities != nil }, check.PriorityGroup{})},
		explorationSpecs: []Spec{NewSpec(PriorityGroups, "", RateOptions{Rate: 30})},
	}, RateOptions{Rate: 5}, func(o RateOptions, b *specBuilder) (Load, error) {
		// One client of the overflow consumer takes messages at the rate of just one of the three
		// publishers. A backlog builds up, so the other clients have to help.
		w := &workload.WorkQueue{Target: b.To, Rate: o.Rate, Consumers: []string{pinned, overflow},
			Priorities: map[string]workload.Priority{pinned: {Pinned: pinnedFor},
				overflow: {MinPending: minPending, TakeRate: o.Rate}}}
		return b.queue(w,
			engine.Claim("one-client-pinned", "While a client is pinned, no other client receives messages.",
				check.PriorityGroup{Target: b.To, Consumer: pinned, Pinned: true, MinDeliveries: b.minOps(100)}),
			engine.Claim("help-when-pending", fmt.Sprintf("Overflow clients receive messages only while at least %d messages "+
				"are pending.", minPending),
				check.PriorityGroup{Target: b.To, Consumer: overflow, MinDeliveries: b.minOps(100)}),
			engine.Claim("tasks-reach-both", "A message stays in the stream until both consumers have acknowledged it, and is "+
				"then removed.",
				check.WorkQueue{Target: b.To, MinAcked: b.minOps(100), MinHandled: b.minOps(200), Consumers: w.Consumers})), nil
	})
}
