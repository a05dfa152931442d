package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

// drawnStream makes calls whose errors do not matter: whatever they have done must stay.
type drawnStream struct {
	t     *testing.T
	js    PatientJetStream
	rng   *rand.Rand
	cfg   jetstream.StreamConfig
	last  uint64
	calls []string
}

func (s *drawnStream) subject() string { return fmt.Sprintf("%s.%d", s.cfg.Name, s.rng.IntN(4)) }

func (s *drawnStream) create() {
	if _, err := s.js.CreateStream(s.t.Context(), s.cfg); err != nil {
		s.t.Error(err)
	}
}

// drawnWait limits a drawn call, which may get no answer.
const drawnWait = 10 * time.Second

func (s *drawnStream) call(api, body string) {
	s.calls = append(s.calls, api+body)
	_, _ = s.js.Conn().Request("$JS.API.STREAM."+api+"."+s.cfg.Name, []byte(body), drawnWait)
}

func (s *drawnStream) publish(h nats.Header) (ack jetstream.PubAck) {
	m := &nats.Msg{Subject: s.subject(), Header: h, Data: make([]byte, []int{1, 9000}[s.rng.IntN(2)])}
	if answer, err := s.js.Conn().RequestMsg(m, drawnWait); err == nil {
		_ = json.Unmarshal(answer.Data, &ack)
	}
	s.last, s.calls = max(s.last, ack.Sequence), append(s.calls, fmt.Sprint(ack.Sequence, ":", m.Subject, h))
	return ack
}

func (c *inProcess) machine(node int, stream string) (seam.Machine, bool) {
	return seam.FindStream(c.nodes[node].running.Load().server.NATS, streams.AccountBus, stream)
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

// imagesOfAKill returns the files that a kill would leave of streams that are at rest. The logs are copied first, so
// that no snapshot in them is newer than the stores.
func (c *inProcess) imagesOfAKill() []map[string]string {
	return []map[string]string{c.image(store.RaftGroups), c.image(store.Streams)}
}

// forgetWritesFromNow returns a function that gives the images which a later power failure may leave: the Raft logs of
// that time, and the stores as they are now. A replica that takes a Raft snapshot in between keeps its later writes,
// because it syncs its store first. The snapshot would otherwise list messages that no disk has.
func (c *inProcess) forgetWritesFromNow() (images func() []map[string]string) {
	before := c.snapshotIndexes()
	stores := c.image(store.Streams)
	return func() []map[string]string {
		logs, laterStores := c.image(store.RaftGroups), c.image(store.Streams)
		for dir, index := range c.snapshotIndexes() {
			if index != before[dir] {
				c.t.Logf("%s has a new snapshot, and loses nothing", dir)
				stores[dir] = laterStores[dir]
			}
		}
		return []map[string]string{stores, logs}
	}
}

// snapshotIndexes returns the index of each user stream's Raft snapshot, or 0, by the directory of its store.
func (c *inProcess) snapshotIndexes() map[string]uint64 {
	indexes := map[string]uint64{}
	for node, conf := range c.confs {
		all, err := store.Streams(conf.DataDir)
		if err != nil {
			c.t.Fatal(err)
		}
		for _, s := range all {
			if m, ok := c.machine(node, s.Config.Name); ok && s.Account == streams.AccountBus {
				indexes[s.Dir], _, _ = m.Node().LoadLastSnapshot()
			}
		}
	}
	return indexes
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
