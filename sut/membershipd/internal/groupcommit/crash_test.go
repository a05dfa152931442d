package groupcommit_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

const sector = 512

// A group replaces both values of a bucket. The power fails with each subset of its sectors on the disk.
func TestTornGroupKeepsEveryKey(t *testing.T) {
	t.Parallel()
	numbers := bytes.Repeat([]byte{1, 0, 0, 0, 0, 0, 0, 0}, 150)
	for name, c := range map[string]struct {
		value       []byte
		key         string
		compression jetstream.StoreCompression
	}{
		"numbers":    {value: numbers},
		"zeros":      {value: append(make([]byte, 1100), numbers[:100]...)},
		"encrypted":  {value: numbers, key: "secret"},
		"compressed": {value: numbers, compression: jetstream.S2Compression},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newEncryptedNode(t, c.key, config{MaxMsgsPerSubject: 1, Compression: c.compression})
			crash := n.crashInSecondGroup(c.value)
			first, last := crash.synced/sector, (len(crash.block)-1)/sector
			for missing := range 1 << (last - first + 1) {
				block := bytes.Clone(crash.block)
				for i := first; i <= last; i++ {
					if missing>>(i-first)&1 == 1 {
						clear(block[max(i*sector, crash.synced):min((i+1)*sector, len(block))])
					}
				}
				if _, left := crash.recover(block); left.Msgs != 2 || len(left.Damaged) > 0 {
					t.Fatalf("without the sectors %b, %d keys are left, and %v", missing, left.Msgs, left.Damaged)
				}
			}
		})
	}
}

func TestSyncedDamageIsNoTornGroup(t *testing.T) {
	t.Parallel()
	crash := newNode(t, config{MaxMsgsPerSubject: 1}).crashInSecondGroup(bytes.Repeat([]byte("x"), 1200))
	for at := 0; at < crash.synced; at += sector {
		block := bytes.Clone(crash.block)
		clear(block[at:min(at+sector, crash.synced)])
		if cut, left := crash.recover(block); cut > 0 || len(left.Damaged) == 0 {
			t.Errorf("with zeros at offset %d, %d bytes are cut off, and the damage is %v", at, cut, left.Damaged)
		}
	}
}

// Without the synced position, zeros in acked messages cannot be told from a torn group, so nothing may be cut off.
func TestUnreadableSyncedPositionCutsNothing(t *testing.T) {
	t.Parallel()
	crash := newNode(t, config{MaxMsgsPerSubject: 1}).crashInSecondGroup(bytes.Repeat([]byte("x"), 1200))
	path := mark.GroupCommitFile(crash.copy.Dir)
	crash.must(os.Remove(path))
	for at := 0; at < crash.synced; at += sector {
		block := bytes.Clone(crash.block)
		clear(block[at:min(at+sector, crash.synced)])
		crash.must(os.WriteFile(crash.copy.Block(1).Path, block, 0o600))
		crash.must(os.Mkdir(path, 0o700)) // reading a directory fails, even for root
		if cut, err := crash.copy.RecoverGroup(); cut > 0 || err != nil {
			t.Errorf("with zeros at offset %d, %d bytes are cut off (error: %v)", at, cut, err)
		}
	}
}

// A synced position with a wrong checksum says as little as an unreadable one. It must not count as "nothing is
// synced".
func TestDamagedSyncedPositionCutsNothing(t *testing.T) {
	t.Parallel()
	crash := newNode(t, config{MaxMsgsPerSubject: 1}).crashInSecondGroup(bytes.Repeat([]byte("x"), 1200))
	flipped := bytes.Clone(crash.note)
	flipped[5] ^= 1
	damaged := map[string][]byte{"flipped": flipped, "zeroed": make([]byte, len(flipped)), "short": crash.note[:7]}
	for name, note := range damaged {
		crash.note = note
		for at := 0; at < crash.synced; at += sector {
			block := bytes.Clone(crash.block)
			clear(block[at:min(at+sector, crash.synced)])
			if cut, left := crash.recover(block); cut > 0 || len(left.Damaged) == 0 {
				t.Errorf("%s: with zeros at offset %d, %d bytes are cut off, and the damage is %v", name, at, cut,
					left.Damaged)
			}
		}
	}
}

// A crash has the files of a stream between the write of a group and its sync.
type crash struct {
	*node

	copy        store.Stream
	note, block []byte
	synced      int // bytes of the block
}

// crashInSecondGroup has two groups write a value to the same two subjects.
func (n *node) crashInSecondGroup(value []byte) crash {
	msgs := []*nats.Msg{{Subject: "s.0", Data: value}, {Subject: "s.1", Data: value}}
	n.ask(msgs)
	dir := n.TempDir()
	seam.AfterUpdates(n.replica.Store(), func(msgs int64, seq uint64, _ string) {
		var err error
		if msgs < 0 {
			err = n.end.WriteTombstone(seq) // as package replay does
		} else if seq == 4 {
			err = os.CopyFS(dir, os.DirFS(n.dir))
		}
		if err != nil {
			n.Error(err)
		}
	})
	n.ask(msgs)
	s := n.stored(dir)
	return crash{node: n, copy: s, note: n.read(mark.GroupCommitFile(s.Dir)), synced: len(n.read(s.Block(1).Path)),
		block: n.read(n.stored(n.dir).Block(1).Path)}
}

// recover does what a start does if it finds that block.
func (c crash) recover(block []byte) (cut int64, left store.Copy) {
	c.must(os.WriteFile(mark.GroupCommitFile(c.copy.Dir), c.note, 0o600))
	c.must(os.WriteFile(c.copy.Block(1).Path, block, 0o600))
	cut, err := c.copy.RecoverGroup()
	c.must(err)
	left, err = c.copy.Read(c.Context())
	c.must(err)
	return cut, left
}

// stored finds the stream in a store directory.
func (n *node) stored(dir string) store.Stream {
	s, ok := n.keys.Find(dir, server.DEFAULT_GLOBAL_ACCOUNT+"/S", false)
	if !ok {
		n.Fatalf("%s has no stream", dir)
	}
	return s
}

func (n *node) read(path string) []byte {
	b, err := os.ReadFile(path)
	n.must(err)
	return b
}
