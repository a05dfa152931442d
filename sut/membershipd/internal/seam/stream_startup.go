package seam

import (
	"cmp"
	"errors"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Opened is a stream with file storage that the starting server has just loaded, as of the event [StreamOpened]. It has
// no consumers yet. Its methods repair the loaded state before the stream is used.
type Opened struct {
	srv    *server.Server
	stream *stream
	store  *fileStore
	config *server.StreamConfig
}

// FindOpened returns the named stream, which must be in the state that [Opened] describes.
func FindOpened(srv *server.Server, account, name string) (Opened, error) {
	if err := Resolved(); err != nil {
		return Opened{}, err
	}
	a, err := srv.LookupAccount(account)
	if err != nil {
		return Opened{}, err
	}
	stream, err := lookupStream(a, name)
	if err != nil {
		return Opened{}, err
	}
	return Opened{srv, stream, pointerIn[fileStore](storeOf(stream)), streamConfig.of(stream)}, nil
}

// SetLimits sets and enforces the limits of a stream that was opened without max_msgs and max_bytes. Unlike a
// configuration update, it writes no metadata and publishes no advisory.
func (o Opened) SetLimits(msgs, bytes int64, age time.Duration) error {
	streamLock.of(o.stream).Lock()
	streamConfigLock.of(o.stream).Lock()
	filesLock.of(o.store).Lock()
	for _, c := range []*server.StreamConfig{o.config, &filesStream.of(o.store).StreamConfig} {
		c.MaxMsgs, c.MaxBytes, c.MaxAge = msgs, bytes, age
	}
	filesLock.of(o.store).Unlock()
	streamConfigLock.of(o.stream).Unlock()
	var tuned server.FileStoreConfig
	tuneBlockSize(o.stream, &tuned)
	streamLock.of(o.stream).Unlock()
	reserveResources(serverJS.of(o.srv).Load(), o.config)
	if age > 0 {
		expireFileMsgs(o.store)
	}
	filesLock.of(o.store).Lock()
	defer filesLock.of(o.store).Unlock()
	if tuned.BlockSize > 0 {
		filesConfig.of(o.store).BlockSize = tuned.BlockSize
	}
	return errors.Join(enforceMsgLimit(o.store), enforceBytesLimit(o.store))
}

// DateBlocks corrects the blocks' end times, which the server uses to find messages by time. If any was wrong, it also
// rebuilds the duplicate window, which the server has filled using those times.
func (o Opened) DateBlocks() (changed bool, err error) {
	blocks := blocksOf(storeOf(o.stream))
	if !blocks.fixErasedEndTimes(storeOf(o.stream)) {
		return false, nil
	}
	blocks.OrderTimes()
	// A truncation to the highest sequence removes nothing, but rebuilds the duplicate window.
	return true, prepareForWALReplay(o.stream, &server.StreamReplicatedState{LastSeq: math.MaxUint64})
}

// FinishRollup completes the roll-up of the stream's last message, in case the server stopped between storing the
// message and purging: see [Message.RollUp]. It ignores a message from before edited, the time of the last
// configuration update, because roll-ups may have been disabled then.
func (o Opened) FinishRollup(edited time.Time) (purged bool, err error) {
	var state, after server.StreamState
	storeOf(o.stream).FastState(&state)
	if !o.config.AllowRollup || o.config.DenyPurge || state.LastTime.Before(edited) {
		return false, nil
	}
	m, err := Read(storeOf(o.stream).LoadMsg(state.LastSeq, nil))
	if err != nil {
		return false, nil //nolint:nilerr // the last message was deleted
	}
	err = m.RollUp(storeOf(o.stream), *o.config)
	storeOf(o.stream).FastState(&after)
	return after.Msgs < state.Msgs, err
}

// AdoptBlocks makes the server aware of block files that it did not load. numbers lists all of the stream's block
// files. An unknown block is inserted as a block without messages, or deleted if it lies before or after all known
// blocks.
//
// An emptied block stays on disk for the sake of its tombstones, but a server that starts from the index forgets it.
// The server would then drop the tombstones of that block's own messages, and those messages would return after a
// crash.
func (o Opened) AdoptBlocks(numbers []uint32) (changed bool, err error) {
	b := blocksOf(storeOf(o.stream))
	defer b.OrderTimes()
	filesLock.of(b.store).Lock()
	defer filesLock.of(b.store).Unlock()
	list := filesBlocks.of(b.store)
	for _, number := range numbers {
		i, known := slices.BinarySearchFunc(*list, number, func(block *msgBlock, number uint32) int {
			return cmp.Compare(*blockNumber.of(block), number)
		})
		if known {
			continue
		}
		block := initBlock(b.store, number)
		if _, statErr := os.Stat(*blockPath.of(block)); statErr != nil { // its messages have just expired
			continue
		}
		changed = true
		if i == 0 || i == len(*list) {
			err = errors.Join(err, b.remove(block))
			continue
		}
		next := atomic.LoadUint64(blockFirst.of((*list)[i]))
		*blockFirst.of(block), *blockLast.of(block) = next, next-1
		*list, (*filesByNumber.of(b.store))[number] = slices.Insert(slices.Clone(*list), i, block), block
	}
	return changed, err
}
