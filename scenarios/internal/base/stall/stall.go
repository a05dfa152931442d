// Package stall measures stalls: intervals in which an overloaded machine keeps programs waiting for the CPU or the
// disk. With them, a slow machine is not mistaken for a slow server.
//
// A CPU stall is detected when a sleeping goroutine wakes late, or when the kernel's run queue is long. A disk stall
// is detected when syncing a one-byte write is slow. Nothing is measured inside a node, so a fault injected into a
// node does not count as a stall.
package stall

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	wakeInterval   = 20 * time.Millisecond
	minCPUStall    = 10 * time.Millisecond  // a few scheduler time slices
	overloadWindow = 100 * time.Millisecond // the time lost to overload in each window is recorded as one stall
	syncInterval   = 250 * time.Millisecond
	minDiskStall   = 100 * time.Millisecond

	// maxTimeoutFactor limits how far stalls can extend a timeout.
	maxTimeoutFactor = 4
)

// A Watcher collects stalls.
type Watcher struct {
	now    func() int64
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	err    error

	mu     sync.Mutex
	stalls history.Stalls
}

// Watch starts measuring stalls, until [Watcher.Stop] is called or ctx is done. It measures the disk with a temporary
// file in dir. now is the history's clock, in nanoseconds.
func Watch(ctx context.Context, dir string, now func() int64) *Watcher {
	ctx, cancel := context.WithCancel(ctx)
	w := &Watcher{now: now, cancel: cancel}
	w.tasks.Go(func() { w.watchCPU(ctx, overload) })
	w.tasks.Go(func() { w.err = w.watchDisk(ctx, dir) })
	return w
}

// Stop ends the measurement and returns all stalls. An error means that disk stalls may be missing.
func (w *Watcher) Stop() (history.Stalls, error) {
	w.cancel()
	w.tasks.Wait()
	return w.stalls, w.err
}

func (w *Watcher) add(list *[][2]int64, from, to int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*list = append(*list, [2]int64{from, to})
}

// unstalledSince returns the time that has passed since the given moment, not counting stalls.
func (w *Watcher) unstalledSince(since int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	return time.Duration(now - since - w.stalls.Within(since, now))
}

// WithTimeout is like [context.WithTimeout], but time spent in stalls does not count toward limit. The context ends
// after four times the limit in any case. On a nil Watcher, it is the same as context.WithTimeout.
func (w *Watcher) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if w == nil {
		return context.WithTimeout(ctx, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, maxTimeoutFactor*limit)
	began := w.now()
	go func() {
		defer cancel()
		for left := limit; left > 0 && await.Sleep(ctx, left); {
			left = limit - w.unstalledSince(began)
		}
	}()
	return ctx, cancel
}

// MeasureCPUStall blocks for d, and returns the percentage of that time that was spent in CPU stalls.
func MeasureCPUStall(d time.Duration) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	began := time.Now()
	now := func() int64 { return int64(time.Since(began)) }
	w := &Watcher{now: now}
	w.watchCPU(ctx, overload)
	return 100 * float64(w.stalls.Within(0, now())) / float64(now())
}

// watchCPU records late wake-ups, and the time lost to overload, until ctx is done.
func (w *Watcher) watchCPU(ctx context.Context, overload func() float64) {
	windowStart, lost := w.now(), int64(0)
	for woke := w.now(); ctx.Err() == nil; {
		due := woke + int64(wakeInterval)
		await.Sleep(ctx, wakeInterval)
		if woke = w.now(); woke-due >= int64(minCPUStall) {
			w.add(&w.stalls.CPU, due, woke)
		}
		// overload is the fraction of time that threads lose in the run queue. The sum for a window is recorded as a single
		// stall at the window's start.
		lost += int64(overload() * float64(wakeInterval))
		if woke-windowStart >= int64(overloadWindow) {
			if lost >= int64(minCPUStall) {
				w.add(&w.stalls.CPU, windowStart, windowStart+lost)
			}
			windowStart, lost = woke, 0
		}
	}
}

// watchDisk records slow syncs of a file in dir until ctx is done.
func (w *Watcher) watchDisk(ctx context.Context, dir string) (err error) {
	f, err := os.CreateTemp(dir, ".sync-*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	err = os.Remove(f.Name()) // unlink now, so that a killed run leaves no file behind
	for err == nil && await.Sleep(ctx, syncInterval) {
		began := w.now()
		_, err = f.WriteAt([]byte{0}, 0)
		err = errors.Join(err, f.Sync())
		if ended := w.now(); ended-began >= int64(minDiskStall) {
			w.add(&w.stalls.Disk, began, ended)
		}
	}
	return err
}
