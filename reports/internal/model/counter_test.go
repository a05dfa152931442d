package model

import "testing"

func (s *script) add(stream, by string, seq, value int) {
	s.request(stream+".a", withHeaders("", "Nats-Incr: "+by),
		answerf(`{"stream":%q,"seq":%d,"val":"%d"}`, stream, seq, value))
}

func counterExamples() []example {
	const counter = `"subjects":["K.>"],"allow_msg_counter":true`
	return []example{
		{"an unknown outcome counts at most once", counterValue, func(s *script, broken bool) {
			s.createWith("K", counter)
			s.add("K", "+1", 1, 1)
			s.request("K.a", withHeaders("", "Nats-Incr: +10"))
			s.add("K", "+100", 3, ifElse(broken, 121, 111))
		}},
		{"a late increment counts only if the source has it", counterSum, func(s *script, broken bool) {
			s.createWith("K", counter)
			s.createWith("T", `"sources":[{"name":"K"}],"allow_msg_counter":true`)
			s.request("K.a", withHeaders("", "Nats-Incr: +10"))
			s.beginAudit()
			s.add("K", "+0", 1, 0)
			if !broken {
				s.found("K", 2, "K.a", `{"val":"10"}`)
			}
			s.inventory("T", 1, 2)
			s.found("T", 2, "K.a", `{"val":"10"}`)
		}},
		{"nothing was copied", counterSum, func(s *script, broken bool) {
			s.createWith("K", counter)
			s.createWith("T", `"sources":[{"name":"K"}],"allow_msg_counter":true`)
			value := ifElse(broken, 7, 0)
			s.add("K", ifElse(broken, "+7", "+0"), 1, value)
			s.beginAudit()
			s.add("K", "+0", 2, value)
			s.inventory("T", 1, 0)
		}},
		{"one of two sources was not copied", counterSum, func(s *script, broken bool) {
			s.createWith("K", counter)
			s.createWith("L", `"subjects":["L.>"],"allow_msg_counter":true`)
			s.createWith("T", `"sources":[{"name":"K"},{"name":"L"}],"allow_msg_counter":true`)
			s.add("K", "+7", 1, 7)
			s.add("L", "+5", 1, 5)
			s.beginAudit()
			s.add("K", "+0", 2, 7)
			s.add("L", "+0", 2, 5)
			s.inventory("T", 1, ifElse(broken, 1, 2))
			s.found("T", 1, "K.a", `{"val":"7"}`)
			if !broken {
				s.found("T", 2, "L.a", `{"val":"5"}`)
			}
		}},
		{"one source", counterSum, func(s *script, broken bool) {
			s.createWith("K", counter)
			s.createWith("T", `"sources":[{"name":"K"}],"allow_msg_counter":true`)
			s.add("K", "+7", 1, 7)
			s.beginAudit()
			s.add("K", "+0", 2, 7)
			s.inventory("T", 1, 2)
			s.found("T", 2, "K.a", ifElse(broken, `{"val":"14"}`, `{"val":"7"}`))
		}},
	}
}

func TestASourcedCounterMayBeAbsentForAReason(t *testing.T) {
	t.Parallel()
	const source = `"sources":[{"name":"K"}]`
	for name, c := range map[string]struct {
		origin, fields string
		last           int // all sequences up to this one are gone
	}{
		"filtered out":     {"", `"sources":[{"name":"K","filter_subject":"K.b"}]`, 0},
		"before the start": {"", `"sources":[{"name":"K","opt_start_seq":3}]`, 0},
		"expired":          {"", source + `,"max_age":1000000`, 2},
		"consumer limits":  {`,"consumer_limits":{"max_ack_pending":1}`, source, 0},
	} {
		var s script
		s.createWith("K", `"subjects":["K.>"],"allow_msg_counter":true`+c.origin)
		s.createWith("T", c.fields+`,"allow_msg_counter":true`)
		s.add("K", "+7", 1, 7)
		s.beginAudit()
		s.add("K", "+0", 2, 7)
		s.inventory("T", c.last+1, c.last)
		if got := Check(&s.History, Options{}).Violations; len(got) > 0 {
			t.Errorf("%s has the violations %+v", name, got)
		}
	}
}
