package repair_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestTornGroupIsNoLoss damages the third message of a stream with one replica, before intact ones.
func TestTornGroupIsNoLoss(t *testing.T) {
	t.Parallel()
	const sector = 512
	zeroPage := func(b []byte, off int) { clear(b[off : off-off%sector+8*sector]) }
	zeroSector := func(b []byte, off int) { clear(b[off-off%sector+sector:][:sector]) }
	flip := func(b []byte, off int) { b[off+100] ^= 1 }
	flipLength := func(b []byte, off int) { b[off] ^= 1 }
	text := bytes.Repeat([]byte("x"), 2000)
	for name, x := range map[string]struct {
		payload                     []byte
		damage                      func(block []byte, off int)
		calm, synced, indexed, lost bool
	}{
		"page":          {payload: text, damage: zeroPage},
		"page of zeros": {payload: make([]byte, 2000), damage: zeroPage},
		"sector":        {payload: text, damage: zeroSector},
		"binary":        {payload: bytes.Repeat([]byte{1, 0, 0, 0}, 500), damage: zeroSector},

		"no group":       {payload: text, damage: zeroPage, calm: true, lost: true},
		"synced":         {payload: text, damage: zeroPage, synced: true, lost: true},
		"indexed":        {payload: text, damage: zeroPage, indexed: true, lost: true},
		"earlier group":  {payload: bytes.Repeat(text, 100), damage: zeroPage, lost: true},
		"flipped bit":    {payload: text, damage: flip, lost: true},
		"flipped zero":   {payload: make([]byte, 2000), damage: flip, synced: true, lost: true},
		"flipped length": {payload: make([]byte, 2000), damage: flipLength, synced: true, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := singleReplica(t, x.payload, 10)
			synced := mark.Position{Block: 1}
			n.edit(0, 3, func(b []byte, off int) []byte {
				x.damage(b, off)
				if x.synced {
					synced.Offset = int64(len(b))
				}
				return b
			})
			if !x.indexed {
				must(t, os.Remove(filepath.Join(n.copyOf(0).Dir, "msgs", "index.db")))
			}
			if !x.calm {
				must(t, os.WriteFile(mark.GroupCommitFile(n.copyOf(0).Dir), synced.Bytes(), 0o600))
			}
			g, _ := n.alone(0)
			c, err := n.copyOf(0).Read(t.Context())
			must(t, err)
			last := map[bool]uint64{false: 2, true: 10}[x.lost]
			if lost := g.Status().Lost; len(lost) > 0 != x.lost || c.Last != last {
				t.Errorf("the stream ends at %d, and the status lists the losses %q", c.Last, lost)
			}
		})
	}
}

// The consumer has taken messages of a group that a crash has undone. It keeps all its earlier acks.
func TestConsumerGoesBackToTheEndOfItsStream(t *testing.T) {
	t.Parallel()
	n := singleReplica(t, []byte("x"), 10)
	withConsumer := func(use func(jetstream.Consumer)) {
		s := startServer(t, n.dirs[0])
		c, err := servertest.JetStream(t, dial(t, s)).CreateConsumer(t.Context(), stream,
			jetstream.ConsumerConfig{Durable: "c", AckWait: servertest.WaitTimeout})
		must(t, err)
		use(c)
		s.Shutdown()
		s.WaitForShutdown()
	}
	withConsumer(func(c jetstream.Consumer) {
		for _, acks := range "ynyyyyynnn" {
			m, err := servertest.Next(c)
			must(t, err)
			if acks == 'y' {
				must(t, m.DoubleAck(t.Context()))
			}
		}
	})
	n.edit(0, 8, func(b []byte, off int) []byte { return b[:off] })
	must(t, os.Remove(filepath.Join(n.copyOf(0).Dir, "msgs", "index.db")))
	must(t, os.WriteFile(mark.GroupCommitFile(n.copyOf(0).Dir), nil, 0o600))
	n.alone(0)
	withConsumer(func(c jetstream.Consumer) {
		i := c.CachedInfo()
		if got := fmt.Sprint(i.AckFloor.Stream, i.NumAckPending, i.Delivered.Stream, i.Delivered.Consumer); got != "1 1 7 7" {
			t.Errorf("ack floor, pending messages, and both delivered sequences: %s", got)
		}
	})
}
