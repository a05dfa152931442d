package powerfs

import (
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// SetFileSystem chooses which directory operations a sync makes durable, from now on.
func (fs *FS) SetFileSystem(kind cluster.FileSystem) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.kind = kind
}

// On cluster.POSIX each directory has a queue of its own, named by its inode number. An operation is in
// those of the directories that it changes or removes, and lasts only with all before it in each.
//
// Moves of directories also share movesQueue: out of order, they could make a cycle.
const movesQueue = 0

// findQueues must be called before the operation is visible.
func (op *entryOp) findQueues() {
	for _, e := range op.edits {
		op.queues = append(op.queues, e.dir.ino)
		old := e.dir.now[e.name]
		moved := slices.ContainsFunc(op.edits, func(other edit) bool { return other.to == old })
		switch {
		case old == nil || !old.dir():
		case !moved:
			op.queues = append(op.queues, old.ino)
		case op.edits[0].dir != op.edits[1].dir:
			op.queues = append(op.queues, movesQueue)
		}
	}
}

type queueSet map[uint64]bool

func (s queueSet) has(op *entryOp) bool {
	return slices.ContainsFunc(op.queues, func(q uint64) bool { return s[q] })
}

func (s queueSet) add(op *entryOp) {
	for _, q := range op.queues {
		s[q] = true
	}
}

// flushedBy splits the journal into what a sync of n makes durable, and the rest.
func (fs *FS) flushedBy(n *inode) (flushed, rest []*entryOp) {
	switch {
	case fs.kind != cluster.POSIX:
		return fs.journal, nil
	case !n.dir():
		return nil, fs.journal
	}
	needed := queueSet{n.ino: true}
	for _, op := range slices.Backward(fs.journal) {
		if needed.has(op) {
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

// surviving splits the journal into what a power failure leaves, and the rest. The first operations
// survive: those of the one metadata log, or of each queue.
func (fs *FS) surviving(rng *rand.Rand, chance float64) (kept, dropped []*entryOp) {
	switch {
	case chance >= 1:
		return fs.journal, nil
	case chance <= 0:
		return nil, fs.journal
	case fs.kind != cluster.POSIX:
		n := rng.IntN(len(fs.journal) + 1)
		return fs.journal[:n], fs.journal[n:]
	}
	ended := queueSet{}
	for _, op := range fs.journal {
		if survives(rng, chance) && !ended.has(op) {
			kept = append(kept, op)
		} else {
			ended.add(op)
			dropped = append(dropped, op)
		}
	}
	return kept, dropped
}
