package groupcommit

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file has the goroutine that performs one unreplicated stream's writes in place of the server, so that many
// publishes and acks can share one sync.
//
// The committer claims the stream's queue of publishes and, for a work queue, diverts its consumers' acks to
// itself. Whenever work arrives, it commits one group while holding the stream's write lock,
// [seam.Machine.WriteLock]. If the stream stops qualifying, for example because it is scaled up, the committer
// hands both back to the server. Until then it keeps the queue, also between groups, except while the server has to
// process a batch or a traced publish.
//
// Between a group's writes and its sync, the store has messages that a power failure would undo. No client may learn
// of them, or an acknowledged publish could be lost. So the outbox holds back what the stream sends, requests that
// read the store wait in betweenGroups, and neither resumes after a failed write or sync.
//
// A change is one publish or one ack, and a group (group.go) is the changes that share one sync. The grouping file
// (groupingfile.go) tells the next startup how much of the stream's last message block is synced.

// idleTimeout is how long after its last group a stream removes its grouping file.
const idleTimeout = 2 * time.Second

// A committer performs the writes of one stream, in one goroutine.
type committer struct {
	stream      seam.Machine        // this server's replica
	consumers   *seam.ConsumerFiles // keeps the consumers' state files from getting ahead of a group
	workarounds *workaround.Set
	wake        tick.Signal  // makes run commit the next group
	active      atomic.Bool  // false while the server performs the writes
	pauses      atomic.Int64 // while positive, every change gets its own sync
	failed      bool         // a write or sync has failed; guarded by stream.WriteLock()

	mu   sync.Mutex
	acks []seam.Ack // diverted acks, in order of arrival

	// Only the committer's goroutine uses these fields.
	store        server.StreamStore
	appender     *seam.Appender // the write side of store
	publishQueue seam.Intake    // the stream's queue of publishes
	outbox       *seam.Outbox   // holds back what the stream sends
	groupingFile groupingFile
	idleTimer    *time.Timer // fires idleTimeout after the last group began
}

func newCommitter(m seam.Machine, store server.StreamStore, workarounds *workaround.Set) *committer {
	c := &committer{stream: m, workarounds: workarounds, wake: tick.NewSignal(), store: store,
		appender: seam.AppenderOf(store), publishQueue: m.Intake(), outbox: m.NewOutbox(),
		idleTimer: time.NewTimer(idleTimeout), consumers: seam.NewConsumerFiles(store)}
	c.groupingFile.dir = c.appender.Dir()
	c.publishQueue.OnArrivals(func() {
		if c.active.Load() {
			c.wake.Send()
		}
	})
	c.takeOver()
	c.wake.Send()
	return c
}

// refresh makes an inactive committer check again whether the stream qualifies, and diverts the acks of new
// consumers.
func (c *committer) refresh() {
	if !c.active.Load() {
		c.wake.Send()
	}
	if c.isWorkQueue() {
		c.stream.Consumers().All(c.divertAcks) // for each of the stream's consumers
	}
}

// adoptConsumer hooks into a new consumer. It must be called before the consumer chooses its start sequence.
func (c *committer) adoptConsumer(consumer string) {
	c.consumers.HookNew()
	if c.isWorkQueue() {
		c.stream.Consumers().WithConsumer(consumer, c.divertAcks)
	}
}

// run commits groups until the stream is closed or ctx is done. It returns an error if a write or sync fails.
func (c *committer) run(ctx context.Context) error {
	defer c.groupingFile.close()
	for ended := c.stream.Done(); ; {
		select {
		case <-c.wake:
			if err := c.commitNextGroup(); err != nil {
				return fmt.Errorf("commit the writes to stream %s: %w", c.stream.Config().Name, err)
			}
		case <-c.idleTimer.C:
			c.removeGroupingFile()
		// Leave the grouping file alone: the directory may belong to another stream by now.
		case <-ended:
			return nil
		case <-ctx.Done():
			c.handBack()
			c.removeGroupingFile()
			return nil
		}
	}
}

// commitNextGroup commits one group, and wakes the committer again if more work is waiting.
func (c *committer) commitNextGroup() error {
	// Claim the queue before waiting for the lock, or the server would take the publishes that arrive
	// meanwhile.
	c.takeOver()
	c.stream.WriteLock().Lock()
	defer c.stream.WriteLock().Unlock()
	if !canGroupCommit(c.stream) {
		c.handBack()
		return nil
	}
	g := group{committer: c, config: c.stream.Config()}
	waitingPublishes := c.publishQueue.Claim() // Claim may be repeated, and returns the length of the queue
	// Defer the sync to the end of the group, unless there is only one change or grouping is paused.
	g.mayDefer = waitingPublishes+c.waitingAcks() > 1 && c.pauses.Load() == 0
	if err := g.run(); err != nil {
		c.failed = true
		return err
	}
	if c.groupingFile.exists() {
		_, _ = c.recordSyncedPosition() // the next group tries again
	}
	waitingPublishes = c.publishQueue.Claim() // if a batch or traced publish is next, this hands the queue to the server
	if waitingPublishes+c.waitingAcks() > 0 {
		c.wake.Send()
		if g.changes == 0 { // let the server finish the publishes that it took from the queue earlier
			runtime.Gosched()
		}
	}
	return nil
}

func (c *committer) waitingAcks() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.acks)
}

// takeOver makes publishes and acks go to the committer instead of the server.
func (c *committer) takeOver() {
	c.active.Store(true)
	c.publishQueue.Claim()
}

// handBack returns the queue of publishes and the diverted acks to the server.
func (c *committer) handBack() {
	c.active.Store(false)
	c.publishQueue.Release()
	for ack, ok := c.nextAck(); ok; ack, ok = c.nextAck() {
		ack.PassToServer()
	}
}

func (c *committer) isWorkQueue() bool { return c.stream.Config().Retention == server.WorkQueuePolicy }

// divertAcks makes a consumer's acks go to c.acks while the committer is active.
func (c *committer) divertAcks(l seam.Ledger) {
	l.DivertAcks(func(ack seam.Ack) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !c.active.Load() {
			return false
		}
		c.acks = append(c.acks, ack)
		c.wake.Send()
		return true
	})
}

func (c *committer) nextAck() (ack seam.Ack, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.acks) == 0 {
		return ack, false
	}
	ack = c.acks[0]
	c.acks[0] = seam.Ack{}
	c.acks = c.acks[1:]
	return ack, true
}

// recordSyncedPosition writes the end of the last block's file to the grouping file. It must not be called
// between a deferred write and its sync. It returns the number of bytes that are still in the block's cache,
// such as the tombstones for a publish outside a group.
func (c *committer) recordSyncedPosition() (unsynced uint64, _ error) {
	block, size, cached, err := c.appender.WritePosition()
	if err != nil {
		return 0, err
	}
	return cached, c.groupingFile.set(mark.Position{Block: block, Offset: size})
}

func (c *committer) removeGroupingFile() {
	if !c.stream.Closed() {
		c.groupingFile.remove()
	}
}

// betweenGroups calls f while no group is in progress. After a failed write or sync it does not call f, because
// the store may hold messages that are not on disk.
func (c *committer) betweenGroups(f func()) {
	// The stream was scaled up, so it has no groups, and a configuration update may hold its write lock for
	// seconds.
	if hasRaftLog := c.stream.Node() != nil; hasRaftLog {
		f()
		return
	}
	c.stream.WriteLock().RLock()
	defer c.stream.WriteLock().RUnlock()
	if !c.failed {
		f()
	}
}

// betweenGroupsAndBatches is like betweenGroups, but also waits for the sync of an atomic batch. The server
// does that itself for a message get, but not for a stream info request.
func (c *committer) betweenGroupsAndBatches(f func()) {
	c.betweenGroups(func() {
		if c.stream.Node() == nil {
			// The server holds this lock across a whole atomic batch.
			c.stream.IsolationLock().RLock()
			defer c.stream.IsolationLock().RUnlock()
		}
		f()
	})
}

// pause waits for the current group, and gives every change its own sync until resume is called.
func (c *committer) pause() (resume func()) {
	c.pauses.Add(1)
	c.betweenGroups(func() {}) // wait for the current group
	return func() { c.pauses.Add(-1) }
}
