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

// This file lets package opening correct a stream right after the starting server has loaded it from disk, so that the
// stream has the same messages as before the restart. It works on the server's private state: an expression such as
// *filesBlocks.of(s) is a private field (layout.go), and functions such as initBlock are the server's own (links.go).
// A block is one of the numbered files in which a file store keeps its messages.

// OpenedStream is a stream with file storage that the starting server has just loaded, as of the event [StreamOpened].
// It has no consumers yet. Its methods repair the loaded state before the stream is used.
type OpenedStream struct {
	srv    *server.Server
	stream *stream
	store  *fileStore
	config *server.StreamConfig
}

// FindOpened returns the named stream, which must be in the state that [OpenedStream] describes.
func FindOpened(srv *server.Server, account, name string) (OpenedStream, error) {
	if err := CheckLayout(); err != nil {
		return OpenedStream{}, err
	}
	a, err := srv.LookupAccount(account)
	if err != nil {
		return OpenedStream{}, err
	}
	stream, err := lookupStream(a, name)
	if err != nil {
		return OpenedStream{}, err
	}
	return OpenedStream{srv: srv, stream: stream, store: pointerIn[fileStore](storeOf(stream)),
		config: streamConfig.of(stream)}, nil
}

// SetLimits sets and enforces the limits of a stream that was opened without max_msgs and max_bytes. Unlike a
// configuration update, it writes no metadata and publishes no advisory.
//
// Package opening has the server open some streams without their limits, because the server applies limits differently
// at startup than while it runs.
func (o OpenedStream) SetLimits(msgs, bytes int64, age time.Duration) error {
	streamLock.of(o.stream).Lock()
	streamConfigLock.of(o.stream).Lock()
	filesLock.of(o.store).Lock()
	// The stream and its store each have a copy of the configuration.
	for _, c := range []*server.StreamConfig{o.config, &filesStream.of(o.store).StreamConfig} {
		c.MaxMsgs, c.MaxBytes, c.MaxAge = msgs, bytes, age
	}
	filesLock.of(o.store).Unlock()
	streamConfigLock.of(o.stream).Unlock()
	// The server derives the block size and its storage reservation from the limits, so redo both.
	var tuned server.FileStoreConfig
	tuneBlockSize(o.stream, &tuned) // the server's stream.autoTuneFileStorageBlockSize
	streamLock.of(o.stream).Unlock()
	reserveResources(serverJS.of(o.srv).Load(), o.config) // the server's jetStream.reserveStreamResources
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

// FixBlockTimes corrects the blocks' end times, which the server uses to find messages by time. If any was wrong, it
// also rebuilds the duplicate window, which the server has filled using those times.
func (o OpenedStream) FixBlockTimes() (changed bool, err error) {
	blocks := blocksOf(storeOf(o.stream))
	if !blocks.fixErasedEndTimes(storeOf(o.stream)) {
		return false, nil
	}
	blocks.FixEmptyBlockTimes()
	// A truncation to the highest sequence removes nothing, but rebuilds the duplicate window.
	return true, prepareForWALReplay(o.stream, &server.StreamReplicatedState{LastSeq: math.MaxUint64})
}

// FinishRollup completes the roll-up of the stream's last message, in case the server stopped between storing the
// message and purging: see [Message.RollUp]. It ignores a message from before editedAt, the time of the last
// configuration update, because roll-ups may have been disabled then.
func (o OpenedStream) FinishRollup(editedAt time.Time) (purged bool, err error) {
	var state, after server.StreamState
	storeOf(o.stream).FastState(&state)
	if !o.config.AllowRollup || o.config.DenyPurge || state.LastTime.Before(editedAt) {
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
// An emptied block stays on disk for the sake of its tombstones, the records which say that earlier messages were
// removed. But a server that takes its list of blocks from index.db forgets that block. The server would then drop the
// tombstones of that block's own messages, and those messages would return after a crash.
func (o OpenedStream) AdoptBlocks(numbers []uint32) (changed bool, err error) {
	b := blocksOf(storeOf(o.stream))
	defer b.FixEmptyBlockTimes() // gives the inserted blocks an end time; takes the lock, so it must run after the unlock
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
		// A block without messages has a first sequence beyond its last.
		next := atomic.LoadUint64(blockFirst.of((*list)[i]))
		*blockFirst.of(block), *blockLast.of(block) = next, next-1
		*list = slices.Insert(slices.Clone(*list), i, block)
		(*filesByNumber.of(b.store))[number] = block
	}
	return changed, err
}
