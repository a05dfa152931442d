package repair_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestTornWriteIsNoLoss damages the end of a stream with one replica. Only the last write can be unacknowledged.
func TestTornWriteIsNoLoss(t *testing.T) {
	t.Parallel()
	const sector = 512
	text, zeros := bytes.Repeat([]byte("x"), 2000), make([]byte, 2000)
	next := func(off int) int { return off - off%sector + sector }
	cases := map[string]struct {
		payload []byte
		damage  func(block []byte, last int)
		indexed bool // as after a clean stop
		lost    bool
	}{
		"no sector":     {payload: text, damage: func(b []byte, last int) { clear(b[last:]) }},
		"first sector":  {payload: text, damage: func(b []byte, last int) { clear(b[last:next(last)]) }},
		"middle sector": {payload: text, damage: func(b []byte, last int) { clear(b[next(last):][:sector]) }},
		"last sectors":  {payload: zeros, damage: func(b []byte, last int) { clear(b[next(last):]) }},

		"flipped bit":     {payload: text, lost: true, damage: func(b []byte, last int) { b[last+900] ^= 1 }},
		"flipped zero":    {payload: zeros, lost: true, damage: func(b []byte, last int) { b[last+100] ^= 1 }},
		"two messages":    {payload: text, lost: true, damage: func(b []byte, last int) { clear(b[next(last-900):]) }},
		"earlier message": {payload: text, lost: true, damage: func(b []byte, _ int) { clear(b[sector : 2*sector]) }},
		"whole block":     {payload: text, lost: true, damage: func(b []byte, _ int) { clear(b) }},
		"indexed start": {payload: text, lost: true, indexed: true,
			damage: func(b []byte, last int) { clear(b[last:next(last)]) }},
		"indexed end": {payload: text, lost: true, indexed: true, damage: func(b []byte, last int) { clear(b[last:]) }},
	}
	for name, x := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := singleReplica(t, x.payload, 3)
			n.edit(0, 3, func(b []byte, off int) []byte { x.damage(b, off); return b })
			if !x.indexed {
				must(t, os.Remove(filepath.Join(n.copyOf(0).Dir, "msgs", "index.db")))
			}
			g, _ := n.alone(0)
			if lost := g.Status().Lost; len(lost) > 0 != x.lost {
				t.Fatalf("the status lists the losses %q", lost)
			}
			c, err := n.copyOf(0).Read(t.Context())
			must(t, err)
			if !x.lost && (c.Msgs != 2 || c.Last != 2 || len(c.Damaged) > 0 || len(g.Status().Repaired) != 1) {
				t.Errorf("%d messages up to %d are left, with %v and the status %+v", c.Msgs, c.Last, c.Damaged, g.Status())
			}
		})
	}
}

// singleReplica is the first node with a stream of its own.
func singleReplica(t *testing.T, payload []byte, count int) *nodes {
	t.Helper()
	n := &nodes{t: t, dirs: [3]string{t.TempDir()}}
	s := startServer(t, n.dirs[0])
	js := servertest.JetStream(t, dial(t, s))
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream})
	must(t, err)
	for range count {
		_, err := js.Publish(t.Context(), stream, payload)
		must(t, err)
	}
	s.Shutdown()
	s.WaitForShutdown()
	return n
}
