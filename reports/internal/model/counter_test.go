package model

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
