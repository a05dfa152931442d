package replay_test

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test purged-counted
func TestPurgeUpToADeletedMessage(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	nc := servertest.Connect(t, srv)
	ask := func(subject string, bodies ...string) (answer string) {
		for _, body := range bodies {
			m, err := nc.Request(subject, []byte(body), servertest.WaitTimeout)
			if err != nil {
				t.Fatal(err)
			}
			answer = string(m.Data)
		}
		return answer
	}
	ask("$JS.API.STREAM.CREATE.S", `{"name":"S"}`)
	if err := newKeeper(srv).PrepareReplay(t.Context(), "$G", "S"); err != nil {
		t.Fatal(err)
	}
	ask("S", "1", "2", "3")
	ask("$JS.API.STREAM.MSG.DELETE.S", `{"seq":2}`, `{"seq":3}`)
	ask("$JS.API.STREAM.PURGE.S", `{"seq":3}`)
	ask("S", "4")
	runtime.GC() // empties the server's cache
	last := ask("$JS.API.STREAM.MSG.GET.S", `{"last_by_subj":"S"}`)
	info := ask("$JS.API.STREAM.INFO.S", "")
	if !strings.Contains(last, `"seq":4`) || !strings.Contains(info, `"messages":1,`) {
		t.Errorf("got %s\nand %s", last, info)
	}

	// The same after evictions, where only the block keeps its old first sequence.
	ask("$JS.API.STREAM.CREATE.K", `{"name":"K","subjects":["a","b"],"max_msgs_per_subject":1}`)
	if err := newKeeper(srv).PrepareReplay(t.Context(), "$G", "K"); err != nil {
		t.Fatal(err)
	}
	ask("a", "1")
	ask("b", "2")
	ask("$JS.API.STREAM.MSG.DELETE.K", `{"seq":2,"no_erase":true}`)
	ask("$JS.API.STREAM.PURGE.K", `{"seq":2}`)
	ask("a", "3", "4")
	if info := ask("$JS.API.STREAM.INFO.K", ""); !strings.Contains(info, `"first_seq":4,`) {
		t.Errorf("got %s", info)
	}
}

// A skipped sequence raises the store's last sequence, as a new message does while it evicts older ones. A removal
// that follows the skip must not be taken for such an eviction.
func TestBlockIsEmptiedAfterASkippedSequence(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		secrets int
		want    []uint64
	}{
		"one message":      {1, []uint64{1, 6}},
		"several messages": {2, []uint64{1, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			files := killedDisk(t.TempDir())
			settings := nodeSettings{daemon: true, stream: server.StreamConfig{Name: "S", Storage: server.FileStorage}}
			n := startNode(t, files.dir(), settings)
			put := func(subject string, size int) uint64 {
				seq, _, err := n.store.StoreMsg(subject, nil, make([]byte, size), 0)
				must(t, err)
				return seq
			}
			remove := func(seq uint64) { _, err := n.store.RemoveMsg(seq); must(t, err) }
			put("settled", 0)
			put("busy", 800)
			put("busy", 300) // begins the second block
			remove(2)
			for range tc.secrets {
				put("secret", 0)
			}
			filler := put("busy", 300)
			last := put("busy", 800) // begins the third block
			remove(3)
			remove(filler)
			_, err := n.store.SkipMsg(last + 1)
			must(t, err)
			_, err = n.store.PurgeEx("secret", 0, 0)
			must(t, err)

			n = startNode(t, files.crash(t, 0).dir(), settings)
			if got := sequences(n.store); !slices.Equal(got, tc.want) {
				t.Errorf("after a kill the stream has %d, want %d", got, tc.want)
			}
		})
	}
}
