package model

import "github.com/unibus/unibus/reports/history"

// core adds an operation of core NATS that the server confirmed, and returns its id.
func (s *script) core(kind history.Kind, subject, data string, subscription uint64) uint64 {
	op := s.request(subject, history.Message{Data: data})
	op.Kind, op.Prev, op.Outcome = kind, subscription, history.OK
	return uint64(op.ID)
}

func (s *script) joinQueue(subject string) uint64 {
	id := s.core(history.Subscribe, subject, "", 0)
	s.Ops[id-1].Value = "q"
	return id
}

func coreExamples() []example {
	return []example{
		{"a subject that is not exported", coreMisrouted, func(s *script, broken bool) {
			sub := s.core(history.Subscribe, "peer.core.>", "", 0)
			s.Ops[sub-1].Wire.Account = peerAccount
			subject := ifElse(broken, "core.b.x", "core.a.x")
			s.core(history.Sent, subject, "m", 0)
			s.core(history.Received, peerPrefix+subject, "m", sub)
		}},
		{"two members of a group", coreTwice, func(s *script, broken bool) {
			first, second := s.joinQueue("core.>"), s.joinQueue("core.>")
			plain := s.core(history.Subscribe, "core.>", "", 0)
			s.core(history.Sent, "core.a", "m", 0)
			s.core(history.Received, "core.a", "m", first)
			s.core(history.Received, "core.a", "m", ifElse(broken, second, plain))
		}},
		{"one publisher", coreReordered, func(s *script, broken bool) {
			sub := s.core(history.Subscribe, "core.>", "", 0)
			s.core(history.Sent, "core.a", "1", 0)
			s.core(history.Sent, "core.a", "2", 0)
			s.core(history.Received, "core.a", ifElse(broken, "2", "1"), sub)
			s.core(history.Received, "core.a", ifElse(broken, "1", "2"), sub)
		}},
		{"an echo", coreReply, func(s *script, broken bool) {
			s.request("core.a", history.Message{Data: "1"}, history.Message{Data: ifElse(broken, "2", "1")})
		}},
		{"only the last probe counts", coreLost, func(s *script, broken bool) {
			sub := s.core(history.Subscribe, "core.>", "", 0)
			s.beginAudit()
			s.core(history.Sent, "core.a", "1", 0)
			s.core(history.Sent, "core.a", "2", 0)
			s.core(history.Received, "core.a", ifElse(broken, "1", "2"), sub)
		}},
		{"after the last subscription", coreStale, func(s *script, broken bool) {
			s.core(history.Unsubscribe, "core.>", "", s.core(history.Subscribe, "core.>", "", 0))
			s.beginAudit()
			s.request("core.a", history.Message{Data: "1"}).Err = ifElse(broken, "timeout", "no-responders")
		}},
	}
}
