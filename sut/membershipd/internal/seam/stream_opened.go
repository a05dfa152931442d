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

// Opened is a stream in files that the starting server has just read. It has no consumers yet.
type Opened struct {
	srv    *server.Server
	stream *stream
	store  *fileStore
	config *server.StreamConfig
}

// FindOpened finds such a stream.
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

// SetLimits gives limits to a stream that was opened without max_msgs and max_bytes, and applies them.
// Unlike an edit it writes no metadata and publishes no advisory.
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
		expireStored(o.store)
	}
	filesLock.of(o.store).Lock()
	defer filesLock.of(o.store).Unlock()
	if tuned.BlockSize > 0 {
		filesConfig.of(o.store).BlockSize = tuned.BlockSize
	}
	return errors.Join(enforceMsgLimit(o.store), enforceBytesLimit(o.store))
}

// DateBlocks corrects the times by which the server finds messages, and the window for duplicates that it has
// filled by them.
func (o Opened) DateBlocks() (changed bool, err error) {
	blocks := blocksOf(storeOf(o.stream))
	if !blocks.dateErasedEnds(storeOf(o.stream)) {
		return false, nil
	}
	blocks.OrderTimes()
	return true, cutStreamTo(o.stream, &server.StreamReplicatedState{LastSeq: math.MaxUint64}) // it cuts nothing off
}

// FinishRollup purges what the last message replaces, and the schedule that it ends. It leaves out a
// message from before the last edit: roll-ups may have been off then.
func (o Opened) FinishRollup(edited time.Time) (purged bool, err error) {
	var state, after server.StreamState
	storeOf(o.stream).FastState(&state)
	if !o.config.AllowRollup || o.config.DenyPurge || state.LastTime.Before(edited) {
		return false, nil
	}
	m, err := Read(storeOf(o.stream).LoadMsg(state.LastSeq, nil))
	if err != nil {
		return false, nil //nolint:nilerr // it was deleted
	}
	err = m.RollUp(storeOf(o.stream), *o.config)
	storeOf(o.stream).FastState(&after)
	return after.Msgs < state.Msgs, err
}

// AdoptBlocks takes the numbers of the stream's block files. It gives the server back those without messages, or
// removes them if they lie before or after all others.
//
// An emptied block stays on disk for its tombstones, and a start from the index forgets it. The tombstones of its own
// messages then go, and these are back after a crash.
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
		if _, gone := os.Stat(*blockPath.of(block)); gone != nil { // its messages have just expired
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
