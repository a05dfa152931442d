package check_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

const maxAge40s = `"max_age":40000000000,`

// inventoryOf finds the sequences from first to last in a stream, but for some.
func (s *story) inventoryOf(target string, at int64, first, last uint64, but ...uint64) *story {
	v := history.Inventory{Target: target, Asked: at, At: at + ms, Status: history.StreamFound, First: first, Last: last}
	for _, seq := range but {
		v.Gaps = append(v.Gaps, [2]uint64{seq, seq})
	}
	s.h.Inventories = append(s.h.Inventories, v)
	return s
}

func (s *story) inventory(at int64, first, last uint64, but ...uint64) *story {
	return s.inventoryOf("S", at, first, last, but...)
}

// byApplication turns the publishes into traffic of an application.
func (s *story) byApplication() *story {
	s.streams[0].Use.App, s.streams[0].Use.Shared = true, true
	for _, op := range s.h.Ops {
		s.h.Traffic = append(s.h.Traffic, &history.Traffic{Kind: history.AppPublish, Instance: "shop", Stream: "S",
			Subject: op.Key, Seq: op.Seq, Bytes: op.Bytes, TTL: op.TTL, At: op.Invoke, Done: op.Complete})
	}
	s.h.Ops = nil
	return s
}

func TestALaterRemovalExcusesNoEarlierAbsence(t *testing.T) {
	t.Parallel()
	intact, lost := check.StreamAccounting{Target: "S", AsConfigured: true}, fail(check.CodeAckedMissing)
	durable, _ := example{}.Trimmed()
	expiring := func() *story { return newStory(maxAge40s).holds() }
	ownTTL := func() *story { return newStory(`"allow_msg_ttl":true,`).ttl(40 * sec).byApplication().holds() }
	lastTwo := func() *story { return newStory(maxAge40s + perSubject).byApplication().holds() }
	purged := func() *story { return newStory("").change(50, purgedTo(10)).holds() }
	bucket := func() *story { return bucketStory("", 7, 8, 9, 10) }
	marked := func() *story { // only the server's marker of s.even is left
		s := newStory(maxAge40s + `"allow_rollup_hdrs":true,"subject_delete_marker_ttl":900000000000,`)
		marker := history.Item{Seq: 11, Key: "s.even", Rollup: "sub"}
		s.readBack("S", []int{11}, func(int, int) history.Item { return marker })
		s.h.Items[0].Value = history.Foreign
		return s
	}
	runTable(t, []tableCase{
		{"a delete marker", intact, marked().inventory(6500*ms, 1, 6).end(), pass},
		{"a gap long before it", intact, marked().inventory(6500*ms, 1, 6, 4).end(), lost},
		{"all are there", intact, expiring().inventory(20*sec, 1, 10).end(), pass},
		{"a gap", intact, expiring().inventory(20*sec, 1, 10, 4).end(), lost},
		{"the start", intact, expiring().inventory(20*sec, 2, 10).end(), lost},
		{"the start has expired", intact, expiring().inventory(41*sec, 2, 10).end(), pass},
		{"the end", intact, expiring().inventory(20*sec, 1, 9).end(), lost},
		{"a deposed leader lacks the end", intact, expiring().fault("pause", 19*sec).inventory(20*sec, 1, 9).end(), pass},
		{"it has no gap", intact, expiring().fault("pause", 19*sec).inventory(20*sec, 1, 9, 4).end(), lost},
		{"before a purge", intact, purged().inventory(20*sec, 1, 10, 4).end(), lost},
		{"after it", intact, purged().inventory(60*sec, 11, 10).end(), pass},
		{"before the TTL of an application", intact, ownTTL().inventory(20*sec, 1, 10, 4).end(), lost},
		{"after it", intact, ownTTL().inventory(45*sec, 1, 10, 4).end(), pass},
		{"nothing has replaced it", intact, lastTwo().inventory(20*sec, 8, 10).end(), lost},
		{"another writer may have", intact, lastTwo().inventory(20*sec, 8, 11).end(), pass},
		{"but not in two subjects", intact, lastTwo().inventory(20*sec, 9, 11).end(), lost},
		{"a revision before it is replaced", durable, bucket().inventory(4500*ms, 1, 4, 2).end(), lost},
		{"after that", durable, bucket().inventory(6500*ms, 3, 6).end(), pass},
	})
}

func TestAMessageThatExpiresLateShowsDuringTheRun(t *testing.T) {
	t.Parallel()
	c := check.Retention{Target: "S"}
	withTTL := func(ttl int64) *story { return newStory(`"allow_msg_ttl":true,`).ttl(ttl).byApplication().holds() }
	runTable(t, []tableCase{
		{"in time", c, withTTL(20*sec).inventory(25*sec, 1, 10).end(), pass},
		{"late", c, withTTL(20*sec).inventory(27*sec, 1, 10).end(), fail(check.CodeExpiredLate)},
		{"after a fault", c, withTTL(20*sec).fault("kill", 19*sec).inventory(27*sec, 1, 10).end(), pass},
		{"a schedule may stay", c, withTTL(1).inventory(27*sec, 1, 10).end(), pass},
	})
}

func TestAStreamThatBeganAgainHasLostOnlyWhatItHeld(t *testing.T) {
	t.Parallel()
	intact := check.StreamAccounting{Target: "S", AsConfigured: true}
	// S keeps one message of each subject. After m10 its sequences go on from another one.
	goesOnFrom := func(seq uint64) history.History {
		s := newStory(`"max_msgs_per_subject":1,"storage":"memory",`).inventory(ms, 1, 0).lookup(10500*ms, 9)
		return s.publish(11, seq, 20*sec).publish(12, seq+1, 21*sec).
			readBack("S", []int{11, 12}, func(i, n int) history.Item {
				return history.Item{Seq: seq + uint64(i), Key: subjectOf(n)}
			}).end()
	}
	for seq, want := range map[uint64]struct {
		code string
		lost int
	}{1: {check.CodeStreamReset, 2}, 5: {check.CodeAckedMissing, 2}, 10: {check.CodeAckedMissing, 1}, 11: {"", 0}} {
		h := goesOnFrom(seq)
		r := check.Judge(intact, &h)
		if lost := check.Of(intact).Headline(r).Lost; r.Code != want.code || lost != want.lost {
			t.Errorf("from %d: %q with %d lost, want %+v: %s", seq, r.Code, lost, want, r.Reason)
		}
		if r := check.Judge(check.Retention{Target: "S"}, &h); r.Verdict != check.Pass {
			t.Errorf("from %d: retention: %s", seq, r.Reason)
		}
	}
}

func TestAVanishedStreamIsNamedWithItsTime(t *testing.T) {
	t.Parallel()
	s := newStory(maxAge40s+`"storage":"memory",`).byApplication().inventory(15*sec, 1, 10)
	for _, at := range []int64{20 * sec, 60 * sec} {
		s.h.Inventories = append(s.h.Inventories,
			history.Inventory{Target: "S", Asked: at, At: at, Status: history.StreamAbsent})
	}
	h := s.end(func(m *history.Metadata) { m.Status = history.StreamAbsent })
	c := check.StreamAccounting{Target: "S", AsConfigured: true}
	r := check.Judge(c, &h)
	if r.Code != check.CodeStreamGone || r.Witnesses[0].At != 20*sec || check.Of(c).Headline(r).Lost != 10 {
		t.Errorf("got %s: %s %+v", r.Code, r.Reason, r.Witnesses)
	}
}

func TestAWaitCountsUntilItsMessageIsRemoved(t *testing.T) {
	t.Parallel()
	// The consumer gets m1 and m10. The others are removed before it delivers again.
	for config, want := range map[string]float64{
		`"max_msgs":1,`:             8,
		`"max_msgs_per_subject":1,`: 8,
		`"max_age":2000000000,`:     7.9,
		`"max_age":600000000,`:      4, // nothing waits for half of each second
	} {
		h := newStory(config).consumer("", 1, 10).holds().end()
		r := check.Judge(check.DeliveryGap{Consumers: map[string][]string{"S": {"c"}}}, &h)
		if got, _ := r.Figure("gap_s"); math.Abs(got-want) > 0.15 {
			t.Errorf("%s the gap is %g s, want %g: %s", config, got, want, r.Reason)
		}
	}
}

func TestAReadOfAnObjectIsJudgedByItsAgeThen(t *testing.T) {
	t.Parallel()
	c := check.Trimmed{Stream: "S", Check: check.Of(check.KeyRemoval{Target: "b"})}
	// The objects m1 to m10 expire after 40 s, and m1 is deleted at 11 s.
	reads := func(name string, at int64, found string) history.History {
		s := bucketStory(maxAge40s)
		s.streams[0].Config = object(`"subjects":["$O.b.>"],"allow_rollup_hdrs":true,` + maxAge40s)
		s.readBack("S", []int{99}, func(_, n int) history.Item { // the description of a later object
			return history.Item{Seq: uint64(n), Key: "$O.b.M.x", Rollup: "sub"}
		})
		for i := range s.h.Ops {
			op := &s.h.Ops[i]
			op.Kind, op.Key, op.Seq = history.Create, op.Value, 0
		}
		s.op(history.Op{Kind: history.Delete, Key: "m1", Outcome: history.OK}, 11*sec)
		s.op(history.Op{Kind: history.Get, Key: name, Value: found, Outcome: history.OK}, at)
		s.h.Ops[10].Target, s.h.Ops[11].Target = "b", "b"
		return s.end()
	}
	runTable(t, []tableCase{
		{"young and there", c, reads("m2", 20*sec, "m2"), pass},
		{"young and missing", c, reads("m2", 20*sec, ""), fail(check.CodeAckedMissing)},
		{"old and missing", c, reads("m2", 42*sec, ""), pass},
		{"deleted and there", c, reads("m1", 20*sec, "m1"), fail(check.CodeCameBack)},
	})
}

func TestACopyMustKeepWhatItGotUnseen(t *testing.T) {
	t.Parallel()
	c, last := check.CatchUp{Target: "C"}, history.Op{Kind: history.Get}
	// The origin keeps three messages. Reads find m2 and m9 at the end of C, which lacks m4 in the end.
	copied := func(config string) *story {
		return newStory(maxMsgs3).holds(8, 9, 10).fault("pause", sec/2).stream("C", config+`"allow_msg_ttl":true,`).
			readBack("C", upTo(10, 4), func(_, n int) history.Item { return history.Item{Seq: uint64(n)} }).
			readsCopy(last, 2500*ms, 2).readsCopy(last, 9500*ms, 9)
	}
	const mirror, source = `"mirror":{"name":"S"},`, `"sources":[{"name":"S"}],`
	expiring := func() *story {
		return newStory(maxMsgs3).holds(8, 9, 10).stream("C", mirror+maxAge40s).holdsFrom1("C", "")
	}
	runTable(t, []tableCase{
		{"a mirror never got it", c, copied(mirror).inventoryOf("C", 11*sec, 1, 10, 4).end(), pass},
		{"a mirror had it", c, copied(mirror).inventoryOf("C", 11*sec, 1, 10).end(), fail(check.CodeSkipped)},
		{"a source gave it a sequence", c, copied(source).inventoryOf("C", ms, 1, 0).end(), fail(check.CodeSkipped)},
		{"a hole appears", c, expiring().inventoryOf("C", 11*sec, 1, 10).inventoryOf("C", 20*sec, 1, 10, 4).end(),
			fail(check.CodeSequenceGap)},
	})
}

func TestAFilteredSourceMustKeepWhatItGotUnseen(t *testing.T) {
	t.Parallel()
	c, last := check.CatchUp{Target: "C"}, history.Op{Kind: history.Get}
	// C copies the even messages of an origin that keeps three. Reads find m2 and m10 at its end, and it lacks m4.
	copiedAt := func(source string, seqs ...uint64) history.History {
		s := newStory(maxMsgs3).holds(8, 9, 10).fault("pause", sec/2).
			stream("C", `"allow_msg_ttl":true,"sources":[{"name":"S",`+source+`}],`).inventoryOf("C", ms, 1, 0).
			readBack("C", []int{2, 6, 8, 10}, func(i, _ int) history.Item { return history.Item{Seq: seqs[i]} }).
			readsCopy(last, 2500*ms, 2).readsCopy(last, 10500*ms, 10)
		s.h.Ops[10].Seq, s.h.Ops[11].Seq = seqs[0], seqs[3]
		return s.end()
	}
	const filter, transform = `"filter_subject":"s.even"`, `"subject_transforms":[{"src":"s.even","dest":"c"}]`
	runTable(t, []tableCase{
		{"it never got it", c, copiedAt(filter, 1, 2, 3, 4), pass},
		{"it gave it a sequence", c, copiedAt(filter, 1, 3, 4, 5), fail(check.CodeSkipped)},
		{"a transform never got it", c, copiedAt(transform, 1, 2, 3, 4), pass},
		{"a transform gave it a sequence", c, copiedAt(transform, 1, 3, 4, 5), fail(check.CodeSkipped)},
	})
}

func TestOnlyItsOwnTTLExcusesAnotherWritersMessage(t *testing.T) {
	t.Parallel()
	c := check.ReplicaAgreement{Configured: true, AllowDeleted: true, Running: true, Source: history.SourceJsz}
	// Another client wrote ten messages. n1 and n2 have them all at 104 s.
	withN3 := func(fifthExpires int64, msgs, last uint64) history.History {
		s := newStory(`"allow_msg_ttl":true,"subject_delete_marker_ttl":60000000000,`).holds(upTo(10)...).inventory(ms, 1, 0)
		s.h.Ops, s.h.Items[4].Expires, s.streams[0].Use.Group = nil, fifthExpires, "A/S"
		for i := range 3 {
			s.h.Replicas = append(s.h.Replicas, history.Replica{Node: fmt.Sprint("n", i+1), Target: "A/S",
				Source: history.SourceJsz, Replicas: 3, At: 104 * sec, First: 1, Last: 10, Msgs: 10})
		}
		s.h.Replicas[2].Msgs, s.h.Replicas[2].Last = msgs, last
		return s.end()
	}
	differ := fail(check.CodeReplicasDiffer)
	runTable(t, []tableCase{
		{"it has just expired", c, withN3(103*sec, 9, 10), pass},
		{"it expires later", c, withN3(200*sec, 9, 10), differ},
		{"it has no TTL", c, withN3(0, 9, 10), differ},
		{"it has left a marker", c, withN3(103*sec, 10, 11), pass},
		{"but not two", c, withN3(103*sec, 10, 12), differ},
		{"a marker hides no loss", c, withN3(103*sec, 5, 11), differ},
	})
}

func TestAnEmptiedStreamIsJudgedOnlyIfALossWouldHaveShown(t *testing.T) {
	t.Parallel()
	claims := []check.Spec{check.Of(check.StreamAccounting{Target: "S", AsConfigured: true})}
	inTime, tooLate := newStory(maxAge40s).inventory(20*sec, 1, 10), newStory(maxAge40s).inventory(60*sec, 11, 10)
	for s, want := range map[*story]bool{inTime: true, tooLate: false} {
		h := s.holds().end()
		if got := check.TestObjects(claims, &h); len(got) != 1 || got[0].Judged != want {
			t.Errorf("got %+v, want Judged %t", got, want)
		}
	}
}
