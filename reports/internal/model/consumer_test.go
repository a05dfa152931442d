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

// metadata has the numbers in the ack subject of a delivery.
type metadata struct{ streamSeq, consumerSeq, redeliveries int }

// pulls is [story.pullsWith] for a first delivery whose stream and consumer sequences are equal.
func (s story) pulls(seq int) string { return s.pullsWith(metadata{streamSeq: seq, consumerSeq: seq}) }

// pullsWith gets a message of C, and returns its ack subject. The payload of stream sequence 1 is "a".
func (s story) pullsWith(d metadata) string {
	m := history.Message{Subject: "s.a", Data: string(rune('a' + d.streamSeq - 1)),
		Reply: fmt.Sprintf("$JS.ACK.S.C.%d.%d.%d.1767225600000000000.0", 1+d.redeliveries, d.streamSeq, d.consumerSeq)}
	s.request("$JS.API."+apiPull+".S.C", history.Message{}, m)
	return m.Reply
}

func (s story) answers(subject, with string) {
	s.request(subject, history.Message{Data: with}, history.Message{})
}

// progress has the numbers in the info of a consumer.
type progress struct{ delivered, ackFloor, ackPending, pending int }

// reports gets the info of C, whose two kinds of sequences are equal.
func (s story) reports(options string, p progress) {
	s.api(apiConsumerInfo+".S.C", "", fmt.Sprintf(`{"config":%s,"delivered":{"consumer_seq":%d,"stream_seq":%[2]d},`+
		`"ack_floor":{"stream_seq":%d},"num_ack_pending":%d,"num_pending":%d}`,
		consumerJSON(options), p.delivered, p.ackFloor, p.ackPending, p.pending))
}

func (s story) lacks(lacks bool) {
	found := `{"config":` + consumerJSON("") + `}`
	s.api(apiConsumerInfo+".S.C", "", ifElse(lacks, refused(errNoConsumer, "not found"), found))
}

func (s story) audits() {
	s.wait(2 * time.Second)
	s.event("mark", AuditMark)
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
			s.api(apiConsumerNames+".S", "", ifElse(broken, `{}`, `{"consumers":["C"]}`))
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
			s.reports(ifElse(broken, "", edit), progress{pending: 3})
		}),
		consumed("ack floor", consumerSkipped, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1), "")
			s.pulls(2)
			s.reports("", progress{delivered: 2, ackFloor: ifElse(broken, 2, 1), ackPending: 1, pending: 1})
		}),
		told("unacknowledged, from a start that is open", consumerSkipped, "", func(s story, broken bool) {
			const last = `,"deliver_policy":"last_per_subject"`
			s.fill("a")
			s.makes("C", last)
			s.api(apiConsumerCreate+".S.C", `{"action":"update","config":`+consumerJSON(last+`,"description":"new"`)+`}`, `{}`)
			if ack := s.pulls(1); !broken {
				s.answers(ack, "")
			}
			s.audits()
			s.reports(last+`,"description":"new"`, progress{delivered: 1, ackFloor: ifElse(broken, 0, 1)})
		}),
		consumed("forgotten delivery", consumerRewound, "", "", func(s story, broken bool) {
			s.pulls(1)
			s.audits()
			s.reports("", progress{delivered: ifElse(broken, 0, 1), ackPending: 1, pending: 2})
		}),
		told("the last message is gone", consumerMiscounted, "", func(s story, broken bool) {
			const last = `,"deliver_policy":"last"`
			s.fill("a")
			if !broken {
				s.send("b", acked(2))
				s.api(apiMsgDelete+".S", `{"seq":2}`, `{}`)
			}
			s.audits()
			s.makes("C", last)
			s.reports(last, progress{})
		}),
		consumed("one is held back", consumerMiscounted, "", `,"replay_policy":"original"`, func(s story, broken bool) {
			s.audits()
			s.reports(`,"replay_policy":"original"`, progress{pending: ifElse(broken, 1, 2)})
		}),
		told("cancelled scaling", configLost, "", func(s story, broken bool) {
			s.configure(apiUpdate, `"num_replicas":3,`)
			s.api("ACCOUNT.STREAM.CANCEL_MOVE.A."+ifElse(broken, "T", "S"), "", `{}`)
			s.audits()
			s.describes("", contents{})
		}),
		told("an id as a sequence", wrongRefusal, "", func(s story, broken bool) {
			s.send("a", acked(1), headerID, "one")
			s.send("b", refused(errWrongLastSeq, ""), headerExpectedID, ifElse(broken, "one", "other"))
		}),
		consumed("a lost delivery of a deleted message", consumerDiverged, "", "", func(s story, broken bool) {
			if !broken {
				s.api(apiMsgDelete+".S", `{"seq":1}`, `{}`)
			}
			s.audits()
			s.reports("", progress{delivered: 1, pending: 2})
			s.replicasSay(
				"delivered up to 1/1, acknowledged up to 0/0, 0 unacknowledged, 0 redelivered",
				"delivered up to 1/1, acknowledged up to 0/0, 1 unacknowledged, 0 redelivered")
		}),
		consumed("num_pending", consumerMiscounted, "", "", func(s story, broken bool) {
			s.audits()
			s.reports("", progress{pending: ifElse(broken, 4, 3)})
		}),
		consumed("num_ack_pending", consumerMiscounted, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1), "+TERM")
			s.audits()
			s.reports("", progress{delivered: 1, ackFloor: 1, ackPending: ifElse(broken, 1, 0), pending: 2})
		}),
		consumed("no delivery", consumerStalled, "", "", func(s story, broken bool) {
			s.audits()
			s.reports("", progress{pending: 3})
			s.wait(ifElse(broken, time.Minute, time.Second))
			s.reports("", progress{pending: 3})
		}),
		consumed("at max_ack_pending", consumerStalled, "", longWait+`,"max_ack_pending":1`, func(s story, broken bool) {
			s.pulls(1)
			s.audits()
			for range 2 {
				s.reports(longWait+`,"max_ack_pending":1`, progress{delivered: 1, ackPending: 1, pending: 2})
				s.wait(ifElse(broken, 40*time.Second, 12*time.Second))
			}
		}),
		consumed("no redelivery", consumerStalled, "", longWait, func(s story, broken bool) {
			for seq := 1; seq <= 3; seq++ {
				s.pulls(seq)
			}
			s.audits()
			s.reports(longWait, progress{delivered: 3, ackPending: 3})
			s.wait(ifElse(broken, time.Minute, 20*time.Second))
			s.reports(longWait, progress{delivered: 3, ackPending: 3})
		}),
		consumed("replicas", consumerDiverged, "", "", func(s story, broken bool) {
			s.audits()
			const deliveredUpTo = "delivered up to %d/3, acknowledged up to 0/0, 3 unacknowledged, 0 redelivered"
			other := ifElse(broken, 2, 9) // no message follows 3
			s.replicasSay(fmt.Sprintf(deliveredUpTo, 3), fmt.Sprintf(deliveredUpTo, other))
		}),
		told("wildcard", queueShared, `"retention":"workqueue",`, func(s story, broken bool) {
			one, other := `,"filter_subject":"s.a"`, ifElse(broken, `,"filter_subject":"s.*"`, `,"filter_subject":"s.b"`)
			s.makes("C", one)
			s.makes("D", other)
			s.audits()
			s.reports(one, progress{})
			s.api(apiConsumerInfo+".S.D", "", `{"config":`+consumerJSON(other)+`}`)
		}),
		consumed("work queue", ackedMissing, `"retention":"workqueue",`, "", func(s story, broken bool) {
			s.answers(s.pulls(1), ifElse(broken, "-NAK", "+ACK"))
			s.finds(1, "")
			s.finds(2, "b")
		}),
		consumed("interest", ackedMissing, `"retention":"interest",`, "", func(s story, broken bool) {
			s.answers(s.pulls(1), "")
			s.finds(1, "")
			s.finds(2, ifElse(broken, "", "b"))
		}),
		consumed("interest", notRemoved, `"retention":"interest",`, "", func(s story, broken bool) {
			for seq := 1; seq <= 3; seq++ {
				s.answers(s.pulls(seq), "")
			}
			s.audits()
			s.reports("", progress{delivered: 3, ackFloor: 3})
			s.wait(time.Minute)
			s.finds(2, ifElse(broken, "b", ""))
		}),
	)
}

func deliveryExamples() []example {
	const fromSecond, noAcks = `,"deliver_policy":"by_start_sequence","opt_start_seq":2`, `,"ack_policy":"none"`
	return []example{
		consumed("without acks", consumerSkipped, "", noAcks, func(s story, broken bool) {
			s.pulls(1)
			s.pullsWith(metadata{streamSeq: 3, consumerSeq: ifElse(broken, 2, 3)}) // 3 says that a delivery was lost
			s.audits()
			s.api(apiConsumerInfo+".S.C", "", fmt.Sprintf(`{"config":%s,"delivered":{"consumer_seq":%d,"stream_seq":3}}`,
				consumerJSON(noAcks), ifElse(broken, 2, 3)))
		}),
		consumed("explicit", ackedRedelivered, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1), ifElse(broken, "+ACK", "-NAK"))
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 2, redeliveries: 1})
		}),
		consumed("all only later", ackedRedelivered, "", "", func(s story, broken bool) {
			first, second := s.pulls(1), s.pulls(2)
			s.answers(ifElse(broken, first, second), "")
			s.wait(2 * time.Second)
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 3, redeliveries: 1})
			s.api(apiConsumerDelete+".S.C", "", `{}`)
			s.makes("C", `,"ack_policy":"all"`)
		}),
		consumed("all", ackedRedelivered, "", `,"ack_policy":"all"`, func(s story, broken bool) {
			s.pulls(1)
			s.answers(s.pulls(2), "")
			if !broken {
				s.api(apiReset+".S.C", `{"seq":1}`, `{}`)
			}
			s.pulls(1)
		}),
		consumed("sequence used twice", consumerRewound, "", "", func(s story, broken bool) {
			s.pulls(1)
			s.pullsWith(metadata{streamSeq: ifElse(broken, 2, 1), consumerSeq: 1})
		}),
		consumed("start", notSelected, "", fromSecond, func(s story, broken bool) {
			s.pullsWith(metadata{streamSeq: ifElse(broken, 1, 2), consumerSeq: 1})
		}),
		told("last", notSelected, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.audits()
			s.makes("C", `,"deliver_policy":"last"`)
			s.pullsWith(metadata{streamSeq: ifElse(broken, 1, 2), consumerSeq: 1})
		}),
		told("filter", notSelected, "", func(s story, broken bool) {
			s.fill("a")
			s.makes("C", ifElse(broken, `,"filter_subject":"s.b"`, `,"filter_subjects":["s.b","*.a"]`))
			s.pulls(1)
		}),
		consumed("max_deliver", deliveredTooOften, "", `,"max_deliver":1`, func(s story, broken bool) {
			s.answers(s.pulls(1), "-NAK")
			s.pullsWith(metadata{streamSeq: ifElse(broken, 1, 2), consumerSeq: 2})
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
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 2, redeliveries: 1})
		}),
		consumed("default ack_wait", deliveredTooSoon, "", `,"ack_wait":0`, func(s story, broken bool) {
			s.pulls(1)
			s.wait(ifElse(broken, 20*time.Second, 30*time.Second))
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 2, redeliveries: 1})
		}),
		consumed("delayed nak", deliveredTooSoon, "", "", func(s story, broken bool) {
			s.answers(s.pulls(1), `-NAK {"delay":500000000}`)
			s.wait(ifElse(broken, 0, 500*time.Millisecond))
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 2, redeliveries: 1})
		}),
		consumed("max_ack_pending", deliveredTooSoon, "", `,"max_ack_pending":1`, func(s story, broken bool) {
			s.answers(s.pulls(1), ifElse(broken, "+WPI", "+ACK"))
			s.pulls(2)
		}),
		consumed("pause", deliveredTooSoon, "", "", func(s story, broken bool) {
			s.api(apiPause+".S.C", "", `{"pause_remaining":5000000000}`)
			s.wait(ifElse(broken, 2*time.Second, 5*time.Second))
			s.pulls(1)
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
	s.pulls(1)
	s.describes(options, contents{})
	if r := Check(&s.History, Options{}); len(r.Violations) > 0 {
		t.Errorf("violations: %+v", r.Violations)
	}
}
