package calls

import (
	"context"
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file checks that an atomic batch fits within the storage limits (workaround BatchAtLimit). On a stream with one
// replica, nats-server's processJetStreamAtomicBatchMsg stores the messages of a commit one by one, and checks those
// limits before each. If it reaches a limit halfway, it keeps the messages that it has already stored and sends no
// response.
//
// The batchTracker (batches.go) calls fits when a batch's commit arrives, and rejects the whole batch if the result is
// false. Only the application's account, streams.AccountBus, is checked.
//
// Other streams can still use up the room while an accepted batch waits or is being stored. So the node's limit for the
// batch's storage type is lifted until the stream has processed the commit. That cannot go on for long, because fits
// compares with the real limit, and accepts no more batches once it is reached. The account's limit needs no such step:
// since 2.15.4, the server checks it once for the whole batch.

// writeWaitTimeout is how long fits waits for a write in progress to finish.
const writeWaitTimeout = time.Second

// storageLimits holds the usage of this node, in bytes, at which the application's streams reach a
// limit. For file storage that is the node's or the account's limit. For memory it is always the
// node's, because the daemon defines the account itself and gives it no memory limit.
type storageLimits struct {
	js           *seam.JetStream
	file, memory int64
}

// measureStorageLimits refreshes g.storageLimits. It takes locks that a publish must not wait for, so
// it runs at startup and on every tick instead of when a batch arrives.
func (g *Guard) measureStorageLimits() {
	if !g.workarounds.On(workaround.BatchAtLimit) {
		return
	}
	js, node := seam.JetStreamOf(g.srv), g.srv.JetStreamConfig()
	bus, err := g.srv.LookupAccount(streams.AccountBus)
	if js == nil || node == nil || err != nil {
		return // the server is shutting down
	}
	limits := &storageLimits{js: js, file: node.MaxStore, memory: node.MaxMemory}
	if account := bus.JetStreamUsage(); account.Limits.MaxStore > 0 {
		// The account's limit covers the whole cluster. This node reaches it by storing what the account has left.
		usedHere, _ := js.Used()
		accountFree := account.Limits.MaxStore - int64(account.Store) //nolint:gosec // < 2^63
		limits.file = min(limits.file, usedHere+accountFree)
	}
	g.storageLimits.Store(limits)
}

// freeBytes returns how many more bytes this node can store before it reaches a limit.
func (g *Guard) freeBytes(storage server.StorageType) int64 {
	limits := g.storageLimits.Load()
	if limits == nil {
		return math.MaxInt64
	}
	file, memory := limits.js.Used()
	if storage == server.MemoryStorage {
		return limits.memory - memory
	}
	return limits.file - file
}

// fits reports whether the stream can grow by the given number of bytes without reaching a storage
// limit. It is always true for a replicated stream.
func (b *batchTracker) fits(config *server.StreamConfig, bytes int64) bool {
	if !b.checkStorage || config.Replicas > 1 || bytes <= b.guard.freeBytes(config.Storage) {
		return true
	}
	if config.MaxBytes <= 0 { // nothing is evicted to make room
		return false
	}
	// The stream stops growing at max_bytes, so it is enough if the remainder up to max_bytes fits.
	//
	// The stream's byte count agrees with the node's only between writes, hence the isolation lock, which the server
	// holds during each write. The wait needs a timeout, because the writer may itself be waiting for the inbound
	// queue, which is locked during this call. After a timeout, the counts are compared without the lock.
	ctx, cancel := context.WithTimeout(context.Background(), writeWaitTimeout)
	defer cancel()
	if await.Until(ctx, time.Millisecond, b.stream.isolationLock.TryRLock) {
		defer b.stream.isolationLock.RUnlock()
	}
	return config.MaxBytes-int64(b.stream.state().Bytes) <= b.guard.freeBytes(config.Storage) //nolint:gosec // < 2^63
}

// liftLimitsForCommit lifts the node's limit for a storage type until the stream has processed the arriving commit.
func (b *batchTracker) liftLimitsForCommit(storage server.StorageType) {
	alreadyLifted := b.liftedUntil > 0
	b.liftedUntil = b.arrivals
	if alreadyLifted {
		return
	}
	restore := b.guard.nodeLimits.Lift(b.guard.srv, storage)
	go func() {
		defer restore()
		await.Until(context.Background(), commitPollInterval, func() (processed bool) {
			closed := b.stream.replica.Closed() // then it processes nothing more
			b.stream.replica.BetweenArrivals(func(pending int) {
				if processed = closed || b.arrivals-pending >= b.liftedUntil; processed {
					b.liftedUntil = 0
				}
			})
			return processed
		})
	}()
}
