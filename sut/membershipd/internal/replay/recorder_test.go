package replay_test

import (
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

var seeds = flag.Uint64("seeds", 4, "of the tests that draw calls")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// recorded returns a store that a keeper follows.
func recorded(t *testing.T, settings string) server.StreamStore {
	t.Helper()
	srv, messages := logged(t, settings)
	must(t, newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"))
	return messages
}

// logged returns a store that relies on a Raft log, as that of a replicated stream does.
func logged(t *testing.T, settings string) (*server.Server, server.StreamStore) {
	t.Helper()
	srv := serve(t, t.TempDir())
	nc := servertest.Connect(t, srv)
	_, err := nc.Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S",`+settings+`}`), servertest.WaitTimeout)
	must(t, err)
	m, _ := seam.FindStream(srv, "$G", "S")
	reliesOnLog(t, m.Store()).Store(true)
	return srv, m.Store()
}

func reliesOnLog(t *testing.T, store server.StreamStore) *atomic.Bool {
	t.Helper()
	replicated, err := seamtest.Field[atomic.Bool](reflect.ValueOf(store).Elem(), "syncOnFlush")
	must(t, err)
	return replicated
}

func serve(t *testing.T, dir string) *server.Server {
	t.Helper()
	return servertest.Start(t, servertest.Standalone(dir))
}

// TestRoomMovesTheMark has an eviction whose tombstone a power failure could take, while the deletion lasts.
func TestRoomMovesTheMark(t *testing.T) {
	t.Parallel()
	for _, replicated := range []bool{true, false} {
		store := recorded(t, `"max_msgs":3`)
		reliesOnLog(t, store).Store(replicated)
		for range 4 {
			_, _, err := store.StoreMsg("S", nil, nil, 0)
			must(t, err)
		}
		_, err := store.EraseMsg(3)
		must(t, err)
		if got := mark.Read(appender(t, store).Dir()).FirstSeq; got != 2 {
			t.Errorf("replicated %t: the mark begins at %d, want 2", replicated, got)
		}
	}
}

// TestRecordingKeepsTheStoreWhole evicts, deletes and compacts in small blocks, and reads all after each step.
// Without the recorder, the first seed sends nats-server into an endless loop.
func TestRecordingKeepsTheStoreWhole(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint("S", seed), func(t *testing.T) {
			store := recorded(t, fmt.Sprintf(`"max_msgs_per_subject":2,"max_bytes":127000,"compression":%q`,
				[]string{"none", "s2"}[seed%2]))
			churn(t, store, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func churn(t *testing.T, store server.StreamStore, rng *rand.Rand) {
	var live [4][]uint64 // by subject
	for step := range 300 {
		subject := rng.IntN(len(live))
		var err error
		switch x, seqs := rng.IntN(40), live[subject]; {
		case x == 0:
			runtime.GC() // empties the server's cache
		case x < 4:
			err = store.FlushAllPending()
		case x < 14 && len(seqs) > 0:
			i := rng.IntN(len(seqs))
			_, err = store.RemoveMsg(seqs[i])
			live[subject] = slices.Delete(seqs, i, i+1)
		default:
			var seq uint64
			seq, _, err = store.StoreMsg(fmt.Sprint(subject), nil, make([]byte, []int{9, 3000, 6000, 11000}[x%4]), 0)
			live[subject] = append(seqs[max(len(seqs)-1, 0):], seq)
		}
		must(t, err)
		all := slices.Concat(live[:]...)
		for _, seq := range all {
			if _, err := store.LoadMsg(seq, nil); err != nil {
				t.Fatalf("step %d: message %d: %v", step, seq, err)
			}
		}
		if state := store.State(); state.Msgs != uint64(len(all)) || len(all) > 0 && state.FirstSeq != slices.Min(all) {
			t.Fatalf("step %d: the store has %+v, want %d", step, state, all)
		}
	}
}

func newKeeper(srv *server.Server, logs ...store.Stream) *replay.Tracker {
	return replay.New(replay.Config{Server: srv, Logs: logs, Log: slog.New(slog.DiscardHandler)})
}

// A compaction drops a subject's deleted last message from the end of its block. The server then stops updating the
// subject's first message, and would try to evict a removed one for ever.
//
//workaround:test subject-spin
func TestSubjectIsCurrentAfterACompaction(t *testing.T) {
	t.Parallel()
	store := recorded(t, `"max_msgs_per_subject":4,"max_bytes":127000`)
	for i, subject := range []string{"other", "key", "key", "key", "key"} { // the last one begins a block
		_, _, err := store.StoreMsg(subject, nil, make([]byte, []int{9, 9, 9, 20_000, 20_000}[i]), 0)
		must(t, err)
	}
	_, err := store.RemoveMsg(4)
	must(t, errors.Join(err, store.FlushAllPending()))
	_, err = store.RemoveMsg(2)
	must(t, err)
	if got := store.SubjectsState("key")["key"]; got.First != 3 {
		t.Errorf("the subject has %+v, and should begin at 3", got)
	}
}

// Without the workaround nothing keeps the mark true.
func TestMarkEndsWithItsWorkaround(t *testing.T) {
	t.Parallel()
	srv, store := logged(t, `"max_msgs":1`)
	dir := appender(t, store).Dir()
	off, err := workaround.New([]string{"limit-forgotten", "replay-applied"})
	must(t, errors.Join(err, mark.Mark{Block: 1, FirstSeq: 1}.Write(dir, false)))
	keeper := newKeeper(srv)
	keeper.Workarounds = off
	m, _ := seam.FindStream(srv, "$G", "S")
	for range 3 {
		_, _, err := store.StoreMsg("S", nil, nil, 0)
		must(t, errors.Join(err, keeper.Checkpoint(m)))
	}
	if got := mark.Read(dir); got != (mark.Mark{}) {
		t.Errorf("the mark is %+v", got)
	}
}
