package model

import (
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// stages sends message n of the batch B to the subject in front of the payload's colon. Headers are as in send.
func (s story) stages(n int, data string, headers ...string) {
	s.send(data, "staged", append(headers, "Nats-Batch-Id", "B", "Nats-Batch-Sequence", fmt.Sprint(n))...)
	s.Ops[len(s.Ops)-1].Wire.Answers[0] = history.Message{At: s.now}
}

func (s story) commits(n int, data, answer string, headers ...string) {
	s.send(data, answer, append(headers, "Nats-Batch-Id", "B", "Nats-Batch-Sequence", fmt.Sprint(n),
		"Nats-Batch-Commit", "1")...)
}

const atomic = `"allow_atomic":true,`

// In each example the stream refuses a request. The refusal has a true reason unless the history is broken.
func refusalExamples() []example {
	wrongSeq := refused(errWrongLastSeq, "wrong last sequence")
	incomplete := refused(errBatchIncomplete, "")
	batch := func(name, options string, tell func(s story, broken bool)) example {
		return told("batch: "+name, wrongRefusal, atomic+options, func(s story, broken bool) {
			s.fill("x:1", "y:2")
			tell(s, broken)
		})
	}
	return []example{
		told("too large with a header", wrongRefusal, `"max_msg_size":100,`, func(s story, broken bool) {
			const headerSize = len("NATS/1.0\r\nNats-Msg-Id: 1\r\n\r\n")
			s.send(strings.Repeat("a", ifElse(broken, 100, 101)-headerSize), refused(errTooLarge, ""), headerID, "1")
		}),
		told("too large with an expected ID", wrongRefusal, `"max_msg_size":200,`, func(s story, broken bool) {
			s.send(strings.Repeat("a", ifElse(broken, 100, 150)), refused(errTooLarge, ""), headerExpectedID, "1")
		}),
		batch("the condition of an earlier message", "", func(s story, broken bool) {
			s.stages(1, "x:3", headerExpectedSubjectSeq, ifElse(broken, "1", "2"))
			s.commits(2, "y:4", wrongSeq, headerExpectedSubjectSeq, "2")
		}),
		batch("a subject that it has written", "", func(s story, broken bool) {
			s.stages(1, ifElse(broken, "x:3", "y:3"))
			s.commits(2, "y:4", refused(errWrongLastUnknown, ""), headerExpectedSubjectSeq, "2")
		}),
		batch("a last sequence in its middle", "", func(s story, broken bool) {
			expects := []string{headerExpectedSeq, "2"}
			s.stages(1, "x:3", ifElse(broken, expects, nil)...)
			s.commits(2, "y:4", wrongSeq, ifElse(broken, nil, expects)...)
		}),
		batch("a retry with the same ID", "", func(s story, broken bool) {
			s.commits(1, "x:3", wrongSeq, headerExpectedSeq, "1")
			s.commits(1, "x:4", wrongSeq, headerExpectedSeq, ifElse(broken, "2", "1"))
		}),
		batch("a rollup of a written subject", `"allow_rollup_hdrs":true,`, func(s story, broken bool) {
			s.stages(1, ifElse(broken, "x:3", "y:3"))
			s.commits(2, "y:4", refused(errRollup, ""), headerRollup, "sub")
		}),
		batch("no room for all of it", `"discard":"new","max_msgs":4,`, func(s story, broken bool) {
			size := ifElse(broken, 2, 3)
			for n := 1; n < size; n++ {
				s.stages(n, fmt.Sprint("z:", n))
			}
			s.commits(size, "z:last", refused(errStore, "maximum messages exceeded"))
		}),
		batch("a duplicate", "", func(s story, broken bool) {
			s.stages(1, "x:3", headerID, "one")
			s.commits(2, "y:4", refused(errBatchDuplicate, ""), headerID, ifElse(broken, "other", "one"))
		}),
		batch("a timeout", "", func(s story, broken bool) {
			s.stages(1, "x:3")
			s.wait(ifElse(broken, 0, time.Second))
			s.commits(2, "y:4", incomplete)
		}),
		batch("an update in between", "", func(s story, broken bool) {
			s.stages(1, "x:3")
			if !broken {
				s.configure(apiUpdate, "")
			}
			s.commits(2, "y:4", incomplete)
		}),
		batch("disabled", "", func(s story, broken bool) {
			s.configure(apiUpdate, ifElse(broken, atomic, ""))
			s.commits(1, "x:3", refused(errBatchDisabled, ""))
		}),
	}
}
