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
)

// Watch measures until the returned function is called. It syncs a file in dir, and takes times from
// now. An error means that stalls of the disk may be missing.
func Watch(ctx context.Context, dir string, now func() int64) (stop func() (history.Stalls, error)) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var s history.Stalls
	var err error
	wg.Go(func() { s.CPU = cpuStalls(ctx, now, overload) })
	wg.Go(func() { s.Disk, err = slowSyncs(ctx, now, dir) })
	return func() (history.Stalls, error) {
		cancel()
		wg.Wait()
		return s, err
	}
}

// Waiting measures for d. It returns the percentage of the time in which the CPU stalled.
func Waiting(d time.Duration) float64 {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	began := time.Now()
	now := func() int64 { return int64(time.Since(began)) }
	s := history.Stalls{CPU: cpuStalls(ctx, now, overload)}
	return 100 * float64(s.Within(0, now())) / float64(now())
}

func cpuStalls(ctx context.Context, now func() int64, overload func() float64) (stalls [][2]int64) {
	summed, lost := now(), int64(0)
	for woke := now(); ctx.Err() == nil; {
		due := woke + int64(wakeEvery)
		await.Sleep(ctx, wakeEvery)
		if woke = now(); woke-due >= int64(lateWake) {
			stalls = append(stalls, [2]int64{due, woke})
		}
		lost += int64(overload() * float64(wakeEvery))
		if woke-summed >= int64(sumEvery) {
			if lost >= int64(lateWake) {
				stalls = append(stalls, [2]int64{summed, summed + lost})
			}
			summed, lost = woke, 0
		}
	}
	return stalls
}

func slowSyncs(ctx context.Context, now func() int64, dir string) (stalls [][2]int64, err error) {
	f, err := os.CreateTemp(dir, ".sync-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	err = os.Remove(f.Name()) // at once, so that a killed run leaves nothing
	for err == nil && await.Sleep(ctx, syncEvery) {
		began := now()
		_, err = f.WriteAt([]byte{0}, 0)
		err = errors.Join(err, f.Sync())
		if ended := now(); ended-began >= int64(slowSync) {
			stalls = append(stalls, [2]int64{began, ended})
		}
	}
	return stalls, err
}
