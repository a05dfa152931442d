package check_test

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// readsCopy finds the n-th message in C.
func (s *story) readsCopy(op history.Op, at int64, n int) *story {
	op.Outcome, op.Seq, op.Value = history.OK, uint64(n), fmt.Sprint("m", n)
	s.op(op, at)
	s.h.Ops[len(s.h.Ops)-1].Target = "C"
	return s
}

func TestAnAbsenceIsJudgedWhenItWasSeen(t *testing.T) {
	t.Parallel()
	intact, retention := check.StreamAccounting{Target: "S", AsConfigured: true}, check.Retention{Target: "S"}
	copied, skipped := check.CatchUp{Target: "C"}, fail(check.CodeSkipped)
	durable, _ := example{}.Trimmed()
	young := func() *story { return newStory(`"max_age":110000000000,`).holds(upTo(10)...) }
	afterPause := func() *story {
		return newStory(maxMsgs3).holds(8, 9, 10).fault("pause", sec/2).copyOf("").holdsFrom1("C", "", upTo(10, 4)...)
	}
	limited := func() *story {
		return newStory("").holds(upTo(10)...).stream("C", `"mirror":{"name":"S"},`+maxMsgs3).
			readBack("C", []int{8, 9, 10}, func(_, n int) history.Item { return history.Item{Seq: uint64(n)} })
	}
	last, first := history.Op{Kind: history.Get}, history.Op{Kind: history.Lookup, Prev: 1}
	gap := history.Op{Kind: history.Lookup, Prev: 4, After: "m3"}
	runTable(t, []tableCase{
		{"expired after the read-back", retention, young().lookup(115*sec, 5).end(), pass},
		{"gone early after the read-back", retention, young().lookup(112*sec, 5).end(), fail(check.CodeExpiredEarly)},
		{"missed when old", intact, newStory(maxAge5s).lookup(7*sec, 2).holds().end(), pass},
		{"missed when young", intact, newStory(maxAge5s).lookup(4*sec, 2).holds().end(), fail(check.CodeAckedMissing)},
		{"a key is missed when old", durable, bucketStory(maxAge5s).lookup(16*sec, 0).end(), pass},
		{"a key is missed when young", durable, bucketStory(maxAge5s).lookup(12*sec, 0).end(), fail(check.CodeAckedMissing)},
		{"the copy had it", copied, afterPause().readsCopy(last, 4500*ms, 4).end(), skipped},
		{"the copy went past it", copied, afterPause().readsCopy(last, 5500*ms, 5).end(), skipped},
		{"the origin had removed it by then", copied, afterPause().readsCopy(last, 7500*ms, 7).end(), pass},
		{"the copy was full", copied, limited().readsCopy(first, 5500*ms, 3).end(), pass},
		{"it still had room", copied, limited().readsCopy(first, 5500*ms, 4).end(), skipped},
		{"it had a gap", copied, limited().readsCopy(gap, 5500*ms, 5).end(), skipped},
	})
}

// The mirror C is gone at the end. Its messages would have expired by then, but it lacked three of them much earlier.
func TestAVanishedCopyKeepsItsEarlierAbsences(t *testing.T) {
	t.Parallel()
	first := history.Op{Kind: history.Lookup, Prev: 1}
	vanishes := func(s *story) history.History {
		h := s.readsCopy(first, 5500*ms, 4).end()
		s.streams[1].Status = history.StreamAbsent
		gone := history.MetadataEvent("last", *s.streams[1])
		gone.At = storyEnd
		h.Events[len(h.Events)-1] = gone
		return h
	}
	mirrored := func() *story { return newStory("").holds(upTo(10)...).stream("C", `"mirror":{"name":"S"},`+maxAge40s) }
	c := check.CatchUp{Target: "C"}
	runTable(t, []tableCase{
		{"one lookup", c, vanishes(mirrored()), fail(check.CodeBehind)},
		{"an earlier lookup found it empty", c, vanishes(mirrored().readsCopy(first, sec/2, 0)), fail(check.CodeBehind)},
	})
}

func TestExcusesAreCountedByReason(t *testing.T) {
	t.Parallel()
	durable, _ := example{}.Trimmed()
	for _, c := range []struct {
		checker check.Checker
		story   *story
		want    map[string]float64
	}{
		{check.StreamAccounting{Target: "S", AsConfigured: true}, newStory(maxMsgs3).change(2, purgedTo(2)).holds(8, 9, 10),
			map[string]float64{"acked": 10, "excused_purge": 2, "excused_max_msgs": 5}},
		{durable, bucketStory(maxAge5s),
			map[string]float64{"acked": 10, "excused_max_msgs_per_subject": 6, "excused_max_age": 4}},
		{check.CatchUp{Target: "C"}, newStory(maxMsgs3).holds(8, 9, 10).copyOf("").holdsFrom1("C", "", 1, 8, 9, 10),
			map[string]float64{"excused_origin_removal": 6}},
	} {
		h := c.story.end()
		r := check.Judge(c.checker, &h)
		for name, want := range c.want {
			if got, _ := r.Figure(name); got != want || r.Verdict != check.Pass {
				t.Errorf("%s is %g, want %g: %s", name, got, want, r.Reason)
			}
		}
	}
}

func TestAReplicaNeedsAReasonForEachMessage(t *testing.T) {
	t.Parallel()
	c := check.ReplicaAgreement{Configured: true, AllowDeleted: true, Running: true}
	// All nodes have m2 to m10, but for some records of the files of n3.
	filesOfN3 := func(config string, records ...history.Replica) history.History {
		s := newStory(config).holds(upTo(10, 1)...)
		s.streams[0].Use.Group = "A/S"
		for _, node := range []string{"n1", "n2", "n3"} {
			for _, source := range []string{history.SourceJsz, history.SourceBlocks} {
				s.h.Replicas = append(s.h.Replicas, history.Replica{Node: node, Target: "A/S", Source: source, Replicas: 3,
					At: 104 * sec, First: 2, Last: 10, Msgs: 9, Digest: "9"})
			}
		}
		for _, r := range records {
			r.Node, r.Target, r.Source, r.Digest = "n3", "A/S", history.SourceBlocks, cmp.Or(r.Digest, fmt.Sprint(r.Msgs))
			r.At = cmp.Or(r.At, 104*sec)
			s.h.Replicas = append(s.h.Replicas, r)
		}
		return s.end()
	}
	type files = history.Replica
	const upToM3Expire = `"max_age":100500000000,`
	differ, damaged := fail(check.CodeReplicasDiffer), fail(check.CodeReplicaDamaged)
	runTable(t, []tableCase{
		{"not flushed", c, filesOfN3(isQueue, files{First: 2, Last: 8, Msgs: 7}), pass},
		{"nor the end of a mirror", c, filesOfN3(`"mirror":{"name":"X"},`, files{First: 2, Last: 8, Msgs: 7}), pass},
		{"a plain stream flushes", c, filesOfN3("", files{First: 2, Last: 8, Msgs: 7}), differ},
		{"a removal is not flushed", c, filesOfN3(isQueue, files{First: 1, Last: 10, Msgs: 10}), pass},
		{"a hole beside that", c, filesOfN3(isQueue, files{First: 2, Last: 8, Msgs: 6}), differ},
		{"other content", c, filesOfN3(isQueue, files{First: 2, Last: 10, Msgs: 9, Digest: "other"}), differ},
		{"just expired", c, filesOfN3(upToM3Expire, files{First: 4, Last: 10, Msgs: 7}), pass},
		{"one too many", c, filesOfN3(upToM3Expire, files{First: 5, Last: 10, Msgs: 6}), differ},
		{"age makes no hole", c, filesOfN3(upToM3Expire, files{First: 2, Last: 10, Msgs: 8}), differ},
		{"no message has a TTL", c, filesOfN3(`"allow_msg_ttl":true,`, files{First: 2, Last: 10, Msgs: 8}), differ},
		{"an old index", c, filesOfN3(isQueue, files{First: 2, Last: 10, Msgs: 9, Damaged: 1}), pass},
		{"a wrong checksum", c, filesOfN3(isQueue, files{First: 2, Last: 10, Msgs: 9, Damaged: 1, BadRecords: 1}), damaged},
		{"one that was consumed", c, filesOfN3(isQueue, files{At: 50 * sec, First: 1, Msgs: 9, BadRecords: 1}), damaged},
		{"one that was repaired", c, filesOfN3(isQueue, files{At: 50 * sec, First: 2, Msgs: 8, BadRecords: 1}), pass},
	})
}
