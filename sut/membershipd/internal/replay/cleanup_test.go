package replay_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const smallBlock = 32_000 // with max_bytes 127000

// An aging is a way to fill a store with removed messages and their tombstones.
type aging struct {
	settings string
	key      string // of the encryption
	fill     func(*aged)
}

var agings = map[string]aging{
	"bucket":     {settings: `"max_msgs_per_subject":1`, fill: (*aged).overwrite},
	"async":      {settings: `"max_msgs_per_subject":1,"persist_mode":"async"`, fill: (*aged).overwrite},
	"compressed": {settings: `"max_msgs_per_subject":1,"compression":"s2"`, fill: (*aged).overwrite},
	"history":    {settings: `"max_msgs_per_subject":3`, key: "only for a test", fill: (*aged).overwrite},
	"log":        {settings: `"retention":"limits"`, fill: func(a *aged) { a.work(); a.put("S") }},
	"queue":      {settings: `"retention":"workqueue"`, fill: (*aged).work},
}

// aged is a stream with small blocks that a keeper follows.
type aged struct {
	server.StreamStore

	t       *testing.T
	replica seam.Machine
	keeper  *replay.Tracker
}

func (x aging) open(t *testing.T, dir string) (*server.Server, *aged) {
	o := servertest.Standalone(dir)
	o.JetStreamKey, o.JetStreamMaxStore = x.key, 1<<20
	srv := servertest.Start(t, o)
	_, err := servertest.Connect(t, srv).Request("$JS.API.STREAM.CREATE.S",
		[]byte(`{"name":"S","max_bytes":127000,`+x.settings+`}`), servertest.WaitTimeout)
	must(t, err)
	return srv, followed(t, srv)
}

func followed(t *testing.T, srv *server.Server) *aged {
	m, _ := seam.FindStream(srv, "$G", "S")
	a := &aged{m.Store(), t, m, newKeeper(srv)}
	must(t, a.keeper.PrepareReplay(t.Context(), "$G", "S"))
	return a
}

func (a *aged) put(subject string) {
	_, _, err := a.StoreMsg(subject, nil, nil, 0)
	must(a.t, err)
}

// overwrite draws keys. A few rest, and the others are deleted in the end, so no limit hides their old values.
func (a *aged) overwrite() {
	const keys = 20
	rng := rand.New(rand.NewPCG(1, 0))
	for i := range 2500 {
		if a.put(fmt.Sprint(rng.IntN(keys))); i%200 == 0 {
			a.put(fmt.Sprint("rests", i))
		}
	}
	for key := range keys {
		_, err := a.PurgeEx(fmt.Sprint(key), 0, 0)
		must(a.t, err)
	}
}

// work leaves a few jobs. It does the last one first, and the tombstones fill blocks of their own.
func (a *aged) work() {
	const jobs = 2500
	for range jobs {
		a.put("S")
	}
	for seq := uint64(jobs); seq > 0; seq-- {
		if seq%200 != 1 {
			_, err := a.RemoveMsg(seq)
			must(a.t, err)
		}
	}
}

// clean takes the two ticks that a resting store needs.
func (a *aged) clean() error {
	return errors.Join(a.keeper.Clean(a.t.Context(), a.replica), a.keeper.Clean(a.t.Context(), a.replica))
}

func (a *aged) blocks() []string {
	paths, _ := filepath.Glob(filepath.Join(seam.AppenderOf(a.StreamStore).Dir(), "msgs", "*.blk"))
	return paths
}

// awaitCompression waits for the server, which compresses full blocks in the background.
func (a *aged) awaitCompression() {
	servertest.WaitUntil(a.t, "only the last block is not compressed", func() bool {
		plain := slices.DeleteFunc(a.blocks(), func(path string) bool {
			content, _ := os.ReadFile(path)
			return bytes.HasPrefix(content, []byte("cmp"))
		})
		return len(plain) == 1 || a.replica.Config().Compression == server.NoCompression
	})
}

func (a *aged) files() (all []os.FileInfo) {
	for _, path := range a.blocks() {
		info, err := os.Stat(path)
		must(a.t, err)
		all = append(all, info)
	}
	return all
}

func (a *aged) withinBound() bool {
	var size uint64
	for _, info := range a.files() {
		size += uint64(info.Size())
	}
	return size <= 2*a.State().Bytes+smallBlock
}

func TestFilesShrinkToTheLiveMessages(t *testing.T) {
	t.Parallel()
	for name, x := range agings {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			srv, a := x.open(t, dir)
			x.fill(a)
			a.awaitCompression()
			want := sequences(a)
			if a.withinBound() {
				t.Fatal("the store is small without a clean-up")
			}
			if must(t, a.clean()); !a.withinBound() {
				t.Error("the files are too large")
			}
			clean := a.files()
			if must(t, a.clean()); !slices.EqualFunc(clean, a.files(), os.SameFile) {
				t.Error("a clean store was rewritten")
			}
			srv.Shutdown()
			if _, again := x.open(t, dir); !slices.Equal(sequences(again), want) {
				t.Errorf("a restart finds %d, want %d", sequences(again), want)
			}
		})
	}
}

// A start takes a message for lost if the Raft snapshot has it, and the store has not even its tombstone.
func TestCleanupWaitsForARaftSnapshot(t *testing.T) {
	t.Parallel()
	p := startPair(t, t.TempDir(), t.TempDir())
	p.createAs(jetstream.StreamConfig{Name: "S", Replicas: 2, MaxBytes: 127_000})
	for range 8 {
		p.publishBody(make([]byte, smallBlock/3))
	}
	servertest.WaitUntil(t, "the replicas are at rest", p.atRest)
	a := followed(t, p.servers[0])
	servertest.WaitUntil(t, "a snapshot has all entries", func() bool {
		must(t, a.keeper.Checkpoint(a.replica))
		entries, _ := a.replica.Node().Size()
		return entries == 0
	})
	for _, seq := range []uint64{2, 3, 4, 6} { // as a TTL does, without an entry
		_, err := a.RemoveMsg(seq)
		must(t, err)
	}
	end := seam.AppenderOf(a.StreamStore)
	for last := end.Extent().Last; end.Extent().Last < last+2; {
		must(t, end.WriteTombstone(2))
	}
	if must(t, a.clean()); !end.TombstonesSince(0).Has(6) && !snapshotLacks(t, a.replica, 6) {
		t.Error("a tombstone is gone before the snapshot has its removal")
	}
	p.publish()
	servertest.WaitUntil(t, "the tombstones go", func() bool { must(t, a.clean()); return !end.TombstonesSince(0).Has(6) })
}

func snapshotLacks(t *testing.T, m seam.Machine, seq uint64) bool {
	_, encoded, _ := m.Node().LoadLastSnapshot()
	state, err := server.DecodeStreamState(encoded)
	must(t, err)
	return !seqset.Held(state).Has(seq)
}
