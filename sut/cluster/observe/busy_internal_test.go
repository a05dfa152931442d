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
		busy, agreed := busyStreams{}, map[string]bool{}
		for poll := range uint64(6) {
			last := 5000 + poll*c.step
			busy.note([]View{view(last), view(last - c.behind), {}}, agreed)
			if agreed["S"] != (c.want && poll >= busyPolls) {
				t.Errorf("%s: agreed is %t at poll %d", name, agreed["S"], poll)
			}
		}
	}
}
