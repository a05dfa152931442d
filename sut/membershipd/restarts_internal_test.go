package membershipd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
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
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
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
	crash("a kill", c.image(store.Streams), c.image(store.RaftGroups))
	play(func(s *drawnStream) { s.editUnderLoad(); s.draw(10, true) })
	synced := c.image(store.Streams)
	play(func(s *drawnStream) { s.draw(30, false) })
	crash("a power failure", synced, c.image(store.RaftGroups))
	play(func(s *drawnStream) { s.publishOnce(false) })
	crash("another kill", c.image(store.Streams), c.image(store.RaftGroups))
	play(func(s *drawnStream) { s.publishOnce(true) })
}

// drawnStream makes calls whose errors do not matter: whatever they have done must stay.
type drawnStream struct {
	t     *testing.T
	js    PatientJetStream
	rng   *rand.Rand
	cfg   jetstream.StreamConfig
	last  uint64
	calls []string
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

func (s *drawnStream) subject() string { return fmt.Sprintf("%s.%d", s.cfg.Name, s.rng.IntN(4)) }

func (s *drawnStream) create() {
	if _, err := s.js.CreateStream(s.t.Context(), s.cfg); err != nil {
		s.t.Error(err)
	}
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

// drawnWait limits a drawn call, which may get no answer.
const drawnWait = 10 * time.Second

func (s *drawnStream) call(api, body string) {
	s.calls = append(s.calls, api+body)
	_, _ = s.js.Conn().Request("$JS.API.STREAM."+api+"."+s.cfg.Name, []byte(body), drawnWait)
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

func (s *drawnStream) publish(h nats.Header) (ack jetstream.PubAck) {
	m := &nats.Msg{Subject: s.subject(), Header: h, Data: make([]byte, []int{1, 9000}[s.rng.IntN(2)])}
	if answer, err := s.js.Conn().RequestMsg(m, drawnWait); err == nil {
		_ = json.Unmarshal(answer.Data, &ack)
	}
	s.last, s.calls = max(s.last, ack.Sequence), append(s.calls, fmt.Sprint(ack.Sequence, ":", m.Subject, h))
	return ack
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

func (c *inProcess) machine(node int, stream string) (seam.Machine, bool) {
	return seam.MachineOf(c.nodes[node].running.Load().server.NATS, streams.AccountBus, stream)
}

// atRest reports whether each stream has a leader, and all its replicas have applied the same whole log.
func (c *inProcess) atRest(all []*drawnStream) bool {
	for _, s := range all {
		var indexes []uint64
		led := false
		for node := range c.nodes {
			m, ok := c.machine(node, s.cfg.Name)
			if !ok || m.Node() == nil {
				return false
			}
			last, _, applied := m.Node().Progress()
			indexes, led = append(indexes, last, applied), led || m.Node().Leader()
		}
		if !led || len(slices.Compact(indexes)) > 1 {
			return false
		}
	}
	return true
}

func (c *inProcess) messagesOf(all []*drawnStream, node int) (lists []string) {
	for _, s := range all {
		m, _ := c.machine(node, s.cfg.Name)
		state := m.Store().State()
		list := []string{fmt.Sprintf("%d up to %d:", state.Msgs, state.LastSeq)}
		for seq := range state.LastSeq {
			if msg, err := seam.Read(m.Store().LoadMsg(seq+1, nil)); err == nil {
				list = append(list, fmt.Sprint(msg.Seq, ":", msg.Subject))
			}
		}
		lists = append(lists, strings.Join(list, " "))
	}
	return lists
}

// image copies the streams of users, or their Raft logs. It returns the copy of each directory.
func (c *inProcess) image(list func(root string) ([]store.Stream, error)) map[string]string {
	copies := map[string]string{}
	for _, conf := range c.confs {
		all, err := list(conf.DataDir)
		if err != nil {
			c.t.Fatal(err)
		}
		for _, s := range all {
			if s.Account != streams.AccountBus && s.Config.Metadata["account"] != streams.AccountBus {
				continue
			}
			untilTrue(c.t, "no file goes away while it is copied", func() bool {
				copies[s.Dir] = filepath.Join(c.t.TempDir(), "copy")
				return os.CopyFS(copies[s.Dir], os.DirFS(s.Dir)) == nil
			})
		}
	}
	return copies
}

func (c *inProcess) restartFrom(images []map[string]string) {
	var err error
	for i, conf := range c.confs {
		c.stop(i)
		err = errors.Join(err, os.RemoveAll(filepath.Join(conf.DataDir, "clean-stop.json")))
	}
	for _, image := range images {
		for dir, saved := range image {
			err = errors.Join(err, os.RemoveAll(dir), os.Rename(saved, dir))
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.startAll()
}
