package coverage

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/access"
)

// feature is a part of NATS that applications or operators use.
type feature struct {
	name     string
	checkers []check.Checker // that can judge it
	kind     string          // of the deliveries that they must be about; "" means any
	// target returns the stream, bucket or subject that a client uses it with, or ""; nil if no client
	// uses it
	target func(w workload.Workload) string
}

// clients are those of one type.
func clients[W workload.Workload](target func(w W) string) func(workload.Workload) string {
	return func(w workload.Workload) string {
		if own, ok := w.(W); ok {
			return target(own)
		}
		return ""
	}
}

func judged(by ...check.Checker) []check.Checker { return by }

// features lists the features: what is tested, then what is missing, each in the order of its worth
// to users.
func features() []feature {
	register := judged(check.KVLinearizable{}, check.KVDurable{}, check.CASSerialized{})
	return []feature{
		{"publish to a stream", judged(check.StreamAccounting{}), "",
			clients(func(w *workload.Streams) string { return w.Target })},
		{"deduplication of message ids", judged(check.Deduplication{}), "",
			clients(func(w *workload.Streams) string {
				if w.Repeat == 0 {
					return ""
				}
				return w.Target
			})},
		{"publish with an expected last message", judged(check.Appends{}), "",
			clients(func(w *workload.Appends) string { return w.Target })},
		{"durable consumers with acks", judged(check.Consumers{}), "pull",
			clients(func(w *workload.PullConsumer) string { return w.Target })},
		{"ordered consumers", judged(check.Consumers{}), "ordered",
			clients(func(w *workload.OrderedConsumer) string { return w.Target })},
		{"work queues", judged(check.WorkQueue{}), "",
			clients(func(w *workload.WorkQueue) string { return w.Target })},
		{"deduplication of jobs that are done", judged(check.WorkQueue{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.Repeat == 0 {
					return ""
				}
				return w.Target
			})},
		{"Nak, Term and MaxDeliver", judged(check.WorkQueue{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.MaxDeliver == 0 {
					return ""
				}
				return w.Target
			})},
		{"consumers with BackOff", judged(check.DeliveryTimes{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.BackOff == nil {
					return ""
				}
				return w.Target
			})},
		{"interest retention, and full streams", judged(check.WorkQueue{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.Consumers == nil {
					return ""
				}
				return w.Target
			})},
		{"paused consumers", judged(check.DeliveryTimes{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.Consumers == nil || w.Priorities != nil {
					return ""
				}
				return w.Target
			})},
		{"consumers with priority groups", judged(check.PriorityGroup{}), "",
			clients(func(w *workload.WorkQueue) string {
				if w.Priorities == nil {
					return ""
				}
				return w.Target
			})},
		{"deletion and re-creation of streams", judged(check.Recreation{}), "",
			clients(func(w *workload.ShortLived) string { return w.Target })},
		{"purges and limits of streams", judged(check.StreamAccounting{}), "",
			clients(func(w *workload.Recent) string { return w.Target })},
		{"object store", judged(check.KeyRemoval{}), "",
			clients(func(w *workload.Files) string { return w.Target })},
		{"KV put, update and read from the leader", register, "",
			clients(func(w *workload.KV) string { return w.Target })},
		{"KV default reads (direct get)", judged(check.StaleReads{}), "",
			clients(func(w *workload.KV) string {
				if w.Mix.Direct == 0 {
					return ""
				}
				return w.Target
			})},
		{"KV watch", judged(check.Consumers{}), "watch",
			clients(func(w *workload.Watcher) string { return w.Target })},
		{"KV delete, purge and TTL", judged(check.KeyRemoval{}), "",
			clients(func(w *workload.Sessions) string { return w.Target })},
		{"mirrors and sources", judged(check.StreamCopy{}), "",
			clients(func(w *workload.Copy) string { return w.Target })},
		{"maximum age of messages", judged(check.Measured{}), "",
			clients(func(w *workload.Aging) string { return w.Name() })},
		{"core publish and subscribe", judged(check.CoreDelivered{}, check.ClientGaps{}), "",
			clients(func(*workload.Senders) string { return workload.EventSubject })},
		{"request and reply", judged(check.ClientGaps{}, check.Latency{}), "",
			clients(func(*workload.Requesters) string { return workload.RequestSubject })},
		{"users and permissions of membershipd", judged(check.ACL{}, check.Effect{}), "",
			func(w workload.Workload) string {
				switch w.(type) {
				case *access.Matrix, *access.Canaries, *access.Churn:
					return w.Name()
				}
				return ""
			}},
		{"control API of membershipd", judged(check.ControlAPI{}), "",
			clients(func(*access.Calls) string { return check.TargetAPI })},
		{"settings and audit of membershipd", append(register, check.Audited{}), "",
			clients(func(*workload.Control) string { return workload.ControlTarget })},

		{name: "atomic batch publish, counters and scheduled messages"},
		{name: "moves of streams on request, and growth from three nodes to five"},
		{name: "JWT accounts and auth callout"},
		{name: "leaf nodes and gateways"},
	}
}
