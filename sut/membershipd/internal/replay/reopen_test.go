package replay_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestFilesRecordEveryRemoval draws calls on small blocks, and opens copies of the files as after a kill.
//
//workaround:test limit-forgotten
func TestFilesRecordEveryRemoval(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint("S", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			srv, store := logged(t, `"max_msgs_per_subject":1,"max_bytes":127000`)
			must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))
			var calls []string
			for range 8 {
				for range 20 {
					calls = append(calls, drawCall(t, store, rng))
				}
				if got, want := sequences(reopened(t, srv, store)), sequences(store); !slices.Equal(got, want) {
					t.Fatalf("the files have %d, want %d, after %q", got, want, calls)
				}
			}
		})
	}
}

// TestPeriodicSyncKeepsADeletion has the tombstone of a block's first message in a block that the timer compacts.
//
//workaround:test tombstone-dropped
func TestPeriodicSyncKeepsADeletion(t *testing.T) {
	t.Parallel()
	srv, store := logged(t, `"max_bytes":127000`)
	write := func(count int) {
		for range count {
			_, _, err := store.StoreMsg("S", nil, make([]byte, 15_000), 0) // two fill a block
			must(t, err)
		}
	}
	remove := func(seq uint64) { _, err := store.RemoveMsg(seq); must(t, err) }
	write(6)
	remove(3)
	write(1)
	remove(5)
	must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))
	timer, err := seamtest.Field[*time.Timer](reflect.ValueOf(store).Elem(), "syncTmr")
	must(t, err)
	(*timer).Reset(0)
	servertest.WaitUntil(t, "a sync compacts the third block", func() bool {
		info, err := os.Stat(filepath.Join(srv.StoreDir(), "$G/streams/S/msgs/3.blk"))
		return err == nil && info.Size() < 20_000
	})
	if got := sequences(reopened(t, srv, store)); !slices.Equal(got, []uint64{1, 2, 4, 6, 7}) {
		t.Errorf("the files have %d", got)
	}
}

// drawCall prefers to remove the latest messages, which empties blocks with tombstones.
func drawCall(t *testing.T, store server.StreamStore, rng *rand.Rand) (call string) {
	subject, live := fmt.Sprint(rng.IntN(16)), sequences(store)
	var err error
	switch x := rng.IntN(40); {
	case x < 13 && len(live) > 0:
		seq := live[max(len(live)-1-rng.IntN(3), 0)]
		if call = fmt.Sprint("delete ", seq); x == 0 {
			_, err = store.EraseMsg(seq)
			call += " securely"
		} else {
			_, err = store.RemoveMsg(seq)
		}
	case x > 36:
		_, err = appender(t, store).CompactHeads()
		call, err = "sync", errors.Join(err, store.FlushAllPending())
	case x == 13:
		call = "purge " + subject
		_, err = store.PurgeEx(subject, 0, 0)
	default:
		size := []int{9, 9, 6000, 11000}[x%4]
		var seq uint64
		seq, _, err = store.StoreMsg(subject, nil, make([]byte, size), 0)
		call = fmt.Sprint(seq, " on ", subject, " with ", size)
	}
	must(t, err)
	return call
}

// reopened returns what a starting node finds in a copy of the store.
func reopened(t *testing.T, srv *server.Server, store server.StreamStore) server.StreamStore {
	must(t, appender(t, store).Flush())
	dir := t.TempDir()
	must(t, os.CopyFS(filepath.Join(dir, "jetstream"), os.DirFS(srv.StoreDir())))
	must(t, os.RemoveAll(filepath.Join(dir, "jetstream/$G/streams/S/msgs/index.db")))
	next := serve(t, dir)
	must(t, newKeeper(next).PrepareReplay(t.Context(), "$G", "S"))
	m, _ := seam.FindStream(next, "$G", "S")
	return m.Store()
}

func appender(t *testing.T, store server.StreamStore) *seam.Appender {
	return seam.AppenderOf(store)
}

func sequences(store server.StreamStore) (live []uint64) {
	for seq := range store.State().LastSeq {
		if _, err := store.LoadMsg(seq+1, nil); err == nil {
			live = append(live, seq+1)
		}
	}
	return live
}

//workaround:test source-forgotten
func TestSourcePositionOutlivesItsMessage(t *testing.T) {
	t.Parallel()
	srv, store := logged(t, `"sources":[{"name":"ORIGIN"}]`)
	must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))
	seq, _, err := store.StoreMsg("a", []byte("NATS/1.0\r\nNats-Stream-Source: ORIGIN 7 > > a\r\n\r\n"), nil, 0)
	must(t, err)
	_, err = store.RemoveMsg(seq)
	must(t, err)
	if got := reopened(t, srv, store).SourcesState(); got["ORIGIN > >"].Seq != 7 {
		t.Errorf("the positions are %+v", got)
	}
}

// TestSyncKeepsADeletionInACompressedBlock is TestPeriodicSyncKeepsADeletion with a block whose compressed file is
// smaller than its live messages, although it still has the deleted one.
func TestSyncKeepsADeletionInACompressedBlock(t *testing.T) {
	t.Parallel()
	srv, store := logged(t, `"max_bytes":127000,"compression":"s2"`)
	stream := followed(t, srv)
	reliesOnLog(t, store).Store(false) // or each new block is synced
	write := func(body []byte) { _, _, err := store.StoreMsg("S", nil, body, 0); must(t, err) }
	remove := func(seq uint64) { _, err := store.RemoveMsg(seq); must(t, err) }
	zeros, noise := make([]byte, 15_000), make([]byte, 15_000) // two fill a block
	_, err := rand.NewChaCha8([32]byte{}).Read(noise)
	must(t, err)
	for _, body := range [][]byte{zeros, zeros, zeros, zeros, noise, zeros[:10]} {
		write(body)
	}
	remove(3)
	write(make([]byte, 20_000))
	remove(5)
	stream.awaitCompression()
	reliesOnLog(t, store).Store(true)
	must(t, stream.keeper.Checkpoint(stream.replica))
	if got := sequences(reopened(t, srv, store)); !slices.Equal(got, []uint64{1, 2, 4, 6, 7}) {
		t.Errorf("the files have %d", got)
	}
}
