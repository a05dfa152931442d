package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

const (
	secretSubject = "top.secret"
	secretMsgs    = 400
)

var (
	chacha = store.Keys{Key: "first"}
	aes    = store.Keys{Key: "first", AES: true}
)

// serve starts nats-server on a store. It never gets the previous key.
func serve(t *testing.T, dir string, k store.Keys) *server {
	t.Helper()
	s, key := &server{t: t, dir: dir}, ""
	if k.Key != "" {
		key = fmt.Sprintf("key: %q, cipher: %s", k.Key, map[bool]string{false: "chacha", true: "aes"}[k.AES])
	}
	s.configure(fmt.Sprintf("listen: 127.0.0.1:-1\nhttp: 127.0.0.1:-1\njetstream { store_dir: %q\n%s }", dir, key))
	s.start()
	return s
}

// secretStore has a stream of several blocks, and a consumer that has acknowledged one message.
func secretStore(t *testing.T, k store.Keys, compression jetstream.StoreCompression) (root string, want []message) {
	t.Helper()
	s := serve(t, t.TempDir(), k)
	st := s.create(jetstream.StreamConfig{Name: damageStream, Subjects: []string{secretSubject}, MaxBytes: smallBlocks,
		Compression: compression})
	s.publish(secretMsgs, one(secretSubject), 200)
	c, err := st.CreateConsumer(bg(t), jetstream.ConsumerConfig{Durable: "C", FilterSubject: secretSubject})
	must(t, err)
	m, err := c.Next()
	must(t, err)
	must(t, m.DoubleAck(bg(t)))
	s.wait("the ack on the disk", func() error { // a stop waits only 100 ms for a write that has begun
		all, err := openWith(t, k, s.dir).Consumers()
		if err == nil && (len(all) != 1 || all[0].AckFloor != 1) {
			return fmt.Errorf("the consumers are %+v", all)
		}
		return err
	})
	want = s.messages(damageStream)
	if compression != jetstream.NoCompression {
		s.wait("compression", func() error {
			if fi, err := os.Stat(inStream(s.dir, "msgs/1.blk")); err != nil || fi.Size() > 31_000 {
				return errors.New("the first block has its full size")
			}
			return nil
		})
	}
	s.stop(syscall.SIGTERM)
	return s.dir, want
}

func inStream(root, name string) string { return filepath.Join(streamDir(root, damageStream), name) }

func openWith(t *testing.T, k store.Keys, root string) store.Stream {
	t.Helper()
	s, ok := k.Find(root, "$G/"+damageStream, false)
	if !ok {
		t.Fatal("the stream is gone")
	}
	return s
}

func contents(t *testing.T, root string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	must(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[path], err = os.ReadFile(path)
		}
		return err
	}))
	return all
}

// wantWhole reads a store with this package.
func wantWhole(t *testing.T, k store.Keys, root string, want []message) {
	t.Helper()
	must(t, k.Check(root))
	s := openWith(t, k, root)
	c, err := s.Read(t.Context())
	must(t, err)
	sameMessages(t, copyMessages(t, c), want)
	if a, err := s.Audit(t.Context()); err != nil || len(a.Damaged)+len(c.Damaged) > 0 {
		t.Errorf("damage %+v and %+v: %v", a.Damaged, c.Damaged, err)
	}
	if all, err := s.Consumers(); err != nil || len(all) != 1 || all[0].AckFloor != 1 || !all[0].Stays {
		t.Errorf("consumers %+v: %v", all, err)
	}
}

// wantServed reads a store with nats-server, after it has looked for plain text.
func wantServed(t *testing.T, k store.Keys, root string, want []message) {
	t.Helper()
	for path, b := range contents(t, root) {
		if bytes.Contains(b, []byte(secretSubject)) {
			t.Errorf("%s has plain text", path)
		}
	}
	s := serve(t, root, k)
	sameMessages(t, s.messages(damageStream), want)
	c, err := s.js.Consumer(bg(t), damageStream, "C")
	must(t, err)
	if floor := c.CachedInfo().AckFloor.Stream; floor != 1 {
		t.Errorf("the consumer has acknowledged %d messages", floor)
	}
}

func quietly(store.Stream, int, int) {}

func TestEncryptedBlocksAreRepaired(t *testing.T) {
	t.Parallel()
	for k, compression := range map[store.Keys]jetstream.StoreCompression{chacha: jetstream.S2Compression,
		aes: jetstream.NoCompression} {
		whole, want := secretStore(t, k, compression)
		must(t, k.Convert(t.Context(), whole, quietly))
		wantWhole(t, k, whole, want)
		root := cloned(t, whole)
		last := fmt.Sprintf("msgs/%d.key", len(blockPaths(t, streamDir(root, damageStream))))
		for i, damage := range []func(){
			func() { must(t, os.Remove(inStream(root, "msgs/2.blk"))) }, // only the index tells
			func() { flip(t, inStream(root, "msgs/1.blk"), 5000, 1) },
			func() { flip(t, inStream(root, "msgs/2.key"), 30, 1) },
			func() { must(t, os.Truncate(inStream(root, "msgs/1.key"), 0)) },
			func() { must(t, os.Remove(inStream(root, last))) },
		} {
			damage()
			must(t, k.Unlock(root))
			s := openWith(t, k, root)
			a, err := s.Audit(t.Context())
			if err != nil || len(a.Holes) != 1 {
				t.Fatalf("damage %d: holes %+v: %v", i, a.Holes, err)
			}
			h := a.Holes[0]
			if h.Before == 0 {
				h.Before = secretMsgs + 1
			}
			must(t, s.Fill(t.Context(), h, openWith(t, k, whole).Excerpt, t.TempDir()))
			must(t, s.DropCaches())
			wantWhole(t, k, root, want)
		}
		wantServed(t, k, root, want)
	}
}

func TestAnotherKeyIsNoDamage(t *testing.T) {
	t.Parallel()
	root, _ := secretStore(t, chacha, jetstream.NoCompression)
	before := contents(t, root)
	for _, k := range []store.Keys{{}, {Key: "wrong"}, {Key: "wrong", Previous: "also wrong"}} {
		s := openWith(t, k, root)
		_, errAudit := s.Audit(t.Context())
		_, errExcerpt := s.Excerpt(t.Context(), 0, 10)
		for i, err := range []error{s.Err, errAudit, errExcerpt, k.Unlock(root), s.DropMetadata(t.TempDir()),
			s.DropUndecryptable(t.TempDir()), s.Cut(t.Context(), store.Hole{First: 1}, t.TempDir())} {
			if !errors.Is(err, store.ErrEncrypted) {
				t.Errorf("key %q, call %d: %v", k.Key, i, err)
			}
		}
		if printed := fmt.Sprintf("%v %+v", k, s); strings.Contains(printed, "wrong") {
			t.Errorf("the key is in %s", printed)
		}
	}
	if !maps.EqualFunc(before, contents(t, root), bytes.Equal) {
		t.Error("the store has changed")
	}
	halfDeleted := streamDir(root, "."+damageStream)
	must(t, os.CopyFS(halfDeleted, os.DirFS(streamDir(root, damageStream))))
	must(t, chacha.Check(root))
	flip(t, inStream(root, "msgs/2.key"), 30, 1)
	if err := chacha.Check(root); !errors.Is(err, store.ErrEncrypted) {
		t.Errorf("nothing says that this store has only one key, but: %v", err)
	}
}

// TestConvert interrupts each conversion after the first block.
func TestConvert(t *testing.T) {
	t.Parallel()
	root, want := secretStore(t, store.Keys{}, jetstream.S2Compression)
	for _, k := range []store.Keys{chacha, aes, {Key: "second", Previous: "first", AES: true},
		{Key: "third", Previous: "second"}} {
		ctx, cancel := context.WithCancel(t.Context())
		err := k.Convert(ctx, root, func(_ store.Stream, block, _ int) {
			if block == 2 {
				cancel()
			}
		})
		if cancel(); !errors.Is(err, context.Canceled) {
			t.Fatalf("key %q: %v", k.Key, err)
		}
		wantWhole(t, k, root, want)
		for _, only := range []string{"", k.Key, k.Previous} {
			if err := (store.Keys{Key: only}).Check(root); (err == nil) != (only == k.Key && k.Previous == "") {
				t.Errorf("halfway from %q to %q, with %q alone: %v", k.Previous, k.Key, only, err)
			}
		}
		must(t, k.Convert(t.Context(), root, quietly))
		must(t, k.Convert(t.Context(), root, func(store.Stream, int, int) { t.Error("it converts again") }))
		k.Previous = ""
		wantWhole(t, k, root, want)
		wantServed(t, k, cloned(t, root), want)
	}
}

// TestCrashWhileConverting makes each state between the old files and the new ones.
func TestCrashWhileConverting(t *testing.T) {
	t.Parallel()
	plain, want := secretStore(t, store.Keys{}, jetstream.NoCompression)
	done := cloned(t, plain)
	must(t, aes.Convert(t.Context(), done, quietly))
	for _, written := range [][]string{
		{"msgs/1.blk.new"},
		{"msgs/1.blk.new", "msgs/1.key.new"},
		{"msgs/1.blk", "msgs/1.key.new"},
		{"msgs/1.key"}, // as nats-server leaves it
		{"obs/C/meta.inf", "obs/C/meta.sum.new", "obs/C/o.dat.new", "obs/C/meta.key.new"},
	} {
		root := cloned(t, plain)
		for _, name := range written {
			b, err := os.ReadFile(inStream(done, strings.TrimSuffix(name, ".new")))
			must(t, errors.Join(err, os.WriteFile(inStream(root, name), b, 0o600)))
		}
		must(t, store.Keys{}.FinishRepairs(root))
		wantWhole(t, aes, root, want)
		must(t, aes.Convert(t.Context(), root, quietly))
		wantServed(t, aes, root, want)
	}
}

func TestCrashWhilePurgingIsNoDamage(t *testing.T) {
	t.Parallel()
	root, want := secretStore(t, aes, jetstream.NoCompression)
	s := openWith(t, aes, root)
	must(t, s.Extend(t.Context(), secretMsgs+1, t.TempDir())) // a new block with a tombstone, as a purge begins
	key := fmt.Sprintf("/%d.key", len(blockPaths(t, s.Dir)))
	must(t, os.Mkdir(inStream(root, "__new_msgs__"), 0o700))
	must(t, os.Rename(inStream(root, "msgs"+key), inStream(root, "__new_msgs__"+key)))
	wantWhole(t, aes, root, want)
	must(t, store.Keys{}.FinishRepairs(root))
	must(t, s.Extend(t.Context(), secretMsgs+2, t.TempDir()))
	if got := serve(t, root, aes).state(damageStream); got.Last != secretMsgs+2 || got.Msgs != secretMsgs {
		t.Errorf("after a repair the server has %+v", got)
	}
}
