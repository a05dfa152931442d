// Package stall measures when the machine keeps its programs waiting. It measures nothing inside a
// node, so an injected fault is no stall.
package stall

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/await"
)

const (
	wakeEvery = 20 * time.Millisecond
	lateWake  = 10 * time.Millisecond  // a few time slices; a shorter delay is no stall
	sumEvery  = 100 * time.Millisecond // the time lost to overload becomes one stall
	syncEvery = 250 * time.Millisecond
	slowSync  = 100 * time.Millisecond

	mostPatience = 4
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

// Watch measures until Stop. It syncs a file in dir, and takes times from now.
func Watch(ctx context.Context, dir string, now func() int64) *Watcher {
	ctx, cancel := context.WithCancel(ctx)
	w := &Watcher{now: now, cancel: cancel}
	w.tasks.Go(func() { w.watchCPU(ctx, overload) })
	w.tasks.Go(func() { w.err = w.watchDisk(ctx, dir) })
	return w
}

// Stop returns all stalls. An error means that those of the disk may be missing.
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

// worked is the time since a moment in which the machine did not stall.
func (w *Watcher) worked(since int64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.now()
	return time.Duration(now - since - w.stalls.Within(since, now))
}

// WithTimeout is [context.WithTimeout] by a clock that stands still during stalls, up to four times the
// limit. A nil Watcher knows no stalls.
func (w *Watcher) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if w == nil {
		return context.WithTimeout(ctx, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, mostPatience*limit)
	began := w.now()
	go func() {
		defer cancel()
		for left := limit; left > 0 && await.Sleep(ctx, left); {
			left = limit - w.worked(began)
		}
	}()
	return ctx, cancel
}

// Waiting measures for d. It returns the percentage of the time in which the CPU stalled.
func Waiting(d time.Duration) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	began := time.Now()
	now := func() int64 { return int64(time.Since(began)) }
	w := &Watcher{now: now}
	w.watchCPU(ctx, overload)
	return 100 * float64(w.stalls.Within(0, now())) / float64(now())
}

func (w *Watcher) watchCPU(ctx context.Context, overload func() float64) {
	summed, lost := w.now(), int64(0)
	for woke := w.now(); ctx.Err() == nil; {
		due := woke + int64(wakeEvery)
		await.Sleep(ctx, wakeEvery)
		if woke = w.now(); woke-due >= int64(lateWake) {
			w.add(&w.stalls.CPU, due, woke)
		}
		lost += int64(overload() * float64(wakeEvery))
		if woke-summed >= int64(sumEvery) {
			if lost >= int64(lateWake) {
				w.add(&w.stalls.CPU, summed, summed+lost)
			}
			summed, lost = woke, 0
		}
	}
}

func (w *Watcher) watchDisk(ctx context.Context, dir string) (err error) {
	f, err := os.CreateTemp(dir, ".sync-*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	err = os.Remove(f.Name()) // at once, so that a killed run leaves nothing
	for err == nil && await.Sleep(ctx, syncEvery) {
		began := w.now()
		_, err = f.WriteAt([]byte{0}, 0)
		err = errors.Join(err, f.Sync())
		if ended := w.now(); ended-began >= int64(slowSync) {
			w.add(&w.stalls.Disk, began, ended)
		}
	}
	return err
}
