package model

import (
	"fmt"

	"github.com/unibus/unibus/reports/history"
)

// openBatch creates the stream S, and sends the message "a" as the first of a batch.
func (s *script) openBatch() {
	s.createWith("S", `"subjects":["S.>"],"allow_atomic":true`)
	s.request("S.a", withHeaders("a", "Nats-Batch-Id: B", "Nats-Batch-Sequence: 1"), history.Message{})
}

func (s *script) commit(place int, kind string, answers ...history.Message) {
	s.request("S.a", withHeaders("b", "Nats-Batch-Id: B", fmt.Sprint("Nats-Batch-Sequence: ", place),
		"Nats-Batch-Commit: "+kind), answers...)
}

func batchExamples() []example {
	return []example{
		{"a commit without an answer", batchPartial, func(s *script, broken bool) {
			s.openBatch()
			s.commit(2, "1")
			s.found("S", 1, "S.a", "a")
			s.found("S", ifElse(broken, 3, 2), "S.a", "b")
		}},
		{"abandoned", batchVoid, func(s *script, broken bool) {
			if s.openBatch(); !broken {
				s.commit(2, "eob")
			}
			s.found("S", 1, "S.a", "a")
		}},
		{"acknowledged with a gap", batchVoid, func(s *script, broken bool) {
			s.openBatch()
			s.commit(ifElse(broken, 3, 2), "1", answerf(`{"stream":"S","seq":2,"batch":"B","count":2}`))
		}},
		{"its first message is missing", batchGap, func(s *script, broken bool) {
			s.createWith("S", `"subjects":["S.>"],"allow_batched":true`)
			s.acked("S.a", 1, history.Message{Data: "before"})
			s.request("S.a", history.Message{Data: "a", Reply: ".B.10.fail.1.0.$FI"})
			s.request("S.a", history.Message{Data: "b", Reply: ".B.10.fail.2.2.$FI"},
				answerf(`{"stream":"S","seq":%d,"batch":"B","count":2}`, ifElse(broken, 2, 3)))
			if !broken {
				s.found("S", 2, "S.a", "a")
			}
		}},
	}
}
