package model

import (
	"fmt"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// suffers records a fault that lasts a second.
func (s story) suffers(kind string, nodes ...string) {
	e := history.Event{Kind: "fault", Name: fmt.Sprintf("%s%v#%d", kind, nodes, len(s.Events)), Nodes: nodes}
	for _, e.Stage = range []history.Stage{history.StageInForce, history.StageHealed} {
		s.wait(time.Second)
		e.At = s.now
		s.Events = append(s.Events, e)
	}
}

func (s story) vanishes() { s.api(apiInfo+".S", "", refused(errNoStream, "stream not found")) }

const inMemory, threeReplicas = `"storage":"memory",`, `"num_replicas":3,`

func TestAmnesiaNeedsEvidence(t *testing.T) {
	t.Parallel()
	const async = `"persist_mode":"async",`
	hit := func(kind string, nodes ...string) func(story) { return func(s story) { s.suffers(kind, nodes...) } }
	late := func(kind string) func(story) { return func(s story) { s.wait(time.Hour); s.suffers(kind, "n1") } }
	inTurn := func(pause time.Duration) func(story) {
		return func(s story) { s.suffers("kill", "n1"); s.wait(pause); s.suffers("kill", "n2") }
	}
	for name, x := range map[string]struct {
		options string
		tell    func(story)
		excused bool
	}{
		"a crash of the process":    {"", hit("crash", "n1"), false},
		"a crash with the power":    {"", hit("crash(power_failure=true)", "n1"), true},
		"power, long after a sync":  {"", late("power-failure"), false},
		"power of a minority":       {threeReplicas, hit("power-failure", "n1"), false},
		"power of a quorum":         {threeReplicas, hit("power-failure", "n1", "n3"), true},
		"a wipe, long after a sync": {"", late("wipe"), true},
		"async, a clean stop":       {async, hit("stop", "n1"), false},
		"async, a kill":             {async, hit("kill", "n1"), true},
		"async, a late kill":        {async, late("kill"), false},
		"nodes without a replica":   {inMemory + threeReplicas, hit("kill", "n3", "n4", "n5"), false},
		"no time to catch up":       {inMemory + threeReplicas, inTurn(0), true},
		"one after the other":       {inMemory + threeReplicas, inTurn(time.Minute), false},
		"an unanswered creation in memory": {"", func(s story) {
			s.request("$JS.API."+apiCreate+".S", history.Message{Data: configOfS(inMemory)})
			s.suffers("kill", "n1")
		}, false},
	} {
		s := story{&script{}}
		s.api(apiCreate+".S", configOfS(x.options), `{"cluster":{"leader":"n1","replicas":[{"name":"n2"},{"name":"n3"}]}}`)
		s.fill("a")
		x.tell(s)
		s.audits()
		s.finds(1, "")
		if all := Check(&s.History, Options{Unsynced: true}).Violations; (len(all) == 0) != x.excused {
			t.Errorf("%s: violations %+v", name, all)
		}
	}
}

func amnesiaExamples() []example {
	restored := func(proof func(story)) func(story, bool) {
		return func(s story, broken bool) {
			s.api(apiDelete+".S", "", `{}`)
			s.wait(time.Minute)
			s.api(apiRestore+".S", `{"config":`+configOfS("")+`}`, `{}`)
			if broken {
				proof(s)
			}
			s.audits()
			s.vanishes()
		}
	}
	return []example{
		told("an ack after a restore", streamLost, "", restored(func(s story) { s.fill("a") })),
		told("a confirmed restore", streamLost, "", restored(func(s story) {
			s.request("$JS."+apiRestoreDone+".S.id", history.Message{}, answerf(`{}`))
		})),
		told("an ack after a deletion without an answer", streamLost, "", func(s story, broken bool) {
			s.request("$JS.API."+apiDelete+".S", history.Message{})
			s.wait(ifElse(broken, time.Minute, 0))
			s.fill("a")
			s.audits()
			s.vanishes()
		}),
		told("a cluster keeps a stream in memory", streamLost, inMemory+threeReplicas, func(s story, broken bool) {
			s.suffers(ifElse(broken, "kill", "wipe"), "n1", "n2", "n3")
			s.audits()
			s.vanishes()
		}),
		told("a snapshot", ackedMissing, "", func(s story, broken bool) {
			s.fill("a")
			s.api(apiSnapshot+".S", "", `{}`)
			s.send("b", acked(2))
			s.api(apiDelete+".S", "", `{}`)
			s.api(apiRestore+".S", `{"state":{"last_seq":1},"config":`+configOfS("")+`}`, `{}`)
			s.request("$JS."+apiRestoreDone+".S.id", history.Message{}, answerf(`{}`))
			s.audits()
			s.finds(ifElse(broken, 1, 2), "")
		}),
		told("an unfinished restore", ackedMissing, "", func(s story, broken bool) {
			s.fill("a")
			s.api(apiSnapshot+".S", "", `{}`)
			s.api(apiDelete+".S", "", `{}`)
			s.api(apiRestore+".S", `{"state":{"last_seq":1},"config":`+configOfS("")+`}`, `{}`)
			s.request("$JS."+apiRestoreDone+".S.id", history.Message{}, ifElse(broken, []history.Message{{Data: `{}`}}, nil)...)
			s.audits()
			s.describes("", contents{})
		}),
		told("a synced sequence", sequenceReused, `"persist_mode":"async",`, func(s story, broken bool) {
			s.fill("a")
			s.wait(time.Hour)
			s.send("b", acked(2))
			s.suffers("power-failure", "n1")
			s.audits()
			s.send("c", acked(ifElse(broken, 1, 2)))
		}),
	}
}

// excuseExamples hold that an option alone excuses nothing.
func excuseExamples() []example {
	const markers = `"subject_delete_marker_ttl":1000000000,`
	return []example{
		told("an expired message displaces none", ackedMissing, `"allow_msg_ttl":true,"max_msgs_per_subject":2,`,
			func(s story, broken bool) {
				s.fill("a")
				s.send("b", acked(2), headerTTL, "1s")
				s.wait(ifElse(broken, 4*time.Second, time.Second))
				s.send("c", acked(3))
				s.finds(1, "")
			}),
		told("a publish without an answer displaces one", ackedMissing, `"max_msgs":2,`, func(s story, broken bool) {
			s.fill("a", "b")
			s.send("c", "")
			s.finds(ifElse(broken, 2, 1), "")
		}),
		told("delete markers", ackedMissing, markers, func(s story, broken bool) {
			s.send(ifElse(broken, "other:a", "a"), acked(1), headerTTL, "1s")
			s.wait(time.Second)
			s.send("b", acked(2))
			s.finds(2, "")
		}),
		told("expiry", markerMissing, markers, func(s story, broken bool) {
			s.send("a", acked(1), headerTTL, "1s")
			s.wait(time.Minute)
			s.audits()
			s.inventory("S", ifElse(broken, 2, 3), ifElse(broken, 1, 2))
		}),
		told("a follower", ackedMissing, threeReplicas, func(s story, broken bool) {
			s.fill("a", "b")
			s.audits()
			s.finds(1, "a")
			s.Replicas = []history.Replica{{Node: "n2", Target: "BUS/S", Source: history.SourceJsz, At: s.now,
				First: ifElse[uint64](broken, 2, 1), Last: 2, Msgs: 2}}
		}),
		told("a publish that lands after the audit", ackedMissing, `"max_msgs":2,`, func(s story, broken bool) {
			s.send("late", "")
			s.send("never", "")
			s.wait(time.Minute)
			s.fill("a", "b")
			s.audits()
			s.finds(1, "a")
			s.Replicas = []history.Replica{{Node: "n2", Target: "BUS/S", Source: history.SourceJsz, At: s.now,
				First: ifElse[uint64](broken, 3, 2), Last: 3, Msgs: ifElse[uint64](broken, 1, 2)}}
		}),
		told("one late publish of two", ackedMissing, `"max_msgs":2,`, func(s story, broken bool) {
			s.send("long ago", "")
			s.wait(time.Minute)
			s.fill("a", "b")
			s.audits()
			s.finds(1, "a")
			s.send("late", "")
			s.Replicas = []history.Replica{{Node: "n2", Target: "BUS/S", Source: history.SourceJsz, At: s.now,
				First: ifElse[uint64](broken, 3, 2), Last: 3, Msgs: ifElse[uint64](broken, 1, 2)}}
		}),
		told("the count of a follower", ackedMissing, threeReplicas, func(s story, broken bool) {
			s.fill("a", "b", "c")
			s.audits()
			s.Replicas = []history.Replica{{Node: "n2", Target: "BUS/S", Source: history.SourceJsz, At: s.now,
				First: 1, Last: 3, Msgs: ifElse[uint64](broken, 2, 3)}}
		}),
		told("back for a moment", notRemoved, `"max_msgs":1,`, func(s story, broken bool) {
			s.fill("a", "b")
			s.finds(1, ifElse(broken, "a", ""))
			s.finds(1, "")
		}),
		consumed("max_deliver", consumerSkipped, "", `,"max_deliver":2`, func(s story, broken bool) {
			s.pulls(1)
			s.wait(time.Minute)
			s.reports(`,"max_deliver":2`, progress{delivered: ifElse(broken, 1, 2), ackFloor: 1, pending: 2})
		}),
		told("a job that no copy selects", ackedMissing, `"retention":"workqueue",`, func(s story, broken bool) {
			s.createWith("C", `"mirror":{"name":"S","filter_subject":"`+ifElse(broken, "s.b", "s.a")+`"}`)
			s.fill("a")
			s.finds(1, "")
		}),
		{"a copy that allows roll-ups, and gets none", copySkipped, func(s *script, broken bool) {
			s.createWith("O", `"subjects":["O.>"]`)
			s.createWith("C", `"mirror":{"name":"O"},"allow_rollup_hdrs":true`)
			for i, data := range []string{"a", "b", "c"} {
				s.acked("O.a", i+1, withHeaders(data, headerID+": "+data))
			}
			s.beginAudit()
			s.inventory("C", 1, 3, ifElse(broken, []int{2}, nil)...)
		}},
		{"a message id, and an origin that allows roll-ups", copySkipped, func(s *script, broken bool) {
			s.createWith("O", `"subjects":["O.>"],"allow_rollup_hdrs":true`)
			s.createWith("C", `"mirror":{"name":"O"},"discard":"new"`)
			for i, data := range []string{"a", "b", "c"} {
				s.acked("O.a", i+1, withHeaders(data, headerID+": "+data))
			}
			s.beginAudit()
			s.inventory("C", 1, 3, ifElse(broken, []int{2}, nil)...)
		}},
	}
}

func TestNoFaultExcusesALossWithNoLoss(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		options, fault string
		then           func(story)
		broken         *Rule // nil if the stream has kept its message
	}{
		{inMemory, "kill", story.vanishes, streamLost},
		{inMemory + threeReplicas, "stop", func(s story) { s.finds(1, "") }, ackedMissing},
		{"", "power-failure", func(s story) { s.finds(1, "") }, ackedMissing},
		{"", "wipe", story.vanishes, streamLost},
		{inMemory + threeReplicas, "kill", func(s story) { s.finds(1, "a") }, nil},
	} {
		s := story{&script{}}
		s.configure(apiCreate, x.options)
		s.fill("a")
		s.suffers(x.fault, "n1", "n2")
		s.audits()
		x.then(s)
		if all := Check(&s.History, Options{Unsynced: true}).Violations; len(all) > 0 {
			t.Errorf("%s of %s: without NoLoss, the violations are %+v", x.fault, x.options, all)
		}
		var broken *Rule
		if all := Check(&s.History, Options{Unsynced: true, NoLoss: true}).Violations; len(all) > 0 {
			broken = all[0].Rule
		}
		if broken != x.broken {
			t.Errorf("%s of %s breaks %v, want %v", x.fault, x.options, broken, x.broken)
		}
	}
}
