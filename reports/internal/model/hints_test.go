package model

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Exploration tells known bugs from new ones by these words.
func TestViolationsSayWhatSetsThemApart(t *testing.T) {
	t.Parallel()
	for words, tell := range map[string]func(s story, marked bool){
		"lists a deleted sequence twice": func(s story, marked bool) {
			s.configure(apiCreate, "")
			s.fill("a", "b", "c", "d")
			s.api(apiInfo+".S", "", `{"config":`+configOfS("")+`,"state":{"messages":3,"first_seq":1,"last_seq":4,`+
				`"num_deleted":2,"deleted":`+ifElse(marked, "[2,2]", "[2,3]")+`}}`)
		},
		"[the message; after deletion ahead]": func(s story, marked bool) {
			s.configure(apiCreate, "")
			s.api(apiMsgDelete+".S", `{"seq":2}`, refused(errMsgDelete, "EOF"))
			s.fill("a", "b")
			s.describes("", contents{msgs: ifElse(marked, 0, 1), first: ifElse(marked, 3, 2), last: 2})
		},
		"[R1, file; after removal of a peer]": func(s story, marked bool) {
			s.configure(apiCreate, "")
			s.fill("a", "b")
			s.api(apiPeerRemove+ifElse(marked, ".S", ".T"), `{"peer":"n1"}`, `{"success":true}`)
			s.describes("", contents{msgs: 1, first: 2, last: 2})
		},
		"wildcard filter": func(s story, marked bool) {
			s.configure(apiCreate, "")
			first := s.request("s.a", history.Message{Data: "a"}, answerf(`{"stream":"S","seq":1}`))
			first.Complete += ifElse(marked, int64(time.Second), 0)
			first.Wire.Answers[0].At = first.Complete
			s.request("s.b", withHeaders("b", headerExpectedSubjectSeq+": 0", headerExpectedSubject+": s.*"),
				answerf(`{"stream":"S","seq":2}`))
		},
		"holding the message back": func(s story, marked bool) {
			s.configure(apiCreate, "")
			s.makes("C", `,"replay_policy":"original"`)
			s.fill("a", "b")
			second := func(count, number int) string { // it is three seconds younger than the first
				reply := fmt.Sprintf("$JS.ACK.S.C.%d.2.%d.1767225603000000000.0", count, number)
				s.request("$JS.API."+apiPull+".S.C", history.Message{}, history.Message{Subject: "s.a", Data: "b", Reply: reply})
				return reply
			}
			s.pulls(1)
			reply := second(1, 2)
			s.wait(time.Minute)
			s.pullsWith(metadata{streamSeq: 1, consumerSeq: 3, redeliveries: 1})
			s.answers(reply, "+ACK")
			s.wait(ifElse(marked, 2*time.Second, 4*time.Second))
			second(2, 4)
		},
		"has outlived its expiry": func(s story, marked bool) {
			s.configure(apiCreate, `"max_age":`+ifElse(marked, "1000000000,", "60000000000,"))
			s.makes("C", "")
			s.fill("a")
			s.pulls(1)
			s.wait(2 * time.Second)
			s.reports("", progress{delivered: 1, ackFloor: 1})
			s.wait(2 * time.Second)
			s.finds(1, "a")
		},
	} {
		for _, marked := range []bool{false, true} {
			var s script
			tell(story{&s}, marked)
			all := Check(&s.History, Options{}).Violations
			said := slices.ContainsFunc(all, func(v Violation) bool { return strings.Contains(v.Text, words) })
			if len(all) == 0 || said != marked {
				t.Errorf("want %q: %t; got %+v", words, marked, all)
			}
		}
	}
}
