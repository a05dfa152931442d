package store

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
)

// behindSyncedEnd is the kind of damage in which the blocks end before the stream's [mark.End].
const behindSyncedEnd Kind = "behind-synced-end"

// CheckSyncedEnd adds damage to the result of an audit if the blocks end before the stream's [mark.End]. Checksums
// cannot reveal that: a block that was cut between two records verifies, and zeros at its end look like one
// interrupted write.
//
// Only a stream with one replica is checked. The server truncates a replicated stream in order to replay its Raft log.
func (s Stream) CheckSyncedEnd(found *Audited) {
	end := mark.ReadEnd(s.Dir)
	if s.Config.Replicas != 1 || s.isLog() || end.Seq <= found.Last {
		return
	}
	endsInHole := len(found.Holes) > 0 && found.Holes[len(found.Holes)-1].Before == 0
	if !endsInHole {
		// Once a later block exists, the server may compact the recorded block, and so drop every trace of a deleted
		// last message.
		files, err := blockFiles(blockDir(s.Dir))
		if err != nil || slices.ContainsFunc(files, func(f blockFile) bool { return f.number > end.Block }) {
			return
		}
		if !s.syncedEndHasExpired() {
			found.Holes = append(found.Holes, Hole{After: found.Last, First: end.Block, Last: end.Block})
		}
	}
	found.SyncedLast = end.Seq
	found.Damaged = append(found.Damaged, Damage{Kind: behindSyncedEnd, Block: end.Block, Seq: found.Last + 1,
		Why: fmt.Sprintf("the blocks end at sequence %d, but were synced up to %d", found.Last, end.Seq)})
}

// syncedEndHasExpired reports whether all messages up to the stream's [mark.End] are older than its maximum age. A
// starting server removes the blocks of such messages before it records the last sequence in a new block. A crash in
// between loses that sequence, but no message.
func (s Stream) syncedEndHasExpired() bool {
	if s.Config.MaxAge <= 0 || s.Config.AllowMsgTTL { // a TTL can exempt a message from the maximum age
		return false
	}
	info, err := os.Stat(mark.EndFile(s.Dir)) // written after the messages that it covers
	return err == nil && time.Since(info.ModTime()) >= s.Config.MaxAge
}
