package store_test

import (
	"os"
	"reflect"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// The server died after it had begun block 2 and compressed block 1.
func TestAppendAfterACompressedBlock(t *testing.T) {
	t.Parallel()
	for _, k := range []store.Keys{{}, chacha} {
		root, _ := secretStore(t, k, jetstream.S2Compression)
		for _, path := range blockPaths(t, streamDir(root, damageStream))[1:] {
			must(t, os.Truncate(path, 0))
		}
		s := openWith(t, k, root)
		must(t, s.DropCaches())
		before, err := s.Audit(t.Context())
		must(t, err)
		must(t, s.PrepareAppend(t.Context()))

		srv := serve(t, root, k)
		srv.publish(1, one(secretSubject), 10)
		srv.stop(syscall.SIGTERM)
		if a, err := s.Audit(t.Context()); err != nil || len(a.Damaged) > 0 || a.First != 1 || a.Last != before.Last+1 {
			t.Errorf("with %d messages and one more: %+v, %v", before.Last, a, err)
		}
	}
}

func TestPrepareTruncateKeepsAllMessages(t *testing.T) {
	t.Parallel()
	whole, _ := secretStore(t, chacha, jetstream.S2Compression)
	srv := serve(t, whole, chacha)
	srv.publish(2, one(secretSubject), 10)
	want := srv.messages(damageStream)
	srv.stop(syscall.SIGTERM)
	blocks := len(blockPaths(t, streamDir(whole, damageStream)))
	for name, c := range map[string]struct {
		seq       uint64
		changes   bool
		newBlocks int
	}{
		"in a compressed block": {5, true, 0},
		"in the last block":     {secretMsgs + 1, true, 1},
		"at the end":            {secretMsgs + 2, false, 0},
	} {
		root := cloned(t, whole)
		for _, changes := range []bool{c.changes, false} { // the second call has nothing to do
			before := contents(t, root)
			must(t, openWith(t, chacha, root).PrepareTruncate(t.Context(), c.seq))
			if same := reflect.DeepEqual(before, contents(t, root)); same == changes {
				t.Errorf("%s: the files are the same: %t", name, same)
			}
		}
		if got := len(blockPaths(t, streamDir(root, damageStream))); got != blocks+c.newBlocks {
			t.Errorf("%s: %d blocks have become %d", name, blocks, got)
		}
		wantWhole(t, chacha, root, want)
		wantServed(t, chacha, root, want)
	}
}

func TestDecompressingHidesNoDamage(t *testing.T) {
	t.Parallel()
	root, _ := secretStore(t, store.Keys{}, jetstream.S2Compression)
	first := inStream(root, "msgs/1.blk")
	flip(t, first, int64(len(contents(t, root)[first]))-1, 1) // the checksum of its last record
	must(t, findStream(t, root, damageStream).PrepareTruncate(t.Context(), 5))
	if len(auditOf(t, root).Damaged) == 0 {
		t.Error("the audit finds nothing")
	}
}
