package machine

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// A scenario can fail because the test machine ran out of disk space, file descriptors or memory, or because the user
// interrupted it. This file records such problems with their times, so that the failure is not blamed on the cluster.

const readInterval = 250 * time.Millisecond

// A Watcher collects the machine's problems during one scenario. A nil Watcher sees none.
type Watcher struct {
	read   func() Reading
	nodes  func() []cluster.Metered
	now    func() int64
	ctxErr func() error
	stop   func()

	mu       sync.Mutex
	oomKills uint64 // the highest count so far
	problems Problems
}

// Watch takes readings and measures the nodes until Stop is called, and notes when ctx is cancelled. nodes returns the
// nodes that exist so far, and now is the history's clock.
func Watch(ctx context.Context, read func() Reading, nodes func() []cluster.Metered, now func() int64) *Watcher {
	w := &Watcher{read: read, nodes: nodes, now: now, ctxErr: ctx.Err}
	w.update()
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	var polling sync.WaitGroup
	polling.Go(func() { // a node may be slow to answer, which must not delay the readings
		for await.Sleep(watching, meterInterval) {
			w.meter(watching)
		}
	})
	polling.Go(func() {
		ticker := time.NewTicker(readInterval)
		defer ticker.Stop()
		for interrupt := ctx.Done(); ; w.update() {
			select {
			case <-watching.Done():
				return
			case <-interrupt:
				// Note the interrupt once, and keep reading: the cluster still runs while its evidence is collected.
				interrupt = nil
			case <-ticker.C:
			}
		}
	})
	w.stop = func() {
		stop()
		polling.Wait()
	}
	return w
}

// Stop ends the readings. Call it once.
func (w *Watcher) Stop() {
	if w != nil {
		w.stop()
	}
}

// Problems takes one more reading, and returns all problems so far.
func (w *Watcher) Problems(ctx context.Context) Problems {
	if w == nil {
		return Problems{}
	}
	problems := w.update()
	if problems.disk.err == nil {
		return problems
	}
	return w.meter(context.WithoutCancel(ctx)) // the shortage may be newer than the last measurement
}

// meter measures the nodes, and returns all problems so far.
func (w *Watcher) meter(ctx context.Context) Problems {
	w.mu.Lock()
	diskWasShort := w.problems.disk.err != nil
	w.mu.Unlock()
	usage := measureNodes(ctx, w.nodes(), diskWasShort, w.now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.problems.nodes = w.problems.nodes.peak(usage)
	return w.problems
}

// update takes a reading, and returns all problems so far.
func (w *Watcher) update() Problems {
	w.mu.Lock()
	defer w.mu.Unlock()
	reading := w.read()
	now := w.now()
	trouble := &w.problems
	if trouble.readAt == 0 {
		trouble.diskShare = reading.DiskShare
	}
	trouble.disk.note(reading.Disk, now)
	trouble.descriptors.note(reading.Descriptors, now)
	if err := w.ctxErr(); errors.Is(err, context.Canceled) { // only a cancellation, as by Ctrl-C, is an interrupt
		trouble.interrupt.note(err, now)
	}
	// The kernel counts OOM kills since it booted, so only a rise after the first reading belongs to this scenario.
	if trouble.readAt != 0 && reading.OOMKills > w.oomKills {
		trouble.oomKills = append(trouble.oomKills, interval{from: trouble.readAt, to: now})
	}
	w.oomKills = max(w.oomKills, reading.OOMKills) // a reading has 0 if the counter could not be opened
	trouble.readAt = max(now, 1)                   // 0 would mean that there has been no reading
	return *trouble
}
