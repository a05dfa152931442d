package check_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// last gives S another last sequence when it is read back.
func (s *story) last(seq uint64) *story {
	s.h.Drains[0].Last = seq
	return s
}

func (s *story) shared() *story {
	s.streams[0].Use.Shared = true
	return s
}

// refuse lets the reader answer the i-th delivery with a nak, or with "" not at all.
func (s *story) refuse(i int, said string) *story {
	d := &s.h.Deliveries[i]
	d.Said = said
	if said == "" {
		d.Ack, d.Acked = history.Failed, 0
	}
	return s
}

func TestAnExcuseNeedsEvidence(t *testing.T) {
	t.Parallel()
	c, lost := check.StreamAccounting{Target: "S", AsConfigured: true}, fail(check.CodeAckedMissing)
	unanswered := func() *story { return newStory(perSubject).publish(11, 0, 11*sec).holds(8, 9, 10) }
	skipsOne := func(limit string) history.History {
		return newStory(isQueue+limit).consumer("", upTo(10, 1)...).holds().end()
	}
	retried := func(noID bool) history.History {
		s := newStory("").publish(10, 0, 10*sec).holdsFrom1("S", "", append(upTo(10), 10)...).last(11)
		s.h.Ops[9].NoID, s.h.Ops[10].NoID = noID, noID
		return s.end()
	}
	readTwice := func(first ...int) history.History {
		s := newStory(`"max_age":60000000000,`).holds(first...).holds()
		s.h.Drains[0].At = 20 * sec
		return s.end()
	}
	runTable(t, []tableCase{
		{"expired between two read-backs", c, readTwice(upTo(10)...), pass},
		{"lost before the first", c, readTwice(upTo(10, 5)...), lost},
		{"an unknown outcome may displace one", c, unanswered().last(11).end(), pass},
		{"unless it got no sequence", c, unanswered().end(), lost},
		{"others may fill max_bytes", c, newStory(`"max_bytes":2097152,`).shared().holds().last(13).end(), pass},
		{"that makes no hole", c, newStory(`"max_bytes":2097152,`).shared().holds(upTo(10, 5)...).last(13).end(), lost},
		{"nor does a wrong clock", c, newStory(`"max_age":200000000000,`).fault("clock-forward", 20*sec).
			holds(upTo(10, 5)...).end(), lost},
		{"jobs that are done fill no queue", c, skipsOne(`"max_msgs":6,`), lost},
		{"nor its subjects", c, skipsOne(`"max_msgs_per_subject":4,`), lost},
		{"a small queue may overflow", c, skipsOne(`"max_msgs":2,`), pass},
		{"a sequence is given out again", c, newStory(maxAge5s).publish(11, 10, 11*sec).holds().end(), lost},
		{"an edit does not end discard new", c, newStory(`"max_msgs":5,"discard":"new",`).
			change(1, edited("", object(`"max_msgs":6,"discard":"new",`))).holds(upTo(10, 1)...).end(), lost},
		{"a retry without an id", c, retried(true), pass},
		{"a retry with one", c, retried(false), fail(check.CodeDuplicated)},
	})
}

func TestSettingsAloneExcuseNoReplica(t *testing.T) {
	t.Parallel()
	c, lost := check.StreamAccounting{Target: "S", AsConfigured: true}, fail(check.CodeAckedMissing)
	// The limit may evict m1 to m6. The leader still has m6.
	follower := func(first, last, msgs uint64) history.History {
		s := newStory(`"allow_msg_ttl":true,`+perSubject).holds(6, 7, 8, 9, 10)
		s.streams[0].Use.Group = "A/S"
		s.h.Replicas = []history.Replica{
			{Node: "n3", Target: "A/S", Source: history.SourceJsz, At: 104 * sec, First: first, Last: last, Msgs: msgs}}
		return s.end()
	}
	runTable(t, []tableCase{
		{"it has evicted more", c, follower(7, 10, 4), pass},
		{"it lags", c, follower(7, 9, 3), pass},
		{"it lacks an old message", c, follower(8, 11, 4), lost},
		{"it lacks one in the middle", c, follower(7, 10, 3), lost},
	})
}

func TestConsumerExpiresAfterTheReadBack(t *testing.T) {
	t.Parallel()
	const (
		expiresSoon = `"inactive_threshold":20000000000,`
		expiresLate = `"inactive_threshold":60000000000,` // longer than since the run ended, but not since the last delivery
	)
	// c has acked m1 to m8, and m9 and m10 wait for it. 20 s after the run, n1 still has both, and n2 has only one.
	inspected := func(retention, consumer string, kept uint64, others ...history.ConsumerState) history.History {
		s := newStory(`"allow_msg_ttl":true,`+retention).consumer(consumer, upTo(8)...).holds(9, 10)
		s.streams[0].Use.Group = "A/S"
		for _, other := range others {
			s.streams[0].Consumers = append(s.streams[0].Consumers, other)
			s.streams[0].Use.Read = append(s.streams[0].Use.Read, other.Name)
		}
		for _, source := range []string{history.SourceJsz, history.SourceBlocks} {
			both := history.Replica{Node: "n1", Target: "A/S", Source: source, Replicas: 2, At: storyEnd + 20*sec,
				First: 9, Last: 10, Msgs: 2, Digest: "both"}
			one := both
			one.Node, one.First, one.Msgs, one.Digest = "n2", kept, 1, "one"
			s.h.Replicas = append(s.h.Replicas, both, one)
		}
		return s.end()
	}
	const fromM9 = `"deliver_policy":"by_start_sequence","opt_start_seq":9,"ack_policy":"explicit",`
	needsBoth := history.ConsumerState{Name: "d", Config: object(fromM9)}
	needsM9 := history.ConsumerState{Name: "d", Config: object(fromM9 + onlyOdd)}
	for code, c := range map[string]check.Checker{
		check.CodeAckedMissing:   check.StreamAccounting{Target: "S", AsConfigured: true},
		check.CodeReplicasDiffer: check.ReplicaAgreement{Configured: true, Running: true},
	} {
		runTable(t, []tableCase{
			{"it may have expired", c, inspected(isInterest, expiresSoon, 9), pass},
			{"the older message is gone first", c, inspected(isInterest, expiresSoon, 10), pass},
			{"it cannot have expired yet", c, inspected(isInterest, expiresLate, 9), fail(code)},
			{"it never expires", c, inspected(isInterest, "", 9), fail(code)},
			{"another consumer needs both messages", c, inspected(isInterest, expiresSoon, 9, needsBoth), fail(code)},
			{"another consumer needs the one that is left", c, inspected(isInterest, expiresSoon, 9, needsM9), pass},
			{"another consumer needs the one that is gone", c, inspected(isInterest, expiresSoon, 10, needsM9), fail(code)},
			{"a work queue keeps them", c, inspected(isQueue, expiresSoon, 9), fail(code)},
		})
	}
}

func TestAnExpiredConsumerHidesNoOtherDifference(t *testing.T) {
	t.Parallel()
	c, differ := check.ReplicaAgreement{Configured: true, Running: true}, fail(check.CodeReplicasDiffer)
	type replica = history.Replica
	// c has expired without an ack, and d still needs the odd messages.
	inspected := func(replicas ...replica) history.History {
		s := newStory(isInterest).consumer(`"inactive_threshold":20000000000,`).holds(upTo(10)...)
		stream := s.streams[0]
		stream.Use.Group, stream.Use.Read = "A/S", []string{"c", "d"}
		stream.Consumers = append(stream.Consumers, history.ConsumerState{Name: "d", Config: consumerConfig(onlyOdd)})
		for i, r := range replicas {
			r.Node, r.Target, r.Replicas = fmt.Sprint("n", i+1), "A/S", len(replicas)
			r.At, r.Last, r.Digest = storyEnd+20*sec, 10, cmp.Or(r.Digest, fmt.Sprint(r.Msgs))
			for _, r.Source = range []string{history.SourceJsz, history.SourceBlocks} {
				s.h.Replicas = append(s.h.Replicas, r)
			}
		}
		return s.end()
	}
	all, odd := replica{First: 1, Msgs: 10}, replica{First: 1, Msgs: 5}
	withoutTail := inspected(all, all)
	files := &withoutTail.Replicas[len(withoutTail.Replicas)-1]
	files.Last, files.Msgs, files.Digest = 7, 7, "7"
	runTable(t, []tableCase{
		{"the files end early", c, withoutTail, differ},
		{"the even messages are gone", c, inspected(all, odd, odd), pass},
		{"an odd message too", c, inspected(all, odd, replica{First: 1, Msgs: 4}), differ},
		{"they are gone everywhere, and an odd message too", c, inspected(odd, odd, replica{First: 1, Msgs: 4}), differ},
		{"an even message in place of the first", c, inspected(all, replica{First: 2, Msgs: 5}), differ},
		{"the same size and other content", c, inspected(all, odd, replica{First: 1, Msgs: 5, Digest: "other"}), differ},
	})
}

func TestConsumersAreJudgedAsFarAsTheyGot(t *testing.T) {
	t.Parallel()
	c, gone := check.ConsumerDelivery{Target: "S", Consumer: "c", Partly: true}, fail(check.CodeConsumerGone)
	missed := func(config string, at int64) history.History {
		s := newStory("").consumer(`"inactive_threshold":5000000000,`+config, 1).holds(upTo(10)...)
		s.h.Events = append(s.h.Events, history.Event{Kind: history.ConsumerMissed, Name: "S/c", At: at,
			Data: map[string]any{"heard": float64(sec), "busy": float64(11 * sec)}})
		return s.end(noConsumers)
	}
	all := func(config string) *story { return newStory("").consumer(config, upTo(10)...).holds(upTo(10)...) }
	const waits5s = `"ack_wait":5000000000,`
	runTable(t, []tableCase{
		{"paused", c, newStory("").consumer("", 1, 2).holds(upTo(10)...).end(paused), pass},
		{"paused after a skip", c, newStory("").consumer("", 1, 3).holds(upTo(10)...).end(paused),
			fail(check.CodeNotDelivered)},
		{"deleted under its reader", c, missed("", 12*sec), gone},
		{"the reader was late", c, missed(`"ack_wait":1000000000,`, 12*sec), pass},
		{"the reader had left", c, missed("", 20*sec), pass},
		{"gone before its threshold", c, all(`"inactive_threshold":600000000000,`).end(noConsumers), gone},
		{"again after a nak", c, all("").refuse(0, "nak").deliver(1, 2*sec, 2).end(), pass},
		{"never again", c, all("").refuse(0, "nak").end(), fail(check.CodeNotRedelivered)},
		{"max_deliver is reached", c, all(`"max_deliver":1,`).refuse(0, "nak").end(), pass},
		{"again after ack_wait", c, all(waits5s).refuse(0, "").deliver(1, 7*sec, 2).end(), pass},
		{"too early", c, all(waits5s).refuse(0, "").deliver(1, 3*sec, 2).end(), fail(check.CodeTooEarly)},
	})
}

func (example) DeliveryGap() (check.Checker, history.History) {
	return check.DeliveryGap{Consumers: map[string][]string{"S": {"c"}}, MaxSeconds: 5},
		newStory("").consumer("", upTo(10)...).holds(upTo(10)...).end()
}

func TestDeliveryGap(t *testing.T) {
	t.Parallel()
	c, _ := example{}.DeliveryGap()
	for want, s := range map[float64]*story{
		0:  newStory("").consumer(onlyOdd, 1, 3, 5, 7, 9),
		5:  newStory(maxAge5s).consumer("", upTo(9)...),
		21: newStory("").consumer("", upTo(8)...).deliver(9, 30*sec, 1).deliver(10, 40*sec, 1),
		97: newStory("").consumer("", 1, 2),
		99: newStory("").consumer(""),
	} {
		h := s.holds().end()
		r := check.Judge(c, &h)
		if got, _ := r.Figure("gap_s"); math.Round(got) != want || (r.Verdict == check.Fail) != (want > 5) {
			t.Errorf("%v with %g s, want %g s", r.Verdict, got, want)
		}
	}
}

// bucketStory has the messages of a story as revisions of the keys s.odd and s.even in the bucket b.
func bucketStory(config string, holds ...int) *story {
	s := newStory(`"subjects":["$KV.b.>"],` + perSubject + config)
	s.streams[0].Use.Bucket = "b"
	for i := range s.h.Ops {
		s.h.Ops[i].Kind, s.h.Ops[i].Target = history.Put, "b"
	}
	for target, prefix := range map[string]string{"b": "", "S": "$KV.b."} {
		s.readBack(target, holds, func(_, n int) history.Item {
			return history.Item{Seq: uint64(n), Key: prefix + subjectOf(n)}
		})
	}
	return s
}

func (example) Trimmed() (check.Checker, history.History) {
	return check.Trimmed{Stream: "S", Check: check.Of(check.KVDurable{Target: "b", History: 2})},
		bucketStory(maxAge1h, 7, 8, 9, 10).end()
}

func TestBucketWithATTL(t *testing.T) {
	t.Parallel()
	durable, _ := example{}.Trimmed()
	linear := check.Trimmed{Stream: "S", Check: check.Of(check.KVLinearizable{Target: "b"})}
	findsNothing := func(at int64) history.History {
		s := bucketStory(maxAge5s).op(history.Op{Kind: history.Get, Key: "s.odd", Outcome: history.OK}, at)
		s.h.Ops[10].Target = "b"
		return s.end()
	}
	// A creation times out while its key is there, and a later read finds its value.
	createdLate := func(age string) history.History {
		s := bucketStory(age).op(history.Op{Kind: history.Create, Key: "s.odd", Value: "late", Err: "timeout"}, 11*sec).
			op(history.Op{Kind: history.Get, Key: "s.odd", Value: "late", Seq: 11, Outcome: history.OK}, 15*sec)
		s.h.Ops[10].Target, s.h.Ops[11].Target = "b", "b"
		return s.end()
	}
	runTable(t, []tableCase{
		{"a creation arrives after the ttl", linear, createdLate(maxAge5s), pass},
		{"no ttl makes room for it", linear, createdLate(maxAge1h), fail(check.CodeNotLinear)},
		{"expired", durable, bucketStory(maxAge5s).end(), pass},
		{"too few keys were written", check.Trimmed{Stream: "S", Check: check.Of(check.KVDurable{Target: "b", MinKeys: 3})},
			bucketStory(maxAge5s).end(), open(check.CodeTooFewKeys)},
		{"too young", durable, bucketStory(maxAge1h, 8, 10).end(), fail(check.CodeAckedMissing)},
		{"some have expired", durable, bucketStory(`"max_age":92500000000,`, 9, 10).end(), pass},
		{"one more is gone", durable, bucketStory(`"max_age":92500000000,`, 10).end(), fail(check.CodeAckedMissing)},
		{"absent after its ttl", linear, findsNothing(15 * sec), pass},
		{"absent before", linear, findsNothing(12 * sec), fail(check.CodeNotLinear)},
	})
}

func TestQueueWithALimit(t *testing.T) {
	t.Parallel()
	c := check.Trimmed{Stream: "S", Check: check.Of(check.WorkQueue{Target: "S", Consumers: []string{"c"}})}
	lacksJob := func(n int, limit string) history.History {
		h := newStory(isQueue+limit).consumer("", upTo(10, n)...).holds().end()
		for i := range h.Deliveries {
			h.Deliveries[i].Kind = "pull"
		}
		return h
	}
	const firstSevenExpire = `"max_age":92500000000,`
	runTable(t, []tableCase{
		{"all are done", c, lacksJob(0, firstSevenExpire), pass},
		{"too young", c, lacksJob(1, maxAge1h), fail(check.CodeAckedMissing)},
		{"only older jobs have expired", c, lacksJob(10, firstSevenExpire), fail(check.CodeAckedMissing)},
		{"skipped while young", c, lacksJob(3, firstSevenExpire), fail(check.CodeAckedMissing)},
		{"the queue was never full", c, lacksJob(1, `"max_msgs":6,`), fail(check.CodeAckedMissing)},
		{"not when the workers went on", c, lacksJob(1, `"max_msgs":2,`), fail(check.CodeAckedMissing)},
		{"it may have overflowed", c, lacksJob(1, `"max_msgs":1,`), pass},
	})
}

// The messages have expired by the end. A fault at 3 s may have cost the first delivery of the third.
func TestExpiryDoesNotHideASkippedMessage(t *testing.T) {
	t.Parallel()
	skips := func(ackWait string, lastAt int64) history.History {
		h := newStory(isQueue+`"max_age":60000000000,`).publish(11, 11, lastAt).fault("kill", 3*sec).
			consumer(`"ack_wait":`+ackWait+`000000000,`, upTo(10, 3)...).deliver(11, lastAt+2*ms, 1).holds().last(11)
		for i := range h.h.Deliveries {
			h.h.Deliveries[i].Kind = "pull"
		}
		return h.end()
	}
	queue := check.Trimmed{Stream: "S", Check: check.Of(check.WorkQueue{Target: "S", Consumers: []string{"c"}})}
	consumer := check.ConsumerDelivery{Target: "S", Consumer: "c"}
	runTable(t, []tableCase{
		{"the job had to come again", queue, skips("2", 30*sec), fail(check.CodeAckedMissing)},
		{"so had the message", consumer, skips("2", 30*sec), fail(check.CodeNotDelivered)},
		{"it expired within ack_wait", queue, skips("70", 30*sec), pass},
		{"no worker was seen in time", queue, skips("20", 70*sec), pass},
		{"nor a reader", consumer, skips("20", 70*sec), pass},
	})
}

func TestALossMustShowInEachObject(t *testing.T) {
	t.Parallel()
	intact := check.Of(check.StreamAccounting{Target: "S", AsConfigured: true})
	delivers := check.Of(check.ConsumerDelivery{Target: "S", Consumer: "c"})
	partly := check.Of(check.ConsumerDelivery{Target: "S", Consumer: "c", Partly: true})
	read := newStory("").consumer("", upTo(10)...).holds(upTo(10)...).end()
	for name, c := range map[string]struct {
		h        history.History
		claims   []check.Spec
		unjudged []string
	}{
		"both":              {read, []check.Spec{intact, delivers}, nil},
		"only the stream":   {read, []check.Spec{intact}, []string{"S/c"}},
		"only the consumer": {read, []check.Spec{delivers}, []string{"S"}},
		"an empty queue":    {newStory(isQueue).consumer("", upTo(10)...).holds().end(), []check.Spec{intact}, nil},
		"all has expired":   {newStory(maxAge5s).holds().end(), []check.Spec{intact}, nil},
		"nothing says so":   {newStory(maxAge5s).holds().end(), nil, []string{"S"}},
		"at most once, in a fault": {newStory("").consumer(`"ack_policy":"none",`, 1, 2, 3).fault("kill", sec).
			holds(upTo(10)...).end(paused), []check.Spec{intact, partly}, nil},
		"an application": {tales["no limit"].traffic(upTo(6)), nil, []string{"S"}},
	} {
		var got []string
		for _, o := range check.TestObjects(c.claims, &c.h) {
			if !o.Judged {
				got = append(got, o.Object)
			}
		}
		if !slices.Equal(got, c.unjudged) {
			t.Errorf("%s: %v are not judged, want %v", name, got, c.unjudged)
		}
	}
}

// A copy need not get what its origin has only for a moment. It must keep what it got.
func TestACopyHasNoHoles(t *testing.T) {
	t.Parallel()
	copied := func(seqs ...uint64) history.History {
		return newStory(`"max_age":1000000000,`).holds().stream("C", `"sources":[{"name":"S"}],`).
			readBack("C", []int{1, 3}, func(i, n int) history.Item { return history.Item{Seq: seqs[i], Key: subjectOf(n)} }).
			end()
	}
	runTable(t, []tableCase{
		{"it missed one", check.CatchUp{Target: "C"}, copied(1, 2), pass},
		{"it lost one", check.CatchUp{Target: "C"}, copied(1, 3), fail(check.CodeSequenceGap)},
	})
}
