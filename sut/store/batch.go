package store

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
)

// This file recovers a stream with one replica from a power failure during the commit of an atomic batch.
//
// nats-server first syncs a copy of the whole batch to a directory. It then appends the messages to the stream, syncs
// them with one fsync, and deletes the copy. At startup, if the stream ends in the middle of a batch, the server
// appends the rest from the copy. But as in a group commit (groupcommit.go), the disk may have kept later sectors of
// the batch and lost earlier ones. The stream then has a gap that the server does not fill. Truncating the block at
// that gap lets the server complete the batch, or leaves nothing of the batch if the gap includes its first message.

// batchesDir is relative to a stream's directory, and has a subdirectory for each batch that is not fully stored.
const batchesDir = "batches"

// RecoverBatch truncates the last block of a stopped stream where sectors of an interrupted atomic batch are missing,
// and returns the number of bytes removed. Any other damage is left for [Stream.Audit].
func (s Stream) RecoverBatch() (cut int64, _ error) {
	if staged, _ := os.ReadDir(filepath.Join(s.Dir, batchesDir)); len(staged) == 0 || s.Err != nil {
		return 0, nil //nolint:nilerr // the audit reports damaged metadata
	}
	cut, err := s.cutTornBatch()
	if err != nil {
		return 0, fmt.Errorf("recover the last atomic batch of %s: %w", s.Target(), err)
	}
	return cut, nil
}

func (s Stream) cutTornBatch() (cut int64, _ error) {
	var id string       // of the batch that the block's last intact message belongs to
	var firstSeq uint64 // of that batch
	tail := newRecovery(s, time.Now())
	tail.visit = func(x rawRecord) {
		if x.seq&seqFlags == 0 {
			position, _ := strconv.ParseUint(headerValue(x.header, "Nats-Batch-Sequence"), 10, 64)
			id, firstSeq = headerValue(x.header, "Nats-Batch-Id"), x.seq+1-position
		}
	}
	files, err := tail.files()
	if errors.Is(err, ErrEncrypted) || err == nil && len(files) == 0 {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if err := tail.readBlock(files[len(files)-1]); err != nil {
		return 0, err
	}
	if _, err := os.Stat(filepath.Join(s.Dir, batchesDir, batchDirName(id))); id == "" || err != nil {
		return 0, nil //nolint:nilerr // no batch was being stored
	}
	b := tail.blocks[0]
	loaded, ok := tail.loadBlock(b)
	if !ok || int64(len(loaded.decoded)) != loaded.fileSize { // a compressed block was synced
		return 0, nil
	}
	// A batch can be larger than a group commit, so look for unwritten sectors again, without the limit on the size.
	for i, d := range b.damage {
		part := loaded
		part.stored = loaded.stored[:min(len(loaded.stored), int(d.Offset)+mark.MaxGroupCommitBytes)]
		b.damage[i].tornGroupCommit = isTornGroupCommit(part, gap{off: int(d.Offset), size: int(d.Length)})
	}
	return cutTornGroup(tail, batchStart(tail, files, firstSeq))
}

// batchStart returns a position in the last block, which tail has read, after which there are only records of the batch
// that begins at firstSeq. If the message before the batch is not intact, it may be in a gap, so the position is then
// the batch's first intact message.
func batchStart(tail *recovery, files []blockFile, firstSeq uint64) mark.Position {
	b := tail.blocks[0]
	start := mark.Position{Block: b.number}
	if firstSeq == 1 {
		return start
	}
	if len(files) > 1 {
		previous := newRecovery(tail.stream, tail.asOf)
		if previous.readBlock(files[len(files)-2]) == nil && previous.lastSeqRead()+1 >= firstSeq {
			return start
		}
	}
	start.Offset = b.fileSize
	if i := slices.IndexFunc(b.refs, func(r messageRef) bool { return r.seq+1 >= firstSeq }); i >= 0 {
		start.Offset = int64(b.refs[i].off)
	}
	return start
}

// batchDirName returns the name of a batch's subdirectory, as nats-server's getHash does.
func batchDirName(id string) string {
	const digits, length = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz", 8
	sum := sha256.Sum256([]byte(id))
	name := sum[:length]
	for i, b := range name {
		name[i] = digits[int(b)%len(digits)]
	}
	return string(name)
}

// headerValue returns the first value of a message's header field, or "".
func headerValue(header []byte, name string) string {
	for line := range bytes.Lines(header) {
		if value, ok := bytes.CutPrefix(line, []byte(name+":")); ok {
			return string(bytes.TrimSpace(value))
		}
	}
	return ""
}
