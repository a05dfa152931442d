package model

import (
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

func (s *script) beginAudit() {
	s.now += int64(time.Second)
	s.Events = append(s.Events, history.Event{At: s.now, Kind: "mark", Name: AuditMark})
}

// withHeaders returns a message, given headers such as "Nats-Incr: +1".
func withHeaders(data string, headers ...string) history.Message {
	m := history.Message{Data: data, Header: map[string][]string{}}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		m.Header[name] = []string{value}
	}
	return m
}

func answerf(format string, args ...any) history.Message {
	return history.Message{Data: fmt.Sprintf(format, args...)}
}

// createWith creates a stream, given the fields of its configuration in JSON.
func (s *script) createWith(name, fields string) {
	config := fmt.Sprintf(`{"name":%q,%s}`, name, fields)
	s.request("$JS.API.STREAM.CREATE."+name, history.Message{Data: config}, answerf(`{"config":%s}`, config))
}

// acked publishes to the stream whose name begins the subject.
func (s *script) acked(subject string, seq int, m history.Message) {
	s.request(subject, m, answerf(`{"stream":%q,"seq":%d}`, subject[:1], seq))
}

// found reads a message that was stored a moment ago.
func (s *script) found(stream string, seq int, subject, data string, headers ...string) {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	s.request("$JS.API.STREAM.MSG.GET."+stream, answerf(`{"seq":%d}`, seq),
		answerf(`{"message":{"subject":%q,"seq":%d,"hdrs":%q,"data":%q,"time":%q}}`, subject, seq,
			encode("NATS/1.0\r\n"+strings.Join(append(headers, "\r\n"), "\r\n")), encode(data), s.clock(0)))
}

// clock returns the time of the wall clock, so much later.
func (s *script) clock(later time.Duration) string {
	s.Start = time.Unix(1e9, 0)
	return s.Start.Add(time.Duration(s.now) + later).Format(time.RFC3339Nano)
}

func (s *script) inventory(stream string, first, last int, deleted ...int) {
	s.request("$JS.API.STREAM.INFO."+stream, answerf(`{"deleted_details":true}`),
		answerf(`{"state":{"messages":%d,"first_seq":%d,"last_seq":%d,"num_deleted":%d,"deleted":%s}}`,
			last-first+1-len(deleted), first, last, len(deleted), strings.ReplaceAll(fmt.Sprint(deleted), " ", ",")))
}

// copyOfThree creates the stream C, and its origin O with the messages a, b and c on O.a, O.b and
// O.a.
func (s *script) copyOfThree(origin, fields string) {
	s.createWith("O", `"subjects":["O.>"]`+origin)
	s.createWith("C", fields)
	for i, subject := range []string{"O.a", "O.b", "O.a"} {
		s.acked(subject, i+1, history.Message{Data: "abc"[i : i+1]})
	}
	s.beginAudit()
}

// sourced reads C, which has these sequences of O.
func (s *script) sourced(filter string, sequences ...int) {
	s.inventory("C", 1, len(sequences))
	for i, seq := range sequences {
		s.found("C", i+1, "O."+"aba"[seq-1:seq], "abc"[seq-1:seq], fmt.Sprintf("Nats-Stream-Source: O %d %s >", seq, filter))
	}
}

func copyExamples() []example {
	const source, mirror = `"sources":[{"name":"O"}]`, `"mirror":{"name":"O"}`
	const full = `,"discard":"new","max_msgs":2`
	sources := func(origin string, wrong ...int) func(*script, bool) {
		return func(s *script, broken bool) {
			s.copyOfThree(origin, source)
			s.sourced(">", ifElse(broken, wrong, []int{1, 2, 3})...)
		}
	}
	return []example{
		{"in the middle", copySkipped, sources("", 1, 3)},
		{"at the beginning", copySkipped, sources("", 2, 3)},
		{"of a work queue", copySkipped, sources(`,"retention":"workqueue"`, 1, 3)},
		{"into a full stream", copySkipped, func(s *script, broken bool) {
			s.copyOfThree("", source+full)
			s.sourced(">", 1, ifElse(broken, 3, 2))
		}},
		{"into a full, replicated mirror", copySkipped, func(s *script, broken bool) {
			s.copyOfThree("", mirror+full+`,"num_replicas":3`)
			s.inventory("C", 1, ifElse(broken, 3, 2), ifElse(broken, []int{2}, nil)...)
		}},
		{"twice", copyDuplicated, sources("", 1, 2, 2, 3)},
		{"unless an edit removed the source", copyDuplicated, func(s *script, broken bool) {
			s.copyOfThree("", source)
			s.found("C", 1, "O.a", "a", "Nats-Stream-Source: O 1 > >")
			if !broken {
				for _, fields := range []string{`"subjects":["C.>"]`, source} {
					s.request("$JS.API.STREAM.UPDATE.C", answerf(`{"name":"C",%s}`, fields), answerf("{}"))
					s.now += int64(time.Minute)
				}
			}
			s.found("C", 2, "O.a", "a", "Nats-Stream-Source: O 1 > >")
			s.createWith("D", source) // so that the rule is examined
			s.found("D", 1, "O.a", "a", "Nats-Stream-Source: O 1 > >")
			s.found("D", 2, "O.b", "b", "Nats-Stream-Source: O 2 > >")
		}},
		{"a source", copyStalled, sources("", 1, 2)},
		{"against the filter", copyDiffers, func(s *script, broken bool) {
			s.copyOfThree("", `"sources":[{"name":"O","filter_subject":"O.a"}]`)
			s.sourced("O.a", ifElse(broken, []int{1, 2, 3}, []int{1, 3})...)
		}},
		{"a life within a slow deletion", copyDiffers, func(s *script, broken bool) {
			const remove, deleted = "$JS.API.STREAM.DELETE.O", `{"success":true}`
			life := func(data string) {
				s.createWith("O", `"subjects":["O.>"]`)
				s.acked("O.a", 1, history.Message{Data: data})
			}
			s.createWith("C", source)
			life("first")
			slow := s.request(remove, history.Message{}, answerf(deleted))
			slow.Complete += int64(time.Second)
			slow.Wire.Answers[0].At = slow.Complete
			s.request(remove, history.Message{}, answerf(deleted))
			life("brief")
			s.now += int64(time.Minute)
			life("last")
			s.beginAudit()
			s.found("C", 1, "O.a", ifElse(broken, "other", "brief"), "Nats-Stream-Source: O 1 > >")
		}},
		{"another sequence in a mirror", copyDiffers, func(s *script, broken bool) {
			s.copyOfThree("", mirror)
			s.found("C", ifElse(broken, 1, 3), "O.a", "c")
		}},
		{"a hole in a mirror", copySkipped, func(s *script, broken bool) {
			s.copyOfThree("", ifElse(broken, mirror, `"mirror":{"name":"O","filter_subject":"O.a"}`))
			s.inventory("C", 1, 3, 2)
		}},
		{"a mirror", copyStalled, func(s *script, broken bool) {
			s.copyOfThree("", mirror)
			s.inventory("C", 1, ifElse(broken, 2, 3))
		}},
		{"twice", republishDiffers, func(s *script, broken bool) {
			s.createWith("S", `"subjects":["S.>"],"republish":{"src":">","dest":"re.>"}`)
			s.acked("S.a", 1, history.Message{Data: "a"})
			for range ifElse(broken, 2, 1) {
				s.request("re.S.a", withHeaders("a", "Nats-Stream: S", "Nats-Subject: S.a", "Nats-Sequence: 1",
					"Nats-Last-Sequence: 0")).Kind = history.Received
			}
		}},
	}
}
