//go:build long

package membershipd

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

var restartSeed = flag.Uint64("restart-seed", 1, "the seed of TestRestartChangesNoData")

// TestRestartChangesNoData draws calls, and starts all nodes from the files that a crash would leave.
//
//workaround:test replay-applied
func TestRestartChangesNoData(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	var all []*drawnStream
	for i := range uint64(12) {
		all = append(all, newDrawnStream(fmt.Sprintf("S%d", i), rand.New(rand.NewPCG(*restartSeed, i))))
	}
	play := func(calls func(*drawnStream)) {
		nc, err := c.login(c.admin, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		var clients sync.WaitGroup
		for _, s := range all {
			s.t, s.js = t, NewPatientJetStream(t, nc)
			clients.Go(func() { calls(s) })
		}
		clients.Wait()
		untilTrue(t, "all replicas are at rest", func() bool { return c.atRest(all) })
	}
	crash := func(how string, images ...map[string]string) {
		before := c.messagesOf(all, 0)
		c.restartFrom(images)
		untilTrue(t, "all replicas have replayed their logs", func() bool { return c.atRest(all) })
		for node := range c.nodes {
			for i, after := range c.messagesOf(all, node) {
				if after != before[i] {
					t.Errorf("%s on n%d after %s:\n%s\nbefore:\n%s\nlast calls: %s", all[i].cfg.Name, node+1, how, after,
						before[i], strings.Join(all[i].calls[len(all[i].calls)-45:], "; "))
				}
			}
		}
	}

	play(func(s *drawnStream) { s.create(); s.draw(50, true) })
	crash("a kill", c.imagesOfAKill()...)
	play(func(s *drawnStream) { s.editUnderLoad(); s.draw(10, true) })
	afterPowerFailure := c.forgetWritesFromNow()
	play(func(s *drawnStream) { s.draw(30, false) })
	crash("a power failure", afterPowerFailure()...)
	play(func(s *drawnStream) { s.publishOnce(false) })
	crash("another kill", c.imagesOfAKill()...)
	play(func(s *drawnStream) { s.publishOnce(true) })
}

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
	afterPowerFailure := c.forgetWritesFromNow()
	for i, x := range cases {
		play(all[i], x.lost)
		all[i].call("PURGE", `{"filter":"none"}`) // the last entry of a log waits for an election
	}
	untilTrue(t, "all replicas are at rest", func() bool { return c.atRest(all) })
	before := c.messagesOf(all, 0)
	c.restartFrom(afterPowerFailure())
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

func newDrawnStream(name string, rng *rand.Rand) *drawnStream {
	s := &drawnStream{rng: rng, cfg: jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: 3,
		AllowRollup: true, AllowAtomicPublish: true, Duplicates: time.Hour}}
	if rng.IntN(4) == 0 {
		s.cfg.Compression = jetstream.S2Compression
	}
	s.drawRules()
	return s
}

func (s *drawnStream) drawRules() {
	s.cfg.MaxMsgs = []int64{-1, 4, 9}[s.rng.IntN(3)]
	s.cfg.MaxMsgsPerSubject = []int64{-1, -1, 1, 2}[s.rng.IntN(4)]
	s.cfg.MaxBytes = []int64{-1, 60_000}[s.rng.IntN(2)] // with small blocks
	s.cfg.SubjectTransform = &jetstream.SubjectTransformConfig{Source: s.subject(), Destination: s.subject()}
}

func (s *drawnStream) draw(n int, edits bool) {
	for range n {
		near := max(s.last+2, 8) - s.rng.Uint64N(8) // may be ahead
		filter := []string{"", s.subject(), s.subject()}[s.rng.IntN(3)]
		switch x := s.rng.IntN(24); {
		case x == 0 && edits:
			s.edit()
		case x <= 2:
			s.call("MSG.DELETE", fmt.Sprintf(`{"seq":%d,"no_erase":%t}`, near, x == 1))
		case x == 3:
			s.call("PURGE", fmt.Sprintf(`{"filter":%q,"keep":%d}`, filter, s.rng.IntN(4)))
		case x == 4:
			s.call("PURGE", fmt.Sprintf(`{"filter":%q,"seq":%d}`, s.subject(), near))
		case x == 5:
			s.publish(nats.Header{server.JSMsgRollup: {server.JSMsgRollupSubject}})
		case x == 6:
			id := []string{strconv.Itoa(len(s.calls))}
			s.publish(nats.Header{server.JSBatchId: id, server.JSBatchSeq: {"1"}})
			s.publish(nats.Header{server.JSBatchId: id, server.JSBatchSeq: {"2"}, server.JSBatchCommit: {"1"}})
		default:
			s.publish(nil)
		}
	}
}

func (s *drawnStream) edit() {
	s.drawRules()
	body, _ := json.Marshal(s.cfg)
	s.call("UPDATE", string(body))
}

func (s *drawnStream) editUnderLoad() {
	ctx, stop := context.WithCancel(s.t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			_, _ = s.js.Conn().Request(fmt.Sprintf("%s.%d", s.cfg.Name, i%4), nil, drawnWait)
		}
	})
	s.edit()
}

// publishOnce shows that the window for duplicates outlasts the message.
func (s *drawnStream) publishOnce(again bool) {
	var ack jetstream.PubAck
	untilTrue(s.t, "a publish is acknowledged", func() bool {
		ack = s.publish(nats.Header{server.JSMsgId: {"once"}})
		return ack.Sequence > 0
	})
	if again && !ack.Duplicate {
		s.t.Errorf("%s has stored a message twice", s.cfg.Name)
	}
	s.call("MSG.DELETE", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, ack.Sequence))
}
