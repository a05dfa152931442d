package snapshot_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// The compressor reads ahead by 1 MiB for each CPU, so a slow snapshot stays in its first blocks only if the stream is
// larger than that. TestMain therefore limits the CPUs.
const (
	keyCount  = 400
	valueSize = 16 << 10
)

// filled returns a cluster whose stream S keeps one value for each of keyCount keys, in many blocks.
func (s setup) filled(t *testing.T, config jetstream.StreamConfig) (*cluster, jetstream.Stream) {
	t.Helper()
	c := s.start(t)
	config.Name, config.MaxMsgsPerSubject, config.AllowRollup = "S", 1, true
	stream := c.withSmallBlocks(config)
	c.put(valueSize, nil, keys(0, keyCount)...)
	return c, stream
}

// during runs change, and meanwhile takes just enough chunks to keep the snapshot from timing out.
func (d *download) during(change func()) {
	changed := make(chan struct{})
	var receiver sync.WaitGroup
	defer receiver.Wait()
	defer close(changed)
	const keepAliveInterval = 500 * time.Millisecond
	receiver.Go(func() {
		for {
			select {
			case <-changed:
				return
			case <-time.After(keepAliveInterval):
				d.next()
			}
		}
	})
	change()
}

//workaround:test backup-omits-keys
func TestSnapshotIsTheStreamAtItsStart(t *testing.T) {
	t.Parallel()
	compressed := jetstream.StreamConfig{Compression: jetstream.S2Compression}
	for name, kind := range map[string]struct {
		keys   store.Keys
		config jetstream.StreamConfig
	}{
		"file":           {},
		"compressed":     {config: compressed},
		"encrypted":      {keys: store.Keys{Key: "key"}},
		"compressed AES": {keys: store.Keys{Key: "key", AES: true}, config: compressed},
		"memory":         {config: jetstream.StreamConfig{Storage: jetstream.MemoryStorage}},
	} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(name, " R", nodes), func(t *testing.T) {
				t.Parallel()
				c, stream := setup{nodes: nodes, keys: kind.keys}.filled(t, kind.config)
				// These small messages share blocks, and some are already removed or erased at the start.
				c.put(100, nats.Header{"Color": {"red"}}, keys(1000, 1600)...)
				c.put(0, nil, keys(1100, 1200)...)
				c.must(stream.DeleteMsg(t.Context(), keyCount+10))
				c.must(stream.SecureDeleteMsg(t.Context(), keyCount+20))
				want := c.stored("S")

				d := c.request("S", slow)
				d.during(func() {
					c.must(stream.SecureDeleteMsg(t.Context(), keyCount+30))
					c.must(stream.SecureDeleteMsg(t.Context(), want[len(want)-2].seq))
					c.put(10, nil, keys(keyCount-50, keyCount)...)
					c.put(10, nats.Header{"Nats-Rollup": {"sub"}}, keys(1300, 1310)...)
					c.must(stream.Purge(t.Context(), jetstream.WithPurgeSubject("S.1500")))
					c.must(stream.Purge(t.Context(), jetstream.WithPurgeSequence(keyCount+50)))
					c.put(10, nats.Header{"Nats-Rollup": {"all"}}, "S.all")
					c.must(stream.Purge(t.Context()))
					c.put(10, nil, keys(0, 10)...)
				})
				d.mustHave(want)
				c.waitUntilReleased()
			})
		}
	}
}

//workaround:test backup-omits-keys
func TestOverwrittenObjectIsInTheSnapshot(t *testing.T) {
	t.Parallel()
	c := setup{}.start(t)
	objects, err := c.js.CreateObjectStore(t.Context(), jetstream.ObjectStoreConfig{Bucket: "O"})
	c.must(err)
	putAll := func(size int) {
		for i := range 20 {
			_, err := objects.PutBytes(t.Context(), fmt.Sprint(i), randomBytes(size))
			c.must(err)
		}
	}
	putAll(keyCount * valueSize / 20)
	want := c.stored("OBJ_O")
	d := c.request("OBJ_O", slow)
	d.during(func() { putAll(10) })
	d.mustHave(want)
}

// A view that is taken between a write and the removal of the value that it replaces would have a key twice.
func TestEachSnapshotOfABusyBucketHasEachKeyOnce(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		t.Run(storage.String(), func(t *testing.T) {
			t.Parallel()
			const count = 300
			c := setup{}.start(t)
			c.withSmallBlocks(jetstream.StreamConfig{Name: "S", Storage: storage, AllowRollup: true,
				Compression: jetstream.S2Compression})
			c.put(500, nil, keys(0, count)...)
			ctx, cancel := context.WithCancel(t.Context())
			var writer sync.WaitGroup
			defer writer.Wait()
			defer cancel()
			writer.Go(func() {
				for ctx.Err() == nil {
					c.put(500, nats.Header{"Nats-Rollup": {"sub"}}, keys(count/2, count)...)
				}
			})
			want := slices.Sorted(slices.Values(keys(0, count)))
			for range 20 {
				messages, _ := c.request("S", server.JSApiStreamSnapshotRequest{}).entries()
				var got []string
				for _, m := range messages {
					got = append(got, m.name)
				}
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Fatalf("the snapshot has %d values for %d keys", len(got), len(slices.Compact(got)))
				}
			}
		})
	}
}

func TestViewWaitsForAGroupCommit(t *testing.T) {
	t.Parallel()
	c := setup{}.start(t)
	c.create(jetstream.StreamConfig{Name: "S"})
	replica := c.leader("S")
	replica.WriteLock().Lock() // as a group commit does until it has synced
	committed := time.AfterFunc(200*time.Millisecond, func() {
		defer replica.WriteLock().Unlock()
		if _, _, err := replica.Store().StoreMsg("S.a", nil, nil, 0); err != nil {
			t.Error(err)
		}
	})
	defer committed.Stop()
	if d := c.request("S", slow); d.response.State.Msgs != 1 {
		t.Errorf("the view has %d messages, so it was taken during the commit", d.response.State.Msgs)
	}
}

func TestBlockThatChangesInPlaceFailsTheSnapshot(t *testing.T) {
	t.Parallel()
	// Each stream ends with small messages, of which the last ones are replaced by others of the same size.
	replaceAfter := func(c *cluster, seq uint64) {
		messages, tail := c.leader("S").Store(), c.stored("S")[seq:]
		c.must(messages.Truncate(seq))
		for _, m := range tail {
			_, _, err := messages.StoreMsg(m.name, nil, randomBytes(len(m.payload)), 0)
			c.must(err)
		}
	}
	for name, test := range map[string]struct {
		change func(c *cluster)
		want   string
	}{
		"last block truncated":    {func(c *cluster) { replaceAfter(c, keyCount+599) }, "rewritten"},
		"earlier block truncated": {func(c *cluster) { replaceAfter(c, keyCount+200) }, "rewritten"},
		"bit flipped": {func(c *cluster) {
			paths := c.leader("S").BlockPaths()
			content, err := os.ReadFile(paths[len(paths)-1])
			c.must(err)
			content[50] ^= 1
			c.must(os.WriteFile(paths[len(paths)-1], content, 0o600))
		}, "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := setup{}.filled(t, jetstream.StreamConfig{})
			c.put(100, nil, keys(1000, 1600)...)
			d := c.request("S", slow)
			d.during(func() { test.change(c) })
			if status := d.finish(); !strings.HasPrefix(status, "500 ") || !strings.Contains(status, test.want) {
				t.Errorf("the snapshot ended with %q", status)
			}
			c.waitUntilReleased()
		})
	}
}

func TestPinsAreReleased(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*download){
		"receiver stalls": func(d *download) {
			d.waitUntilReleased()
			if status := d.finish(); status != "408 No Flow Response" {
				d.Errorf("the snapshot ended with %q", status)
			}
		},
		"receiver leaves": func(d *download) { d.must(d.sub.Unsubscribe()) },
		"stream deleted":  func(d *download) { d.must(d.js.DeleteStream(d.Context(), "S")) },
		"node stops": func(d *download) {
			d.stop()
			if left := d.pinned(); len(left) > 0 {
				d.Errorf("the node has stopped, and left %q", left)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := setup{}.filled(t, jetstream.StreamConfig{})
			d := c.request("S", slow)
			if len(c.pinned()) == 0 {
				t.Fatal("nothing is pinned")
			}
			end(d)
			c.waitUntilReleased()
		})
	}
}

func TestLowDiskFailsOnlyASnapshotThatNeedsItsPins(t *testing.T) {
	t.Parallel()
	c, stream := setup{keys: store.Keys{Key: "key"}}.filled(t, jetstream.StreamConfig{})
	want := c.stored("S")
	d := c.request("S", slow)
	d.during(func() {
		c.diskIsLow.Store(true)
		c.waitUntilReleased()
		c.put(10, nil, "S.new")
	})
	d.mustHave(want)

	d = c.request("S", slow)
	d.during(func() {
		c.waitUntilReleased()
		c.must(stream.Purge(t.Context()))
	})
	if status := d.finish(); !strings.HasPrefix(status, "500 ") || !strings.Contains(status, "short of space") {
		t.Errorf("the snapshot ended with %q", status)
	}
}

func TestSourcePositions(t *testing.T) {
	t.Parallel()
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		t.Run(storage.String(), func(t *testing.T) {
			t.Parallel()
			c := setup{nodes: 3}.start(t)
			c.create(jetstream.StreamConfig{Name: "A"})
			c.create(jetstream.StreamConfig{Name: "B"})
			stream := c.create(jetstream.StreamConfig{Name: "S", Storage: storage, Sources: []*jetstream.StreamSource{
				{Name: "A", FilterSubject: "A.y"}, {Name: "B"}, {Name: "A", FilterSubject: "A.x"}}})
			mustBe := func(want string) {
				t.Helper()
				if got := string(c.request("S", slow).response.SourcePositions); got != want {
					t.Errorf("the positions are %s, want %s", got, want)
				}
			}
			mustBe("[0,0,0]")
			c.put(1, nil, "A.x", "A.x", "A.y")
			servertest.WaitUntil(t, "the messages are copied", func() bool { return len(c.stored("S")) == 3 })
			c.must(stream.Purge(t.Context()))
			mustBe("[3,null,2]")
		})
	}
}
