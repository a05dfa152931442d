package model

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// story writes what happens to the stream S.
type story struct{ *script }

func (s story) api(subject, request, answer string) {
	s.request("$JS.API."+subject, history.Message{Data: request}, history.Message{Data: answer})
}

func configOfS(options string) string { return `{` + options + `"name":"S","subjects":["s.>"]}` }

func (s story) configure(api, options string) {
	s.api(api+".S", configOfS(options), `{"config":`+configOfS(options)+`}`)
}

// send publishes to s.a, or to the subject in front of a colon. Headers are names and values in
// turn.
func (s story) send(data, answer string, headers ...string) {
	m, subject := history.Message{Data: data, Header: map[string][]string{}}, "a"
	if before, _, found := strings.Cut(data, ":"); found {
		subject = before
	}
	for i := 0; i < len(headers); i += 2 {
		m.Header[headers[i]] = []string{headers[i+1]}
	}
	if answer == "" {
		s.request("s."+subject, m)
		return
	}
	s.request("s."+subject, m, history.Message{Data: answer})
}

func acked(seq int) string { return fmt.Sprintf(`{"stream":"S","seq":%d}`, seq) }

func refused(code int, reason string) string {
	return fmt.Sprintf(`{"stream":"S","error":{"err_code":%d,"description":%q}}`, code, reason)
}

func (s story) fill(payloads ...string) {
	for i, data := range payloads {
		s.send(data, acked(i+1))
	}
}

// finds gets a sequence of the subject s.a. The payload "" stands for no message.
func (s story) finds(seq int, data string) { s.gets(fmt.Sprintf(`{"seq":%d}`, seq), seq, data) }

func (s story) gets(request string, seq int, data string) {
	found := fmt.Sprintf(`{"message":{"subject":"s.a","seq":%d,"data":%q,"time":"2026-01-01T00:00:00Z"}}`, seq,
		base64.StdEncoding.EncodeToString([]byte(data)))
	s.api(apiMsgGet+".S", request, ifElse(data == "", refused(errNoMessage, "no message found"), found))
}

// contents has the numbers in the info of a stream.
type contents struct{ msgs, first, last int }

// describes gets the info of a stream whose messages have no header and a payload of one byte.
func (s story) describes(options string, c contents) {
	s.api(apiInfo+".S", "", fmt.Sprintf(`{"config":%s,"state":{"messages":%d,"bytes":%d,"first_seq":%d,"last_seq":%d}}`,
		configOfS(options), c.msgs, 34*c.msgs, c.first, c.last))
}

func (s story) wait(d time.Duration) { s.now += int64(d) }

func (s story) event(kind, name string) {
	s.now++
	s.Events = append(s.Events, history.Event{At: s.now, Kind: kind, Name: name, Nodes: []string{"n1"}})
}

// told is an example that begins with the creation of S.
func told(name string, rule *Rule, options string, tell func(s story, broken bool)) example {
	return example{name, rule, func(s *script, broken bool) {
		story{s}.configure(apiCreate, options)
		tell(story{s}, broken)
	}}
}

// removes are two examples: something must remove sequence 1, and must leave sequence 2.
func removes(name, options string, tell func(s story)) []example {
	write := func(first, second string) func(story, bool) {
		return func(s story, broken bool) {
			s.fill("a", "b")
			tell(s)
			s.finds(1, ifElse(broken, first, ""))
			s.finds(2, ifElse(broken, second, "b"))
		}
	}
	return []example{told(name, notRemoved, options, write("a", "b")), told(name, ackedMissing, options, write("", ""))}
}

func removalExamples() (all []example) {
	add := func(name, options string, tell func(s story)) { all = append(all, removes(name, options, tell)...) }
	add("max_msgs", `"max_msgs":2,`, func(s story) { s.send("c", acked(3)) })
	add("max_bytes", `"max_bytes":68,`, func(s story) { s.send("c", acked(3)) })
	add("max_msgs_per_subject", `"max_msgs_per_subject":2,`, func(s story) {
		s.send("c", acked(3))
		s.send("other:d", acked(4))
	})
	add("purge", "", func(s story) { s.api(apiPurge+".S", `{"seq":2}`, `{}`) })
	add("purge with keep", "", func(s story) { s.api(apiPurge+".S", `{"keep":1,"filter":"s.*"}`, `{}`) })
	add("deletion", "", func(s story) { s.api(apiMsgDelete+".S", `{"seq":1}`, `{}`) })
	return append(all,
		told("max_age", notRemoved, `"max_age":1000000000,`, func(s story, broken bool) {
			s.fill("a")
			s.wait(time.Minute)
			s.finds(1, ifElse(broken, "a", ""))
		}),
		told("TTL", ackedMissing, `"allow_msg_ttl":true,`, func(s story, broken bool) {
			s.send("a", acked(1), headerTTL, ifElse(broken, "1h", "1s"))
			s.wait(time.Minute)
			s.finds(1, "")
		}),
		told("roll-up", notRemoved, `"allow_rollup_hdrs":true,`, func(s story, broken bool) {
			s.fill("a")
			s.send("b", acked(2), headerRollup, "sub")
			s.finds(1, ifElse(broken, "a", ""))
		}),
		told("a purge without an answer", ackedMissing, "", func(s story, broken bool) {
			s.fill("a")
			s.request("$JS.API."+apiPurge+".S", history.Message{Data: ifElse(broken, `{"filter":"s.b"}`, "")})
			s.finds(1, "")
		}),
		told("a publish without an answer", ackedMissing, `"max_msgs":1,`, func(s story, broken bool) {
			s.fill("a")
			s.send("b", ifElse(broken, refused(errTooLarge, ""), ""))
			s.finds(1, "")
		}),
		told("a lower limit", ackedMissing, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.configure(apiUpdate, ifElse(broken, `"max_msgs":2,`, `"max_msgs":1,`))
			s.finds(1, "")
		}),
		example{"a restart", ackedMissing, func(w *script, broken bool) {
			s := story{w}
			s.configure(apiCreate, ifElse(broken, "", `"storage":"memory",`))
			s.fill("a")
			s.wait(time.Minute)
			s.event("node", "started")
			s.event("mark", AuditMark)
			s.describes(ifElse(broken, "", `"storage":"memory",`), contents{})
		}})
}

func publishExamples() []example {
	const window = `"duplicate_window":1000000000,`
	expects := func(header, sound, wrong string) example {
		return told(header, conditionIgnored, `"max_msgs_per_subject":1,`, func(s story, broken bool) {
			s.send("a", acked(1))
			s.send("b", acked(2), headerID, "second")
			s.send("c", acked(3), header, ifElse(broken, wrong, sound))
		})
	}
	return []example{
		told("two acks", sequenceReused, "", func(s story, broken bool) {
			s.fill("a")
			s.send("b", acked(ifElse(broken, 1, 2)))
		}),
		told("order", sequenceOrder, "", func(s story, broken bool) {
			s.send("a", acked(ifElse(broken, 2, 1)))
			s.send("b", acked(ifElse(broken, 1, 2)))
		}),
		told("gap", sequenceGap, "", func(s story, broken bool) {
			s.send("a", ifElse(broken, refused(errTooLarge, ""), ""))
			s.send("b", acked(2))
		}),
		told("a limit after a purge", ackedMissing, "", func(s story, broken bool) {
			s.fill("a", "junk:b", "junk:c")
			if broken {
				s.api(apiPurge+".S", `{"filter":"s.junk"}`, `{}`)
			}
			s.configure(apiUpdate, `"max_msgs":2,`)
			s.finds(1, "")
		}),
		told("first_seq", sequenceGap, `"first_seq":4000000000,`, func(s story, broken bool) {
			s.describes(`"first_seq":4000000000,`, contents{first: 4000000000, last: 3999999999})
			s.send("a", acked(ifElse(broken, 8000000000, 4000000000)))
			s.request("$JS.API."+apiCreate+".S", history.Message{Data: configOfS("")})
		}),
		told("payload", contentChanged, "", func(s story, broken bool) {
			s.fill("a")
			s.finds(1, ifElse(broken, "x", "a"))
		}),
		told("window", storedTwice, window, func(s story, broken bool) {
			s.send("a", acked(1), headerID, "x")
			s.wait(ifElse(broken, 0, time.Second))
			s.send("b", acked(2), headerID, "x")
		}),
		told("another id", wrongDuplicate, window, func(s story, broken bool) {
			s.send("a", acked(1), headerID, "x")
			s.send("b", `{"stream":"S","seq":1,"duplicate":true}`, headerID, ifElse(broken, "y", "x"))
		}),
		expects(headerExpectedSeq, "2", "1"), expects(headerExpectedSubjectSeq, "2", "0"),
		expects(headerExpectedID, "second", "first"),
		told("refused", refusedStored, "", func(s story, broken bool) {
			s.send("a", ifElse(broken, refused(errWrongStream, ""), ""), headerExpectedStream, ifElse(broken, "T", "S"))
			s.finds(1, "a")
		}),
		told("stranger", neverSent, "", func(s story, broken bool) {
			s.send("a", "")
			s.finds(1, ifElse(broken, "x", "a"))
		}),
		told("too large", wronglyAccepted, `"max_msg_size":2,`, func(s story, broken bool) {
			s.fill(ifElse(broken, "abc", "ab"))
		}),
		told("a TTL that overflows", wronglyAccepted, `"allow_msg_ttl":true,`, func(s story, broken bool) {
			s.send("a", acked(1), headerTTL, ifElse(broken, "-1", "99999999999999999999"))
			s.finds(1, "")
		}),
		told("condition", wrongRefusal, "", func(s story, broken bool) {
			s.fill("a")
			s.send("b", refused(errWrongLastSeq, ""), headerExpectedSubjectSeq, ifElse(broken, "1", "0"))
		}),
		told("full", wrongRefusal, `"discard":"new","max_msgs":2,`, func(s story, broken bool) {
			s.fill(ifElse(broken, []string{"a"}, []string{"a", "b"})...)
			s.send("c", refused(errStore, "maximum messages exceeded"))
		}),
	}
}

func streamExamples() []example {
	return append(append(removalExamples(), publishExamples()...),
		told("filter", wrongMessage, "", func(s story, broken bool) {
			s.fill("a")
			s.gets(ifElse(broken, `{"last_by_subj":"s.b"}`, `{"last_by_subj":"s.*"}`), 1, "a")
		}),
		told("a field of direct gets", wrongMessage, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.gets(`{"seq":1,"multi_last":["odd"]}`, ifElse(broken, 2, 1), ifElse(broken, "b", "a"))
		}),
		told("an invalid edit without an answer", ackedMissing, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.request("$JS.API."+apiUpdate+".S",
				history.Message{Data: configOfS(`"max_msgs":1,` + ifElse(broken, `"num_replicas":-1,`, ""))})
			s.finds(1, "")
		}),
		told("a work queue that was not created", ackedMissing, "", func(s story, broken bool) {
			retention := ifElse(broken, "", `"retention":"interest",`)
			s.api(apiDelete+".S", "", `{}`)
			s.wait(time.Minute)
			s.request("$JS.API."+apiCreate+".S", history.Message{Data: configOfS(`"retention":"workqueue",`)})
			s.configure(apiCreate, retention)
			s.describes(retention, contents{})
			s.fill("a")
			s.finds(1, "")
		}),
		told("last of a subject", ackedMissing, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.gets(`{"last_by_subj":"s.a"}`, ifElse(broken, 1, 2), ifElse(broken, "a", "b"))
		}),
		told("count", wrongState, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.describes("", contents{msgs: ifElse(broken, 3, 2), first: 1, last: 2})
		}),
		told("lowered", overLimit, "", func(s story, broken bool) {
			s.fill("a", "b")
			s.configure(apiUpdate, `"max_msgs":1,`)
			s.wait(time.Minute)
			s.describes(`"max_msgs":1,`, contents{msgs: ifElse(broken, 2, 1), first: ifElse(broken, 1, 2), last: 2})
		}),
		told("edit", configLost, "", func(s story, broken bool) {
			s.configure(apiUpdate, `"max_msgs":1,`)
			s.wait(time.Minute)
			s.describes(ifElse(broken, "", `"max_msgs":1,`), contents{})
		}),
		told("storage", wronglyAccepted, "", func(s story, broken bool) {
			s.configure(apiUpdate, ifElse(broken, `"storage":"memory",`, ""))
		}),
		told("names", streamLost, "", func(s story, broken bool) {
			s.wait(time.Minute)
			s.request("$JS.API."+apiDelete+ifElse(broken, ".T", ".S"), history.Message{})
			s.api(apiNames, "", `{}`)
		}),
		told("names", streamCameBack, "", func(s story, broken bool) {
			s.api(apiDelete+ifElse(broken, ".S", ".T"), "", `{}`)
			s.wait(time.Minute)
			s.api(apiNames, "", `{"streams":["S"]}`)
		}),
		told("created again", notRemoved, "", func(s story, broken bool) {
			s.fill("a")
			s.api(apiDelete+".S", "", `{}`)
			s.wait(time.Minute)
			s.configure(apiCreate, "")
			s.send("b", "")
			s.finds(1, ifElse(broken, "a", "b"))
		}),
		told("audit", streamStalled, "", func(s story, broken bool) {
			s.event("mark", AuditMark)
			s.describes("", contents{})
			s.send("a", "")
			s.send("b", ifElse(broken, refused(errUnavailable, "temporarily unavailable"), acked(1)))
		}))
}

func TestADeposedLeaderMayAnswer(t *testing.T) {
	t.Parallel()
	s := story{&script{}}
	s.configure(apiCreate, `"num_replicas":3,`)
	s.event("fault", "partition[n1]#1")
	s.fill("a")
	s.finds(1, "")
	s.send("b", refused(errWrongLastSeq, ""), headerExpectedSeq, "1")
	s.event("mark", AuditMark)
	s.finds(2, "b")
	if r := Check(&s.History, Options{}); len(r.Violations) > 0 {
		t.Errorf("violations: %+v", r.Violations)
	}
}

func TestAViolationNamesTheOptionsAndThePastOfItsTime(t *testing.T) {
	t.Parallel()
	s := story{&script{}}
	s.configure(apiCreate, `"max_bytes":999,`)
	s.configure(apiUpdate, `"max_msgs":5,`) // of an empty stream
	s.fill("a")
	s.event("node", "started")
	s.configure(apiUpdate, `"max_msgs":9,`)
	s.api(apiPurge+".S", `{"keep":1}`, `{}`)
	s.event("node", "started")
	s.send("b", acked(1))
	s.configure(apiUpdate, `"sealed":true,`)
	const want = "Stream S [R1, file, max_msgs; after edit of max_msgs, purge with keep, restart] acknowledged two"
	if r := Check(&s.History, Options{}); len(r.Violations) == 0 || !strings.HasPrefix(r.Violations[0].Text, want) {
		t.Errorf("violations: %+v", r.Violations)
	}
}

func TestAMessageIsForgottenOnlyWithARestartAndRoomForIt(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ restart, room bool }{{true, true}, {true, false}, {false, true}} {
		s := story{&script{}}
		s.configure(apiCreate, `"max_msgs":1,`)
		s.fill("a", "b")
		if x.room {
			s.api(apiMsgDelete+".S", `{"seq":2}`, `{}`)
		}
		if s.wait(time.Minute); x.restart {
			s.event("node", "started")
		}
		s.event("mark", AuditMark)
		s.finds(1, "a")
		r := Check(&s.History, Options{})
		if len(r.Violations) != 1 || slices.Contains(r.Violations[0].Facts, "room-again") != (x.restart && x.room) {
			t.Errorf("%+v: violations %+v", x, r.Violations)
		}
	}
}

func TestStatesTellSituationsApartAndNotTheirParticulars(t *testing.T) {
	t.Parallel()
	states := func(payloads ...string) string {
		s := story{&script{}}
		s.configure(apiCreate, `"max_msgs":2,`)
		s.fill(payloads...)
		return fmt.Sprint(Check(&s.History, Options{}).States)
	}
	if one, two, full := states("a"), states("b", "c"), states("a", "b", "c"); one != two || two == full {
		t.Errorf("only the limit may make a difference: %q, %q, %q", one, two, full)
	}
}

func TestAJumpOfSequencesMakesFewEntries(t *testing.T) {
	t.Parallel()
	const far = 1 << 32
	s := &stream{mayHaveUnknownPast: true, observations: []observation{{seq: far}},
		configs: timeline[streamConfig]{{value: &streamConfig{}}},
		model:   &model{h: &history.History{}, report: Report{Examined: map[*Rule]int{}}}}
	if s.makeEntries(); s.entry(far) == nil || len(s.entries) > maxGenerated+1 {
		t.Errorf("%d entries; the last is %v", len(s.entries), s.entry(far))
	}
}

// The engine names a fault "LABEL KIND[NODES]", and users choose the label.
func TestLabelExcusesNoLoss(t *testing.T) {
	for _, name := range []string{"fault-1-pause pause[n1]", "before-wipe pause[n1]", "no-damage pause[n1]"} {
		s := story{&script{}}
		s.configure(apiCreate, "")
		s.fill("a", "b")
		s.event("fault", name)
		s.wait(time.Minute)
		s.event("mark", AuditMark)
		s.finds(1, "")
		if len(Check(&s.History, Options{}).Violations) == 0 {
			t.Errorf("%s: the lost message is not noticed", name)
		}
	}
}

// Package check accepts the same story.
func TestMaxAgeEndsALongerTTL(t *testing.T) {
	s := story{&script{}}
	s.configure(apiCreate, `"max_age":5000000000,"allow_msg_ttl":true,`)
	s.send("a", acked(1), headerTTL, "1h")
	s.wait(90 * time.Second)
	s.finds(1, "a")
	for _, v := range Check(&s.History, Options{}).Violations {
		if v.Rule == notRemoved {
			return
		}
	}
	t.Error("the expired message is not noticed")
}
