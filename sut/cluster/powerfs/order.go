package powerfs

import (
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file decides which directory operations are made durable by a sync, and which survive a power failure.
//
// By default all operations are in one metadata log, as on ext4 and XFS: any sync flushes the whole log, and a
// power failure keeps a prefix of it.
//
// With cluster.POSIX, each directory has its own queue, identified by its inode number. An operation is in the
// queue of every directory that it changes or removes, and becomes durable only together with all earlier
// operations in each of those queues. For example, a rename from a/ to b/ survives only if all earlier operations
// in both a/ and b/ do.
//
// The journal lists the operations that are not yet durable, oldest first.

// SetFileSystem sets the kind of file system to model from now on, which decides the directory operations that a
// sync makes durable.
func (fs *FS) SetFileSystem(kind cluster.FileSystem) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.kind = kind
}

// movesQueue is an extra queue for all moves of a directory to another parent. If such moves survived out of
// order, a directory could become its own ancestor.
const movesQueue = 0

// assignQueues sets op.queues. It must be called before the operation is applied, because it looks up the entries
// that the operation replaces.
func (op *entryOp) assignQueues() {
	for _, e := range op.edits { // an edit sets or removes one directory entry; a rename has two
		op.queues = append(op.queues, e.dir.ino)
		old := e.dir.now[e.name] // the inode that the entry names before the operation
		moved := slices.ContainsFunc(op.edits, func(other edit) bool { return other.to == old })
		switch {
		case old == nil || !old.dir(): // only directories have queues
		case !moved: // the directory is removed or replaced
			op.queues = append(op.queues, old.ino)
		case op.edits[0].dir != op.edits[1].dir: // it moves to another parent
			op.queues = append(op.queues, movesQueue)
		}
	}
}

// queueSet is a set of queue IDs.
type queueSet map[uint64]bool

// overlaps reports whether op is in any queue of the set.
func (s queueSet) overlaps(op *entryOp) bool {
	return slices.ContainsFunc(op.queues, func(q uint64) bool { return s[q] })
}

// add adds all of op's queues to the set.
func (s queueSet) add(op *entryOp) {
	for _, q := range op.queues {
		s[q] = true
	}
}

// splitFlushedBy splits the journal into the operations that a sync of n makes durable, and the rest.
func (fs *FS) splitFlushedBy(n *inode) (flushed, rest []*entryOp) {
	switch {
	case fs.kind != cluster.POSIX:
		return fs.journal, nil
	case !n.dir(): // POSIX: syncing a file does not make its directory entry durable
		return nil, fs.journal
	}
	// Walk backwards, so that each flushed operation pulls in the earlier operations of all its queues.
	needed := queueSet{n.ino: true}
	for _, op := range slices.Backward(fs.journal) {
		if needed.overlaps(op) {
			needed.add(op)
			flushed = append(flushed, op)
		} else {
			rest = append(rest, op)
		}
	}
	slices.Reverse(flushed)
	slices.Reverse(rest)
	return flushed, rest
}

// splitSurvivors splits the journal into the operations that survive a power failure and those that are lost. The
// survivors are a prefix of the metadata log or, with cluster.POSIX, a prefix of each queue.
// With cluster.POSIX, chance is the probability that an operation survives if the earlier ones do. Otherwise
// any chance between 0 and 1 gives a prefix of random length.
func (fs *FS) splitSurvivors(rng *rand.Rand, chance float64) (kept, dropped []*entryOp) {
	switch {
	case chance >= 1:
		return fs.journal, nil
	case chance <= 0:
		return nil, fs.journal
	case fs.kind != cluster.POSIX:
		n := rng.IntN(len(fs.journal) + 1)
		return fs.journal[:n], fs.journal[n:]
	}
	truncated := queueSet{}
	for _, op := range fs.journal {
		if survives(rng, chance) && !truncated.overlaps(op) {
			kept = append(kept, op)
		} else {
			truncated.add(op)
			dropped = append(dropped, op)
		}
	}
	return kept, dropped
}
