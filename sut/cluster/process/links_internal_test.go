package process

import (
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

func TestOneWayCutStallsBothDirections(t *testing.T) {
	l, err := newLinks(cluster.Topology{}, nil, true)
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	id, cutAt := cutID{"n1", "drop"}, time.Now()
	l.set(id, &cut{peers: []string{"n2"}, since: cutAt})
	for _, c := range []struct {
		d     direction
		after time.Duration
		held  bool
	}{
		{direction{"n1", "n2"}, 0, true},
		{direction{"n2", "n1"}, 0, false},
		{direction{"n2", "n1"}, retransmitTimeout, true},
		{direction{"n1", "n3"}, time.Hour, false},
		{direction{"n3", "n1"}, time.Hour, false},
		{direction{"n2", "n3"}, time.Hour, false},
	} {
		if held, _ := l.hold(c.d, cutAt.Add(c.after)); held != c.held {
			t.Errorf("%v, %v after the cut: held is %t, want %t", c.d, c.after, held, c.held)
		}
	}
	l.set(id, nil)
	if held, _ := l.hold(direction{"n2", "n1"}, cutAt.Add(time.Hour)); held {
		t.Error("the healed link still holds data back")
	}
}
