//go:build long

package membershipd

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// TestReplayExpiresInTime loses the stores' last writes, and replays them when the messages have expired.
//
//workaround:test replay-expiry
func TestReplayExpiresInTime(t *testing.T) {
	t.Parallel()
	cases := []struct {
		name         string
		msgs         int64
		age          time.Duration
		synced, lost string // calls; a TTL is a publish
	}{
		{name: "evicted", msgs: 3, lost: "1h 2s 2s 1h wait 1h"},
		{name: "live", msgs: 2, lost: "1h 1s wait 1h"},
		{name: "aged", msgs: 2, age: time.Second, lost: "never 60s wait never"},
		{name: "kept", lost: "1h 1s wait keep 1h 1h"},
		{name: "synced", msgs: 2, synced: "1h 2s", lost: "wait 1h"},
	}
	c := newInProcess(t, nil)
	c.startAll()
	nc, err := c.login(c.admin, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	var all []*drawnStream
	play := func(s *drawnStream, calls string) {
		for call := range strings.FieldsSeq(calls) {
			switch call {
			case "keep":
				s.call("PURGE", `{"keep":1}`)
			case "wait":
				c.awaitExpiry(s)
			default:
				s.publish(nats.Header{server.JSMessageTTL: {call}})
			}
			untilTrue(t, "all replicas are at rest", func() bool { return c.atRest(all) })
		}
	}
	for _, x := range cases {
		s := &drawnStream{t: t, js: NewPatientJetStream(t, nc), rng: rand.New(rand.NewPCG(1, 1)),
			cfg: jetstream.StreamConfig{Name: x.name, Subjects: []string{x.name + ".>"}, Replicas: 3, AllowMsgTTL: true,
				MaxMsgs: x.msgs, MaxAge: x.age}}
		s.create()
		all = append(all, s)
		play(s, x.synced)
	}
	synced := c.image(store.Streams)
	for i, x := range cases {
		play(all[i], x.lost)
		all[i].call("PURGE", `{"filter":"none"}`) // the last entry of a log waits for an election
	}
	untilTrue(t, "all replicas are at rest", func() bool { return c.atRest(all) })
	before := c.messagesOf(all, 0)
	c.restartFrom([]map[string]string{synced, c.image(store.RaftGroups)})
	untilTrue(t, "all replicas have replayed their logs", func() bool { return c.atRest(all) })
	for i, x := range cases {
		// On a node that stalls in its replay the server's timer comes first, so one replica is enough.
		after := []string{c.messagesOf(all, 0)[i], c.messagesOf(all, 1)[i], c.messagesOf(all, 2)[i]}
		if !slices.Contains(after, before[i]) {
			t.Errorf("%s has %q, and had %q", x.name, after, before[i])
		}
	}
}

// awaitExpiry waits for the messages with a TTL of seconds.
func (c *inProcess) awaitExpiry(s *drawnStream) {
	for node := range c.nodes {
		m, _ := c.machine(node, s.cfg.Name)
		for seq := range s.last {
			untilTrue(c.t, "a message expires", func() bool {
				msg, err := seam.Read(m.Store().LoadMsg(seq+1, nil))
				return err != nil || msg.TTL() < 0 || msg.TTL() > time.Minute
			})
		}
	}
}
