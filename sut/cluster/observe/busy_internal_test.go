package observe

import "testing"

func TestBusyReplicasMustKeepUp(t *testing.T) {
	for name, c := range map[string]struct {
		step, behind uint64
		replicas     int
		leader       string
		want         bool
	}{
		"messages in flight":      {1000, 20, 2, "n1", true},
		"more than a poll behind": {1000, 1500, 2, "n1", false},
		"little traffic":          {6, 1, 2, "n1", false},
		"a missing replica":       {1000, 20, 3, "n1", false},
		"no leader":               {1000, 20, 2, "", false},
	} {
		view := func(last uint64) View {
			return View{Streams: []Stream{{Target: "S", Last: last, Replicas: c.replicas, Leader: c.leader}}}
		}
		busy, agreed := busyStreamTracker{}, map[string]bool{}
		for poll := range uint64(6) {
			last := 5000 + poll*c.step
			busy.recordPoll([]View{view(last), view(last - c.behind), {}}, agreed)
			if agreed["S"] != (c.want && poll >= busyPolls) {
				t.Errorf("%s: agreed is %t at poll %d", name, agreed["S"], poll)
			}
		}
	}
}

func TestAFewMessagesAlwaysInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		third  func(leader uint64) (last, msgs uint64)
		agrees bool
	}{
		"four behind":            {func(n uint64) (uint64, uint64) { return n - 4, n - 4 }, true},
		"three polls behind":     {func(n uint64) (uint64, uint64) { return n - 20, n - 20 }, true},
		"far behind":             {func(n uint64) (uint64, uint64) { return n - 500, n - 500 }, false},
		"stuck":                  {func(uint64) (uint64, uint64) { return 1000, 1000 }, false},
		"lacks one in the midst": {func(n uint64) (uint64, uint64) { return n - 4, n - 5 }, false},
	} {
		view := func(last, msgs uint64) View {
			return View{Streams: []Stream{{Target: "S", Replicas: 3, Leader: "n1", Last: last, Msgs: msgs}}}
		}
		busy, agreed := busyStreamTracker{}, map[string]bool{}
		for n := uint64(1000); n < 4000; n += 6 {
			busy.recordPoll([]View{view(n, n), view(n-4, n-4), view(c.third(n))}, agreed)
		}
		if agreed["S"] != c.agrees {
			t.Errorf("%s: the replicas agree: %t", name, agreed["S"])
		}
	}
}

// The timers of two replicas can stay out of step for good, so that no poll finds the same first message.
func TestReplicasThatExpireInTurn(t *testing.T) {
	for name, c := range map[string]struct {
		other func(s *Stream)
		want  bool
	}{
		"a tick ahead":        {func(s *Stream) { s.First, s.Msgs = s.First+9, s.Msgs-9 }, true},
		"a hole as well":      {func(s *Stream) { s.First, s.Msgs = s.First+9, s.Msgs-10 }, false},
		"far ahead":           {func(s *Stream) { s.First, s.Msgs = s.First+300, s.Msgs-300 }, false},
		"never expires":       {func(s *Stream) { s.First, s.Msgs = 1, s.Last }, false},
		"takes nothing new":   {func(s *Stream) { s.First, s.Last, s.Msgs = s.First+9, 1000, 992-s.First }, false},
		"has lost the oldest": {func(s *Stream) { s.First, s.Msgs = 900, s.Last-899 }, false},
	} {
		busy, agreed := busyStreamTracker{}, map[string]bool{}
		for poll := range uint64(100) {
			s := Stream{Target: "A/S", First: 1 + 3*poll, Last: 1000 + 3*poll, Msgs: 1000, Replicas: 2, Leader: "n1"}
			other := s
			c.other(&other)
			busy.recordPoll([]View{{Node: "n1", Streams: []Stream{s}}, {Node: "n2", Streams: []Stream{other}}}, agreed)
		}
		if agreed["A/S"] != c.want {
			t.Errorf("%s: agreed is %v, want %v", name, agreed["A/S"], c.want)
		}
	}
}
