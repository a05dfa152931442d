package repair_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// empty leaves a node with one block, and with a Raft snapshot that counts all messages.
func (n *nodes) empty(i int, block []byte) {
	n.t.Helper()
	msgs := filepath.Join(n.copyOf(i).Dir, "msgs")
	must(n.t, os.RemoveAll(msgs))
	must(n.t, os.Mkdir(msgs, 0o700))
	must(n.t, os.WriteFile(msgs+"/9.blk", block, 0o600))
	n.addLog(i, "S-R3F-test")
}

// addLog gives the stream a Raft log with a snapshot that counts all messages, and returns its directory.
func (n *nodes) addLog(i int, group string) string {
	n.t.Helper()
	return n.addLogFrom(i, group, messages)
}

// addLogFrom is addLog with a snapshot that ends at the message last.
func (n *nodes) addLogFrom(i int, group string, last uint64) string {
	n.t.Helper()
	return n.addLogAt(i, group, last, 1)
}

// addLogAt is addLogFrom with the index of the snapshot.
func (n *nodes) addLogAt(i int, group string, last uint64, index byte) string {
	n.t.Helper()
	key := sha256.Sum256([]byte(group))
	sum := func(b []byte) []byte { return binary.LittleEndian.AppendUint64(nil, highwayhash.Sum64(b, key[:])) }
	meta := []byte(`{"name":"` + group + `","metadata":{"type":"stream","account":"$G","stream":"` + stream + `"}}`)
	// Term 1, the index, no members, and the magic number and version of a stream's state.
	snapshot := []byte{0: 1, 8: index, 20: 42, 21: 1}
	for _, v := range []uint64{last, 1, 1, last, 0, 0} { // count, bytes, first, last, failed, deleted
		snapshot = binary.AppendUvarint(snapshot, v)
	}
	log := filepath.Join(n.dirs[i], "jetstream", "$SYS", "_js_", group)
	for path, content := range map[string][]byte{
		log + "/meta.inf": meta, log + "/meta.sum": hex.AppendEncode(nil, sum(meta)),
		fmt.Sprint(log, "/snapshots/snap.1.", index): append(snapshot, sum(snapshot)...),
	} {
		must(n.t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(n.t, os.WriteFile(path, content, 0o600))
	}
	return log
}

// A block is missing on all nodes. That is a loss, unless entries of the Raft log may have removed it.
func TestMissingBlock(t *testing.T) {
	t.Parallel()
	for logGoesOn, want := range map[bool]int{false: 1, true: 0} {
		n := newNodes(t, jetstream.StreamConfig{})
		var guards [3]*repair.Guard
		var done [3]<-chan error
		for i := range n.dirs {
			msgs := filepath.Join(n.copyOf(i).Dir, "msgs")
			if log := n.addLog(i, stream); logGoesOn { // logs have the format of streams
				must(t, os.CopyFS(log+"/msgs", os.DirFS(msgs)))
			}
			must(t, os.Remove(msgs+"/2.blk"))
			guards[i], done[i] = n.start(i, repair.PolicyRepair)
		}
		for i, g := range guards {
			if n.await(done[i]); len(g.Status().Lost) != want {
				t.Errorf("the log goes on: %t; n%d reports as lost: %v", logGoesOn, i+1, g.Status().Lost)
			}
		}
	}
}

// All nodes lose power after workers have emptied a queue. No block has its last sequence.
func TestEmptiedEverywhere(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	for i, block := range [][]byte{nil, nil, make([]byte, 30)} {
		n.empty(i, block)
	}
	var guards [3]*repair.Guard
	var done [3]<-chan error
	for i := range n.dirs {
		guards[i], done[i] = n.start(i, repair.PolicyRepair)
	}
	for i, g := range guards {
		n.await(done[i])
		found, err := n.copyOf(i).Audit(t.Context())
		if lost := g.Status().Lost; err != nil || found.Last != messages || len(lost) > 0 {
			t.Errorf("n%d ends at %d, want %d; it reports as lost: %v (%v)", i+1, found.Last, messages, lost, err)
		}
	}
}

// A scale-down lowers num_replicas first. The stream has its Raft log, and syncs none of its writes, until later.
func TestEmptiedInAScaleDown(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	index := filepath.Join(n.copyOf(0).Dir, "msgs", "index.db")
	outdated, err := os.ReadFile(index)
	must(t, err)
	n.empty(0, nil)
	must(t, os.WriteFile(index, outdated, 0o600))
	n.setReplicas(0, 1)
	g, done := n.start(0, repair.PolicyRepair)
	n.waits(g, done, "0 of 2 other nodes answered")
	n.start(1, repair.PolicyRepair)
	if n.await(done); len(g.Status().Lost) > 0 {
		t.Errorf("n1 reports as lost: %v", g.Status().Lost)
	}
}

// A replica that was killed before it caught up looks the same. Its messages are not deleted.
func TestEmptyReplicaGetsItsMessages(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.empty(0, nil)
	g, done := n.start(0, repair.PolicyRepair)
	n.waits(g, done, "0 of 2 other nodes answered")
	n.start(1, repair.PolicyRepair)
	if n.await(done); n.digest(0) != n.digest(1) {
		t.Error("n1 does not have everything")
	}
}

// The only other replica is down, and the third node needs this one for a quorum.
func TestEmptyReplicaDoesNotCostTheQuorum(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.empty(0, nil)
	must(t, os.RemoveAll(n.copyOf(2).Dir))
	n.start(2, repair.PolicyRepair)
	g, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	found, err := n.copyOf(0).Audit(t.Context())
	if status := g.Status(); err != nil || found.Last != 0 || len(status.Lost)+len(status.Damaged) > 0 {
		t.Errorf("n1 must still wait for all messages, but it ends at %d and reports %+v (%v)", found.Last, status, err)
	}
}

// A block that was written and does not verify may have had messages.
func TestUnreadableIsNotEmptied(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.empty(0, bytes.Repeat([]byte{1, 0, 0, 0}, 20))
	g, done := n.start(0, repair.PolicySalvage)
	if n.await(done); len(g.Status().Lost) != 1 {
		t.Errorf("the node reports no loss: %+v", g.Status())
	}
}

// The same block is missing on two nodes. All their other records verify, but neither has a whole copy.
func TestSameBlockMissingTwice(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	want := n.digest(2)
	var guards [2]*repair.Guard
	var done [2]<-chan error
	for i := range guards {
		must(t, os.Remove(filepath.Join(n.copyOf(i).Dir, "msgs", "2.blk")))
		guards[i], done[i] = n.start(i, repair.PolicyRepair)
	}
	n.waits(guards[0], done[0], "1 of 2 other nodes answered")
	n.start(2, repair.PolicyRepair)
	for i := range guards {
		if n.await(done[i]); n.digest(i) != want {
			t.Errorf("n%d does not have everything", i+1)
		}
	}
}

// A power failure tears a tombstone between the last message of the Raft snapshot and the next one.
func TestDamageRightAfterTheSnapshot(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.setReplicas(0, 1)
	srv := startServer(t, n.dirs[0])
	_, err := dial(t, srv).Request(stream, nil, servertest.WaitTimeout)
	must(t, err)
	srv.Shutdown()
	n.setReplicas(0, 3)
	n.addLog(0, "S-R3F-test")
	n.edit(0, messages+1, func(b []byte, off int) []byte { return slices.Insert(b, off, make([]byte, 30)...) })
	_, done := n.start(0, repair.PolicyRepair)
	if n.await(done); n.digest(0) != n.digest(1) {
		t.Error("n1 does not end at its snapshot")
	}
}

// One node has a flipped bit. After a power failure the others have that message only in their Raft logs.
func TestMessageThatIsOnlyInOtherLogs(t *testing.T) {
	t.Parallel()
	const flipped = messages - 5
	n := newNodes(t, jetstream.StreamConfig{})
	whole := n.digest(0)
	n.flip(0, flipped)
	n.addLog(0, "S-R3F-test")
	var tail []byte
	for i := 1; i < len(n.dirs); i++ {
		n.edit(i, flipped-1, func(b []byte, off int) []byte {
			tail = slices.Clone(b)
			return b[:off]
		})
		must(t, os.Remove(filepath.Join(n.copyOf(i).Dir, "msgs", "index.db")))
		n.addLogFrom(i, "S-R3F-test", flipped-10)
		_, done := n.start(i, repair.PolicyRepair)
		n.await(done)
	}
	g, done := n.start(0, repair.PolicyRepair)
	n.waits(g, done, "may have the missing messages in its Raft log")
	n.edit(1, flipped-2, func([]byte, int) []byte { return tail }) // its server has replayed them
	if n.await(done); n.digest(0) != whole || len(g.Status().Lost) > 0 {
		t.Errorf("n1 is not whole again, and reports as lost: %v", g.Status().Lost)
	}
}
