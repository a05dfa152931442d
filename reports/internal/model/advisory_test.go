package model

import (
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
)

const oneDelivery = `,"max_deliver":1`

// dropsAMessage lowers max_deliver below the deliveries of sequence 1, and calls meanwhile before an info shows that
// the message awaits no ack.
func (s story) dropsAMessage(advised bool, meanwhile func(ackSubject string)) {
	listener := s.core(history.Subscribe, MaxDeliveriesAdvisories, "", 0)
	s.wait(2 * time.Second)
	s.answers(s.pulls(1), "-NAK")
	ackSubject := s.pullsWith(metadata{streamSeq: 1, consumerSeq: 2, redeliveries: 1})
	s.api(apiConsumerCreate+".S.C", `{"config":`+consumerJSON(oneDelivery)+`}`, `{}`) // a script's update has no action
	if advised {
		s.core(history.Received, "advisory", `{"stream":"S","consumer":"C","stream_seq":1}`, listener)
	}
	meanwhile(ackSubject)
	s.audits()
	s.api(apiConsumerInfo+".S.C", "", `{"config":`+consumerJSON(oneDelivery)+
		`,"delivered":{"consumer_seq":2,"stream_seq":1},"num_pending":2}`)
	s.wait(time.Second)
	s.core(history.Unsubscribe, MaxDeliveriesAdvisories, "", listener)
	s.Conns = append(s.Conns, history.Conn{Client: "c", At: s.now + 1, State: "closed"})
}

func advisoryExamples() []example {
	return []example{consumed("a lowered max_deliver", advisoryMissing, "", "", func(s story, broken bool) {
		s.dropsAMessage(!broken, func(string) {})
	})}
}

func TestAnAdvisoryIsRequiredOnlyIfItMustHaveArrived(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(s story, ackSubject string){
		"an ack":     func(s story, ackSubject string) { s.answers(ackSubject, "") },
		"a deletion": func(s story, _ string) { s.api(apiMsgDelete+".S", `{"seq":1}`, `{}`) },
		"a fault":    func(s story, _ string) { s.suffers("pause", "n1") },
		"a reconnect": func(s story, _ string) {
			s.Conns = append(s.Conns, history.Conn{Client: "c", At: s.now, State: "reconnected"})
		},
		"a subscription that may have failed": func(s story, _ string) {
			for i := range s.Ops {
				if s.Ops[i].Kind == history.Subscribe {
					s.Ops[i].Outcome = history.Unknown
				}
			}
		},
	} {
		s := story{&script{}}
		s.configure(apiCreate, "")
		s.makes("C", "")
		s.fill("a", "b", "c")
		s.dropsAMessage(false, func(ackSubject string) { meanwhile(s, ackSubject) })
		if r := Check(&s.History, Options{}); len(r.Violations) > 0 {
			t.Errorf("%s: violations %+v", name, r.Violations)
		}
	}
}
