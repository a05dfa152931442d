package checkup

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// edit changes the recorded cluster. ORDERS has the messages 1 to 20 and is led by n2. Its consumer
// has delivered nothing and is led by n1. COPY is its mirror.
type edit func(*snapshot)

// looks applies always to two looks, and then later to the second.
func looks(t *testing.T, always edit, later ...edit) func(*snapshot) {
	return func(s *snapshot) {
		s.before = recorded(t, healthy)
		always(s.before)
		edits(always, edits(later...))(s)
	}
}

func edits(all ...edit) edit {
	return func(s *snapshot) {
		for _, e := range all {
			e(s)
		}
	}
}

func onOrders(f func(*stream)) edit { return func(s *snapshot) { f(s.stream("ORDERS")) } }

func onCopy(f func(*stream)) edit { return func(s *snapshot) { f(s.stream("COPY")) } }

// onBilling changes all replicas of the consumer, and moves the clock by a minute.
func onBilling(f func(*consumerInfo)) edit {
	return onOrders(func(st *stream) {
		st.Now = st.Created + timestamp(time.Minute)
		for _, c := range []*consumerInfo{&st.Consumers[0], billingOn(st, "n1"), billingOn(st, "n2"), billingOn(st, "n3")} {
			c.Now = st.Now
			f(c)
		}
	})
}

func billingOn(st *stream, node string) *consumerInfo { return st.replicaOn(node).consumer("billing") }

func delivered(n uint64, unacked int) edit {
	return onBilling(func(c *consumerInfo) {
		floor := n - uint64(unacked)
		c.Delivered, c.AckFloor = sequenceInfo{Consumer: n, Stream: n}, sequenceInfo{Consumer: floor, Stream: floor}
		c.AckPending, c.Pending, c.Config.DeliverPolicy = unacked, subOrZero(20, n), "all"
	})
}

// configured changes the leader's word on ORDERS, and drops the mirror.
func configured(f func(*streamConfig)) edit {
	return edits(onCopy(func(st *stream) { st.Mirror = nil }), onOrders(func(st *stream) {
		c := st.Config
		f(&c)
		st.Config = c
		for i := range st.ReportedReplicas {
			st.ReportedReplicas[i].Config = &c
		}
	}))
}

// holding sets the state of a stream on the given nodes, or on all.
func holding(name string, first, last, msgs uint64, nodes ...string) edit {
	return func(s *snapshot) {
		st := s.stream(name)
		for i := range st.ReportedReplicas {
			if r := &st.ReportedReplicas[i]; len(nodes) == 0 || slices.Contains(nodes, r.Node) {
				r.State.First, r.State.Last, r.State.Msgs, r.State.Bytes = first, last, msgs, 100*msgs
				if r.State.Subjects = min(msgs, 1); st.Config.MaxMsgsPer == 1 {
					r.State.Subjects = msgs
				}
			}
		}
		st.State = st.replicaOn("n2").State
	}
}

func orders(first, last, msgs uint64, nodes ...string) edit {
	return holding("ORDERS", first, last, msgs, nodes...)
}

var (
	asLog     = configured(func(*streamConfig) {})
	asRing    = configured(func(c *streamConfig) { c.MaxMsgs = 1000 })
	asBucket  = configured(func(c *streamConfig) { c.MaxMsgsPer = 1 })
	asQueue   = configured(func(c *streamConfig) { c.Retention = "workqueue" })
	busyQueue = edits(asQueue, onBilling(func(c *consumerInfo) { c.Delivered.Consumer = 900 }))
	asSource  = onCopy(func(st *stream) { st.Sources, st.Mirror = []origin{*st.Mirror}, nil })
	pulling   = onBilling(func(c *consumerInfo) { c.Waiting = 1 })
)

// twoLooks is a case for [looks]. finds is one identifier, or "" for a healthy cluster.
type twoLooks struct {
	name          string
	always, later edit
	finds, says   string
}

func streamCases(t *testing.T) (out []checkCase) {
	for _, c := range slices.Concat(groupCases, replicaCases, consumerCases, retentionCases, originCases, sampleCases()) {
		if c.later == nil {
			c.later = edits()
		}
		out = append(out, checkCase{name: c.name, change: looks(t, c.always, c.later), finds: strings.Fields(c.finds),
			says: c.says})
	}
	return out
}

var groupCases = []twoLooks{
	{"a consumer without a leader", onOrders(func(st *stream) { st.Consumers[0].Group = &raftGroup{} }), nil,
		"no-leader", "consumer billing of ORDERS"},
	{"an election during a look", edits(), onOrders(func(st *stream) {
		st.Consumers[0].Group = &raftGroup{}
	}), "", ""},
	{"two leaders", onOrders(func(st *stream) { st.ReportedReplicas[2].Group = &raftGroup{Leader: "n3"} }), nil,
		"group-split", "both n3 and n2"},
	{"a change of leader during a look", edits(),
		onOrders(func(st *stream) { st.ReportedReplicas[2].Group = &raftGroup{Leader: "n3"} }),
		"", ""},
	{"a member without the consumer", onOrders(func(st *stream) { st.ReportedReplicas[2].Consumers = nil }), nil,
		"group-split", "billing of ORDERS: n3 is a member, but has no replica"},
	{"a removed member keeps its replica", onCopy(func(st *stream) { st.Group.Peers = st.Group.Peers[:1] }), nil,
		"group-split group-size", "configured for 3 replicas, but runs on n1 and n2"},
	{"a stream that is being scaled", onCopy(func(st *stream) {
		st.Group.Peers, st.Group.Desired = st.Group.Peers[:1], &migration{st.Now}
	}), nil, "", ""},
	{"a move that does not end", onCopy(func(st *stream) { st.Group.Desired = &migration{st.Now - timestamp(time.Hour)} }),
		nil, "group-size", "has been in progress since"},
	{"a replica has missed an edit", onOrders(func(st *stream) { billingOn(st, "n3").Config.Filter = "a.>" }), nil,
		"config-differs", `filter_subject is "a.>" on n3 and unset on n1`},
	{"an older release omits a default", onOrders(func(st *stream) {
		c := st.Config
		c.Compression, st.ReportedReplicas[0].Config = "", &c
	}), nil, "", ""},
}

var replicaCases = []twoLooks{
	{"idle replicas differ", edits(orders(1, 20, 20), orders(1, 20, 19, "n3")), nil,
		"replicas-differ", "n2 has 20 messages (1 to 20), n3 has 19 messages (1 to 20)"},
	{"other bytes at the same sequences", onOrders(func(st *stream) { st.ReportedReplicas[0].State.Bytes++ }), nil,
		"replicas-differ", "4761 bytes"},
	{"the only complete replica is not replaced", edits(asLog, orders(1, 30, 25), orders(1, 30, 30, "n3")), nil,
		"replicas-differ", "step-down ORDERS --preferred n3"},
	{"a busy log", edits(asLog, orders(1, 25, 25, "n3")), edits(orders(1, 900, 900), orders(1, 880, 880, "n3")), "", ""},
	{"a busy log with a hole", edits(asLog, orders(1, 25, 24, "n3")),
		edits(orders(1, 900, 900), orders(1, 880, 879, "n3")), "replicas-differ", "stop n3"},
	{"a busy log without its start", edits(asLog, orders(5, 25, 21, "n3")),
		edits(orders(1, 900, 900), orders(5, 880, 876, "n3")), "replicas-differ", "stop n3"},
	{"a busy stream at its limit", edits(asRing, orders(1, 1000, 1000), orders(6, 1005, 1000, "n3")),
		edits(orders(301, 1300, 1000), orders(291, 1290, 1000, "n3")), "", ""},
	{"a busy stream at its limit with a hole", edits(asRing, orders(1, 1000, 1000), orders(5, 1005, 1000, "n3")),
		edits(orders(301, 1300, 1000), orders(290, 1290, 1000, "n3")), "replicas-differ", ""},
	{"a busy bucket", edits(asBucket, orders(1, 100, 50), orders(1, 110, 51, "n3")),
		edits(orders(1, 900, 53), orders(1, 890, 52, "n3")), "", ""},
	{"a busy bucket lacks a key", edits(asBucket, orders(1, 100, 50), orders(1, 110, 49, "n3")),
		edits(orders(1, 900, 50), orders(1, 890, 49, "n3")), "replicas-differ", "stop n3"},
	{"a busy work queue", edits(busyQueue, orders(90, 100, 5), orders(80, 100, 9, "n3")),
		edits(orders(890, 900, 5), orders(880, 900, 9, "n3")), "", ""},
	{"a busy work queue keeps a message on one node", edits(busyQueue, orders(90, 100, 5), orders(7, 100, 6, "n3")),
		edits(orders(890, 900, 5), orders(7, 903, 9, "n3")), "replicas-differ", "n3 has 9 messages (7 to 903)"},
	{"a replica that does not follow", edits(asLog, orders(1, 5, 5, "n3")), orders(1, 40, 40, "n1", "n2"),
		"replica-behind", "ORDERS: n3 is 35 messages behind"},
	{"a replica that catches up", edits(orders(1, 5, 5, "n3"), onOrders(func(st *stream) { st.Group.Peers[1].Lag = 15 })),
		nil, "replica-behind", "whether n3 is down"},
	{"a consumer's replica stands still", edits(delivered(10, 0), followerAt(4)), edits(delivered(15, 0), followerAt(4)),
		"consumer-replicas-differ", "n3 has 4 deliveries"},
	{"a consumer's replica follows",
		edits(delivered(10, 0), followerAt(4)), edits(delivered(15, 0), followerAt(16)), "", ""},
}

func followerAt(n uint64) edit {
	return onOrders(func(st *stream) {
		c, at := billingOn(st, "n3"), sequenceInfo{Consumer: n, Stream: n}
		c.Delivered, c.AckFloor = at, at
	})
}

var smallWindow = onBilling(func(c *consumerInfo) { c.Config.MaxAckPending, c.Config.AckWait = 5, 10*time.Second })

var consumerCases = []twoLooks{
	{"a consumer beyond its stream", delivered(50, 0), nil, "consumer-ahead", "at sequence 50, but the stream ends at 20"},
	{"a consumer that was read after its stream",
		edits(asLog, delivered(22, 0)), edits(orders(1, 40, 40), delivered(42, 0)),
		"", ""},
	{"a consumer that starts in the future", onBilling(func(c *consumerInfo) {
		c.Config.StartSeq, c.Delivered.Stream, c.Pending = 100, 99, 0
	}), nil, "", ""},
	{"pulls wait in vain", edits(delivered(5, 0), pulling), nil, "consumer-stalled", "step-down ORDERS billing"},
	{"pulls are served", edits(delivered(5, 0), pulling), delivered(6, 0), "", ""},
	{"pulls wait for a paused consumer", edits(pulling, onBilling(func(c *consumerInfo) { c.Paused = true })), nil,
		"consumer-idle", "resume ORDERS billing"},
	{"no redelivery", edits(delivered(20, 2), smallWindow, pulling), nil, "consumer-stalled", "not been redelivered"},
	{"a full window", edits(delivered(8, 5), smallWindow, pulling), nil, "ack-window-full", "5 of 5 unacknowledged"},
	{"a full window that moves", edits(delivered(8, 5), smallWindow, pulling), delivered(9, 5), "", ""},
	{"a limit overtakes a consumer", edits(asRing, delivered(5, 0), orders(101, 1100, 1000)), orders(111, 1110, 1000),
		"consumer-skipped", "removed 95 undelivered messages"},
	{"a consumer has jumped",
		edits(delivered(5, 0), onBilling(func(c *consumerInfo) { c.Delivered.Stream, c.Pending = 20, 0 })),
		nil, "consumer-skipped", "past 20 messages, but made only 5 deliveries"},
	{"a consumer overlooks messages", edits(delivered(5, 0), onBilling(func(c *consumerInfo) { c.Pending = 0 })), nil,
		"consumer-miscounts", "0 pending messages, but the stream has at least 15"},
	{"a filter without a subject", edits(configured(func(c *streamConfig) { c.Subjects = []string{"orders.*"} }),
		onBilling(func(c *consumerInfo) { c.Config.Filters = []string{"*.new", "order.paid"} })), nil,
		"filter-unmatched", "it filters on order.paid, but"},
}

var asInterest = configured(func(c *streamConfig) { c.Retention = "interest" })

var retentionCases = []twoLooks{
	{"a full stream",
		configured(func(c *streamConfig) { c.MaxMsgs, c.Discard = 20, "new" }), nil, "stream-full", "max_msgs 20"},
	{"a full stream that discards old messages", configured(func(c *streamConfig) { c.MaxMsgs = 20 }), nil, "", ""},
	{"too much history", configured(func(c *streamConfig) { c.MaxMsgsPer = 19 }), nil, "over-limit", "per_subject is 19"},
	{"messages do not expire", edits(delivered(0, 0), configured(func(c *streamConfig) { c.MaxAge = time.Second })), nil,
		"over-limit", "max_age is 1s"},
	{"more messages than sequences",
		edits(asLog, orders(1, 20, 21)), nil, "stream-miscounts", "21 messages from sequence 1"},
	{"acknowledged messages stay", edits(asQueue, delivered(15, 0)), nil, "messages-stranded", "were acknowledged"},
	{"acknowledged messages are being removed", edits(asQueue, delivered(15, 0)), orders(16, 20, 5), "", ""},
	{"a message arrives in an empty queue",
		edits(asQueue, delivered(20, 0), orders(21, 20, 0)), orders(21, 21, 1), "", ""},
	{"work has vanished",
		edits(asQueue, delivered(20, 0), orders(31, 30, 0)), nil, "messages-dropped", "30 messages were removed"},
	{"unacknowledged messages stay", edits(asQueue, delivered(15, 15)), nil, "", ""},
	{"messages without interest", edits(asInterest, delivered(20, 0), orders(31, 30, 0),
		onBilling(func(c *consumerInfo) { c.Created -= timestamp(time.Second) })), nil, "messages-dropped", "sequence 30"},
	{"an interest stream that was read", edits(asInterest, delivered(20, 0), orders(21, 20, 0),
		onBilling(func(c *consumerInfo) { c.Created -= timestamp(time.Second) })), nil, "", ""},
	{"two streams take a subject", edits(configured(func(c *streamConfig) { c.Subjects = []string{"a.*"} }),
		onCopy(func(st *stream) { st.Config.Subjects, st.ReportedReplicas = []string{"*.b"}, nil })), nil,
		"subjects-overlap", "ORDERS: a.* overlaps a subject of COPY"},
}

var recreated = onOrders(func(st *stream) {
	st.Created += timestamp(time.Second)
	st.State.FirstTime = st.Created
})

var originCases = []twoLooks{
	{"a mirror that lost its origin", onCopy(func(st *stream) { st.Mirror.SinceContact = time.Hour }), nil,
		"source-behind", "COPY: from ORDERS: last contact 1h0m ago"},
	{"a mirror ahead", holding("COPY", 1, 30, 30), nil, "source-incomplete", "at sequence 30, but the origin ends at 20"},
	{"a mirror stands still without lag", holding("COPY", 1, 10, 10), nil, "source-incomplete", "lag of 0"},
	{"a mirror follows", holding("COPY", 1, 10, 10), holding("COPY", 1, 15, 15), "", ""},
	{"a mirror with a filter", edits(holding("COPY", 1, 10, 10), onCopy(func(st *stream) { st.Mirror.Filter = "a" })), nil,
		"", ""},
	{"a mirror with holes", holding("COPY", 1, 20, 17), nil, "source-incomplete", "is missing at least 3"},
	{"flow control does not reach another account", edits(asSource, holding("COPY", 1, 12, 12), onCopy(func(st *stream) {
		st.AccountID, st.Sources[0].Lag, st.Sources[0].External = "OFFICE", 8, &external{API: "plant.API"}
	})), nil, "source-incomplete", "$JS.FC.>"},
	{"a complete source", asSource, nil, "", ""},
	{"a source with too few messages",
		edits(asSource, holding("COPY", 1, 12, 12)), nil, "source-incomplete", "at least 8"},
	{"a source of an origin that began again", edits(asSource, recreated), nil, "source-incomplete", "recreated"},
	{"a source of a restored origin",
		edits(asSource, onOrders(func(st *stream) { st.Created += timestamp(time.Second) })), nil,
		"", ""},
}

func TestSubjects(t *testing.T) {
	for _, c := range []struct {
		a, b              string
		overlap, includes bool
	}{
		{"a.b", "a.b", true, true}, {"a.b", "a.c", false, false}, {"a.*", "a.b", true, true}, {"a.*", "*.b", true, false},
		{"a.>", "a", false, false}, {"a.>", "a.b.c", true, true}, {"a.*", "a.>", true, false}, {"*", "a.b", false, false},
	} {
		var a, b subjectTree
		a.add("A", []string{c.a})
		b.add("B", []string{c.b})
		if (a.overlappingOwner(c.b) != "") != c.overlap || (b.overlappingOwner(c.a) != "") != c.overlap ||
			filterCovers(c.a, c.b) != c.includes {
			t.Errorf("%+v: overlaps with %q and %q, includes: %v", c,
				a.overlappingOwner(c.b), b.overlappingOwner(c.a), filterCovers(c.a, c.b))
		}
	}
}
