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

// calmAfter is the time without a group after which a stream removes its note.
const calmAfter = 2 * time.Second

// A committer does the writes of one stream, in one goroutine.
type committer struct {
	stream    seam.Machine
	consumers *seam.ConsumerFiles
	set       *workaround.Set
	wake      tick.Signal
	active    atomic.Bool // otherwise the server does the writes
	pauses    atomic.Int64
	failed    bool // seam.Machine.Writes guards it

	mu   sync.Mutex
	acks []seam.Ack

	// Only its goroutine uses these.
	store  server.StreamStore
	end    *seam.Appender
	intake seam.Intake
	outbox *seam.Outbox
	note   note
	calm   *time.Timer
}

func newCommitter(m seam.Machine, store server.StreamStore, set *workaround.Set) *committer {
	c := &committer{stream: m, set: set, wake: tick.NewSignal(), store: store, end: seam.OpenAppender(store),
		intake: m.Intake(), outbox: m.NewOutbox(), calm: time.NewTimer(calmAfter), consumers: seam.NewConsumerFiles(store)}
	c.note.dir = c.end.Dir()
	c.intake.OnArrivals(func() {
		if c.active.Load() {
			c.wake.Send()
		}
	})
	c.takeOver()
	c.wake.Send()
	return c
}

func (c *committer) tend() {
	if !c.active.Load() {
		c.wake.Send()
	}
	if c.isWorkQueue() {
		c.stream.Ledgers().All(c.divertAcks)
	}
}

// adopt takes a consumer before it chooses its start.
func (c *committer) adopt(consumer string) {
	c.consumers.GuardNew()
	if c.isWorkQueue() {
		c.stream.Ledgers().Named(consumer, c.divertAcks)
	}
}

// run returns when the stream or ctx ends, or with an error of the disk.
func (c *committer) run(ctx context.Context) error {
	defer c.note.close()
	for ended := c.stream.Ended(); ; {
		select {
		case <-c.wake:
			if err := c.turn(); err != nil {
				return fmt.Errorf("commit the writes to stream %s: %w", c.stream.Config().Name, err)
			}
		case <-c.calm.C:
			c.retract()
		case <-ended: // its folder may belong to another stream by now
			return nil
		case <-ctx.Done():
			c.standDown()
			c.retract()
			return nil
		}
	}
}

// turn commits one group.
func (c *committer) turn() error {
	c.takeOver() // before the wait, or the server would take what arrives meanwhile
	c.stream.Writes().Lock()
	defer c.stream.Writes().Unlock()
	if !suits(c.stream) {
		c.standDown()
		return nil
	}
	g := group{committer: c, config: c.stream.Config()}
	publishes := c.intake.Claim()
	g.shared = publishes+c.waitingAcks() > 1 && c.pauses.Load() == 0
	if err := g.run(); err != nil {
		c.failed = true
		return err
	}
	if c.note.exists() {
		_, _ = c.noteSynced() // the next group tries again
	}
	publishes = c.intake.Claim() // if a batch is next, this hands the queue to the server
	if publishes+c.waitingAcks() > 0 {
		c.wake.Send()
		if g.changes == 0 { // the server is about to store what it had taken before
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

func (c *committer) takeOver() {
	c.active.Store(true)
	c.intake.Claim()
}

// standDown leaves the writes to the server.
func (c *committer) standDown() {
	c.active.Store(false)
	c.intake.Release()
	for ack, ok := c.nextAck(); ok; ack, ok = c.nextAck() {
		ack.Pass()
	}
}

func (c *committer) isWorkQueue() bool { return c.stream.Config().Retention == server.WorkQueuePolicy }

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
	ack, c.acks[0], c.acks = c.acks[0], seam.Ack{}, c.acks[1:]
	return ack, true
}

// noteSynced must not follow a deferred write. It returns the bytes that wait for the next sync, such as the
// tombstones for a single publish.
func (c *committer) noteSynced() (unsynced uint64, _ error) {
	block, size, cached, err := c.end.Written()
	if err != nil {
		return 0, err
	}
	return cached, c.note.set(mark.Position{Block: block, Offset: size})
}

func (c *committer) retract() {
	if !c.stream.Closed() {
		c.note.remove()
	}
}

// read calls f between two groups.
func (c *committer) read(f func()) {
	if c.stream.Node() != nil { // it was scaled up, and an edit may hold its writes for seconds
		f()
		return
	}
	c.stream.Writes().RLock()
	defer c.stream.Writes().RUnlock()
	if !c.failed {
		f()
	}
}

// describe also waits for the sync of an atomic batch. The server does that for a get, but not for the stream's info.
func (c *committer) describe(f func()) {
	c.read(func() {
		if c.stream.Node() == nil {
			c.stream.Isolation().RLock()
			defer c.stream.Isolation().RUnlock()
		}
		f()
	})
}

func (c *committer) pause() (resume func()) {
	c.pauses.Add(1)
	c.read(func() {})
	return func() { c.pauses.Add(-1) }
}
