package model

import (
	"fmt"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// makes creates a consumer of S. Later options replace earlier ones.
func (s story) makes(name, options string) {
	s.api(apiConsumerCreate+".S."+name, `{"action":"create","config":`+consumerJSON(options)+`}`, `{}`)
	s.wait(2 * time.Second)
}

func consumerJSON(options string) string {
	return `{"durable_name":"C","deliver_policy":"all","ack_policy":"explicit","ack_wait":1000000000` + options + `}`
}

// pulls gets a message of C, and returns its ack subject. The payload of sequence 1 is "a".
func (s story) pulls(count, seq, number int) string {
	m := history.Message{Subject: "s.a", Data: string(rune('a' + seq - 1)),
		Reply: fmt.Sprintf("$JS.ACK.S.C.%d.%d.%d.1767225600000000000.0", count, seq, number)}
	s.request("$JS.API."+apiPull+".S.C", history.Message{}, m)
	return m.Reply
}

func (s story) answers(subject, with string) {
	s.request(subject, history.Message{Data: with}, history.Message{})
}

// reports gets the info of C, whose two kinds of sequences are equal.
func (s story) reports(options string, delivered, floor, ackPending, pending int) {
	s.api(apiConsumerInfo+".S.C", "", fmt.Sprintf(`{"config":%s,"delivered":{"consumer_seq":%d,"stream_seq":%[2]d},`+
		`"ack_floor":{"stream_seq":%d},"num_ack_pending":%d,"num_pending":%d}`,
		consumerJSON(options), delivered, floor, ackPending, pending))
}

func (s story) lacks(lacks bool) {
	found := `{"config":` + consumerJSON("") + `}`
	s.api(apiConsumerInfo+".S.C", "", either(lacks, found, refused(errNoConsumer, "not found")))
}

func (s story) audits() {
	s.wait(2 * time.Second)
	s.event("mark", Audit)
}

const longWait = `,"ack_wait":30000000000`

// consumed is an example that begins with the consumer C, and three messages.
func consumed(name string, rule *Rule, stream, options string, tell func(s story, broken bool)) example {
	return told(name, rule, stream, func(s story, broken bool) {
		s.makes("C", options)
		s.fill("a", "b", "c")
		s.wait(2 * time.Second)
		tell(s, broken)
	})
}

func consumerExamples() []example {
	return append(deliveryExamples(),
		consumed("info", consumerLost, "", "", func(s story, broken bool) { s.lacks(broken) }),
		consumed("names", consumerLost, "", "", func(s story, broken bool) {
			s.api(apiConsumerNames+".S", `{"offset":1}`, `{}`)
			s.api(apiConsumerNames+".S", "", either(broken, `{"consumers":["C"]}`, `{}`))
		}),
		consumed("info", consumerReturned, "", "", func(s story, broken bool) {
			s.api(apiConsumerDelete+".S.C", "", `{}`)
			s.audits()
			s.lacks(!broken)
		}),
		consumed("lost update", consumerChanged, "", "", func(s story, broken bool) {
			const edit = `,"description":"new"`
			s.api(apiConsumerCreate+".S.C", `{"action":"update","config":`+consumerJSON(edit)+`}`, `{}`)
			s.audits()
			s.reports(either(broken, edit, ""), 0, 0, 0, 3)
		}),
		consumed("ack floor", consumerSkipped, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), "")
			s.pulls(1, 2, 2)
			s.reports("", 2, either(broken, 1, 2), 1, 1)
		}),
		told("unacknowledged, from a start that is open", consumerSkipped, "", func(s story, broken bool) {
			const last = `,"deliver_policy":"last_per_subject"`
			s.fill("a")
			s.makes("C", last)
			s.api(apiConsumerCreate+".S.C", `{"action":"update","config":`+consumerJSON(last+`,"description":"new"`)+`}`, `{}`)
			if ack := s.pulls(1, 1, 1); !broken {
				s.answers(ack, "")
			}
			s.audits()
			s.reports(last+`,"description":"new"`, 1, either(broken, 1, 0), 0, 0)
		}),
		consumed("forgotten delivery", consumerRewound, "", "", func(s story, broken bool) {
			s.pulls(1, 1, 1)
			s.audits()
			s.reports("", either(broken, 1, 0), 0, 1, 2)
		}),
		told("the last message is gone", consumerMiscounted, "", func(s story, broken bool) {
			const last = `,"deliver_policy":"last"`
			if s.fill("a"); !broken {
				s.send("b", acked(2))
				s.api(apiMsgDelete+".S", `{"seq":2}`, `{}`)
			}
			s.audits()
			s.makes("C", last)
			s.reports(last, 0, 0, 0, 0)
		}),
		consumed("one is held back", consumerMiscounted, "", `,"replay_policy":"original"`, func(s story, broken bool) {
			s.audits()
			s.reports(`,"replay_policy":"original"`, 0, 0, 0, either(broken, 2, 1))
		}),
		told("cancelled scaling", configLost, "", func(s story, broken bool) {
			s.configure(apiUpdate, `"num_replicas":3,`)
			s.api("ACCOUNT.STREAM.CANCEL_MOVE.A."+either(broken, "S", "T"), "", `{}`)
			s.audits()
			s.describes("", 0, 0, 0)
		}),
		told("an id as a sequence", wrongRefusal, "", func(s story, broken bool) {
			s.send("a", acked(1), headerID, "one")
			s.send("b", refused(errWrongLastSeq, ""), headerLastID, either(broken, "other", "one"))
		}),
		consumed("a lost delivery of a deleted message", consumerDiverged, "", "", func(s story, broken bool) {
			if !broken {
				s.api(apiMsgDelete+".S", `{"seq":1}`, `{}`)
			}
			s.audits()
			s.reports("", 1, 0, 0, 2)
			for i, node := range []string{"n1", "n2"} {
				s.Replicas = append(s.Replicas, history.Replica{Node: node, Target: "A/S/C", At: s.now + 1,
					Source: history.SourceConsumers, Digest: fmt.Sprintf("%d unacknowledged", i), Replicas: 2})
			}
		}),
		consumed("num_pending", consumerMiscounted, "", "", func(s story, broken bool) {
			s.audits()
			s.reports("", 0, 0, 0, either(broken, 3, 4))
		}),
		consumed("num_ack_pending", consumerMiscounted, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), "+TERM")
			s.audits()
			s.reports("", 1, 1, either(broken, 0, 1), 2)
		}),
		consumed("no delivery", consumerStalled, "", "", func(s story, broken bool) {
			s.audits()
			s.reports("", 0, 0, 0, 3)
			s.wait(either(broken, time.Second, time.Minute))
			s.reports("", 0, 0, 0, 3)
		}),
		consumed("no redelivery", consumerStalled, "", longWait, func(s story, broken bool) {
			for seq := 1; seq <= 3; seq++ {
				s.pulls(1, seq, seq)
			}
			s.audits()
			s.reports(longWait, 3, 0, 3, 0)
			s.wait(either(broken, 20*time.Second, time.Minute))
			s.reports(longWait, 3, 0, 3, 0)
		}),
		consumed("replicas", consumerDiverged, "", "", func(s story, broken bool) {
			s.audits()
			for node, seq := range map[string]int{"n1": 3, "n2": either(broken, 9, 2)} { // nothing follows 3
				s.Replicas = append(s.Replicas, history.Replica{Node: node, Target: "A/S/C", At: s.now + 1,
					Source: history.SourceConsumers, Digest: fmt.Sprintf("delivered up to %d/3", seq), Replicas: 2})
			}
		}),
		told("wildcard", queueShared, `"retention":"workqueue",`, func(s story, broken bool) {
			one, other := `,"filter_subject":"s.a"`, either(broken, `,"filter_subject":"s.b"`, `,"filter_subject":"s.*"`)
			s.makes("C", one)
			s.makes("D", other)
			s.audits()
			s.reports(one, 0, 0, 0, 0)
			s.api(apiConsumerInfo+".S.D", "", `{"config":`+consumerJSON(other)+`}`)
		}),
		consumed("work queue", ackedMissing, `"retention":"workqueue",`, "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), either(broken, "+ACK", "-NAK"))
			s.finds(1, "")
			s.finds(2, "b")
		}),
		consumed("interest", ackedMissing, `"retention":"interest",`, "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), "")
			s.finds(1, "")
			s.finds(2, either(broken, "b", ""))
		}),
		consumed("interest", cameBack, `"retention":"interest",`, "", func(s story, broken bool) {
			for seq := 1; seq <= 3; seq++ {
				s.answers(s.pulls(1, seq, seq), "")
			}
			s.audits()
			s.reports("", 3, 3, 0, 0)
			s.wait(time.Minute)
			s.finds(2, either(broken, "", "b"))
		}),
	)
}

func deliveryExamples() []example {
	const fromSecond, noAcks = `,"deliver_policy":"by_start_sequence","opt_start_seq":2`, `,"ack_policy":"none"`
	return []example{
		consumed("without acks", consumerSkipped, "", noAcks, func(s story, broken bool) {
			s.pulls(1, 1, 1)
			s.pulls(1, 3, either(broken, 3, 2)) // one delivery was lost, or none
			s.audits()
			s.api(apiConsumerInfo+".S.C", "", fmt.Sprintf(`{"config":%s,"delivered":{"consumer_seq":%d,"stream_seq":3}}`,
				consumerJSON(noAcks), either(broken, 3, 2)))
		}),
		consumed("explicit", ackedRedelivered, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), either(broken, "-NAK", "+ACK"))
			s.pulls(2, 1, 2)
		}),
		consumed("all only later", ackedRedelivered, "", "", func(s story, broken bool) {
			first, second := s.pulls(1, 1, 1), s.pulls(1, 2, 2)
			s.answers(either(broken, second, first), "")
			s.wait(2 * time.Second)
			s.pulls(2, 1, 3)
			s.api(apiConsumerDelete+".S.C", "", `{}`)
			s.makes("C", `,"ack_policy":"all"`)
		}),
		consumed("all", ackedRedelivered, "", `,"ack_policy":"all"`, func(s story, broken bool) {
			s.pulls(1, 1, 1)
			s.answers(s.pulls(1, 2, 2), "")
			if !broken {
				s.api(apiReset+".S.C", `{"seq":1}`, `{}`)
			}
			s.pulls(1, 1, 1)
		}),
		consumed("sequence used twice", consumerRewound, "", "", func(s story, broken bool) {
			s.pulls(1, 1, 1)
			s.pulls(1, either(broken, 1, 2), 1)
		}),
		consumed("start", notSelected, "", fromSecond, func(s story, broken bool) { s.pulls(1, either(broken, 2, 1), 1) }),
		told("last", notSelected, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.audits()
			s.makes("C", `,"deliver_policy":"last"`)
			s.pulls(1, either(broken, 2, 1), 1)
		}),
		told("filter", notSelected, "", func(s story, broken bool) {
			s.fill("a")
			s.makes("C", either(broken, `,"filter_subjects":["s.b","*.a"]`, `,"filter_subject":"s.b"`))
			s.pulls(1, 1, 1)
		}),
		consumed("max_deliver", deliveredTooOften, "", `,"max_deliver":1`, func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), "-NAK")
			s.pulls(1, either(broken, 2, 1), 2)
		}),
		consumed("an unanswered creation", deliveredTooOften, "", `,"max_deliver":5`, func(s story, broken bool) {
			s.request("$JS.API."+apiDelete+".S", history.Message{})
			s.request("$JS.API."+apiCreate+".S", history.Message{Data: configOfS("")})
			s.wait(time.Minute)
			create := history.Message{Data: `{"action":"create","config":` + consumerJSON(`,"max_deliver":1`) + `}`}
			if broken {
				s.request("$JS.API."+apiConsumerCreate+".S.C", create, history.Message{Data: `{}`})
			} else {
				s.request("$JS.API."+apiConsumerCreate+".S.C", create)
			}
			s.wait(time.Minute)
			s.pulls(2, 1, 2)
		}),
		consumed("delayed nak", deliveredTooSoon, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), `-NAK {"delay":500000000}`)
			s.wait(either(broken, 500*time.Millisecond, 0))
			s.pulls(2, 1, 2)
		}),
		consumed("max_ack_pending", deliveredTooSoon, "", `,"max_ack_pending":1`, func(s story, broken bool) {
			s.answers(s.pulls(1, 1, 1), either(broken, "+ACK", "+WPI"))
			s.pulls(1, 2, 2)
		}),
		consumed("pause", deliveredTooSoon, "", "", func(s story, broken bool) {
			s.api(apiPause+".S.C", "", `{"pause_remaining":5000000000}`)
			s.wait(either(broken, 5*time.Second, 2*time.Second))
			s.pulls(1, 1, 1)
		}),
	}
}

func TestFiltersCollide(t *testing.T) {
	t.Parallel()
	for filters, want := range map[[2]string]bool{
		{"a.*", "*.b"}: true, {"a.>", "a.b.c"}: true, {"a.>", "a"}: false, {"a.*", "a.b.c"}: false, {"a.b", "a.c"}: false,
	} {
		if semantics.FiltersCollide(filters[0], filters[1]) != want ||
			semantics.FiltersCollide(filters[1], filters[0]) != want {
			t.Errorf("%q: want %t", filters, want)
		}
	}
}

func TestAConsumerMayBeAheadOfTheLeaderOfItsStream(t *testing.T) {
	t.Parallel()
	const options = `"num_replicas":3,`
	s := story{&script{}}
	s.configure(apiCreate, options)
	s.makes("C", "")
	s.fill("a")
	slow := &s.Ops[len(s.Ops)-1]
	slow.Complete += int64(time.Second)
	slow.Wire.Answers[0].At = slow.Complete
	s.pulls(1, 1, 1)
	s.describes(options, 0, 0, 0)
	if r := Check(&s.History, Options{}); len(r.Violations) > 0 {
		t.Errorf("violations: %+v", r.Violations)
	}
}
