package space

import (
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	t.Parallel()
	const room = 10 << 20
	b, now := New("n1", func() Left { return Left{} }), time.Now()
	take := func(when string, p Purpose, bytes int64, fits bool) {
		t.Helper()
		if err := b.Take(p, bytes); (err == nil) != fits {
			t.Errorf("%s: %v", when, err)
		}
	}
	b.note(report{Node: "n2", Left: Left{Volume: Volume{Size: 1 << 30, Free: minReserve + room}}}, now)
	b.note(report{Node: "n3", InFlight: room / 2}, now)
	take("half of the room", Add, room/2, true)
	take("n3 has taken the other half", Add, 1, false)
	if len(b.kicks) == 0 || b.look(now).InFlight != room/2 {
		t.Error("the other nodes do not hear of a large write")
	}
	take("the disk does not show it yet", Add, 1, false)
	take("more than half of the reserve", Maintain, minReserve/2+1, false)
	b.look(now.Add(inFlight + 1))
	take("the write has not stayed on the disk", Add, room/2, true)
	take("half of the reserve", Maintain, minReserve/2, true)
	b.look(now.Add(forgetAfter + 1))
	take("n2 is down, and no other size is known", Add, 1<<40, true)
}
