// Package admission queues clusters for CPU, so that a slow machine is not mistaken for a broken
// cluster.
package admission

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/stall"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/flock"
	"github.com/unibus/unibus/sut/proc"
)

// Queue is shared by all processes that use the same folder. Use [Machine] for one with useful
// limits.
type Queue struct {
	Dir string // of the locks; it is created
	// Pressure is the share of the time, in percent, in which a runnable task waits for a processor.
	// If it returns an error no cluster waits.
	Pressure func() (float64, error)
	Limit    float64 // a cluster starts below this pressure
	// between two starts at the limit, until the pressure shows the first one; proportionally less
	// below it
	Spacing time.Duration
	Poll    time.Duration
	Alone   bool // the cluster waits until no other runs, and none starts beside it

	rampUp     time.Duration // between two starts at any pressure: a new cluster has no load yet
	watchEvery time.Duration // between two samples of a running cluster; 0 for none
}

// The machine's pressure is the share of the time in which it stalls. The kernel's figure tells only
// that some task waits, be it one or forty.
const (
	limit     = 5
	sample    = 4 * time.Second // on one core; more cores take new clusters faster
	minSample = 500 * time.Millisecond
	spacing   = 12 * time.Second // likewise
	poll      = 500 * time.Millisecond
)

// Machine is the queue of this machine and user.
func Machine() (Queue, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return Queue{}, fmt.Errorf("open the queue: %w", err)
	}
	cores := time.Duration(runtime.NumCPU())
	pressure := func() (float64, error) { return stall.Waiting(max(sample/cores, minSample)), nil }
	return Queue{Dir: filepath.Join(cache, "unibus", "queue"), Pressure: pressure, Limit: limit,
		rampUp: spacing / cores, watchEvery: watchEvery, Poll: poll}, nil
}

const (
	frontFile = "front" // locked by the process that may start the next cluster
	running   = "running-"
	dirMode   = 0o700
	fileMode  = 0o600
)

// Enter waits until a cluster may start. It counts as running until leave is called or the process
// ends. The only cluster never waits. queued, if not nil, is called while it waits. An error means
// that ctx ended, or that the folder cannot be used.
func (q Queue) Enter(ctx context.Context, queued func(why string)) (leave func(), err error) {
	if err := q.claimDir(); err != nil {
		return nil, err
	}
	front, err := q.lock(ctx, queued)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil || !q.Alone {
			err = errors.Join(err, front.Close())
		}
	}()
	for {
		why, err := q.full(front)
		if err != nil {
			return nil, err
		}
		if why == "" {
			break
		}
		if queued != nil {
			queued(why)
		}
		if err := q.pause(ctx); err != nil {
			return nil, err
		}
	}
	now := time.Now()
	if err := os.Chtimes(front.Name(), now, now); err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	if q.Alone { // it keeps the front of the queue
		return func() { _ = front.Close() }, nil
	}
	release, err := q.take()
	if err != nil || q.watchEvery == 0 {
		return release, err
	}
	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { q.watch(ctx) })
	return func() {
		stop()
		watching.Wait()
		release()
	}, nil
}

// claimDir creates the folder, and refuses one of another user.
func (q Queue) claimDir() error {
	if err := os.MkdirAll(q.Dir, dirMode); err != nil {
		return fmt.Errorf("open the queue: %w", err)
	}
	st, err := os.Lstat(q.Dir)
	if err != nil {
		return fmt.Errorf("open the queue: %w", err)
	}
	if !st.IsDir() || !proc.Owns(st) {
		return fmt.Errorf("open the queue: %s is not a folder of this user: remove it", q.Dir)
	}
	return nil
}

func (q Queue) pause(ctx context.Context) error {
	if !await.Sleep(ctx, q.Poll) {
		return fmt.Errorf("queued: %w", context.Cause(ctx))
	}
	return nil
}

// lock takes the front of the queue.
func (q Queue) lock(ctx context.Context, queued func(why string)) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(q.Dir, frontFile), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	for {
		ok, err := flock.Try(f)
		if ok {
			return f, nil
		}
		if err == nil && queued != nil {
			queued("other clusters are queued, too")
		}
		if err == nil {
			err = q.pause(ctx)
		}
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
}

// full returns why no cluster may start, or "".
func (q Queue) full(front *os.File) (string, error) {
	n, err := q.clusters()
	if err != nil || n == 0 {
		_ = os.Remove(filepath.Join(q.Dir, capacityFile)) // the next run measures for itself
		return "", err
	}
	if q.Alone {
		return fmt.Sprintf("it must run alone; running clusters: %d", n), nil
	}
	if most, ok := q.capacity(time.Now()); ok && n >= most {
		return fmt.Sprintf("clusters have starved on this machine: at most %d run at a time", most), nil
	}
	p, err := q.Pressure()
	if err != nil {
		return "", nil //nolint:nilerr // without a figure no cluster waits
	}
	st, err := front.Stat()
	if err != nil {
		return "", fmt.Errorf("open the queue: %w", err)
	}
	if p >= q.Limit {
		return fmt.Sprintf("the machine is busy: stalled %.0f %%, limit %.0f %%, running clusters: %d", p, q.Limit, n),
			nil
	}
	if time.Since(st.ModTime()) < max(q.rampUp, time.Duration(p/q.Limit*float64(q.Spacing))) {
		return "another cluster is starting", nil
	}
	return "", nil
}

// clusters counts the running clusters. It removes those whose process has ended.
func (q Queue) clusters() (n int, err error) {
	files, err := filepath.Glob(filepath.Join(q.Dir, running+"*"))
	if err != nil {
		return 0, fmt.Errorf("open the queue: %w", err)
	}
	for _, path := range files {
		f, err := os.Open(path) //nolint:gosec // in a folder of this user
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("open the queue: %w", err)
		}
		free, err := flock.Try(f)
		switch {
		case err != nil:
		case free:
			err = os.Remove(path)
		default:
			n++
		}
		if err = errors.Join(err, f.Close()); err != nil && !errors.Is(err, os.ErrNotExist) {
			return 0, err
		}
	}
	return n, nil
}

// take registers a running cluster. The caller holds the front of the queue.
func (q Queue) take() (leave func(), err error) {
	f, err := os.CreateTemp(q.Dir, running+strconv.Itoa(os.Getpid())+"-")
	if err != nil {
		return nil, fmt.Errorf("open the queue: %w", err)
	}
	leave = func() {
		_ = os.Remove(f.Name())
		_ = f.Close() // this releases the lock
	}
	if ok, err := flock.Try(f); !ok {
		leave()
		return nil, errors.Join(fmt.Errorf("open the queue: %s is locked", f.Name()), err)
	}
	return leave, nil
}

const pressureFile = "/proc/pressure/cpu"

// ErrNoPressure means that the kernel does not report CPU pressure.
var ErrNoPressure = errors.New("the kernel does not report CPU pressure")

// CPUPressure reads the kernel's figure, on Linux 4.20 and later. See
// Documentation/accounting/psi.rst.
func CPUPressure() (float64, error) {
	b, err := os.ReadFile(pressureFile)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNoPressure, err)
	}
	return parsePressure(string(b))
}

func parsePressure(s string) (float64, error) {
	for line := range strings.Lines(s) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "some" {
			continue
		}
		v, ok := strings.CutPrefix(words[1], "avg10=")
		p, err := strconv.ParseFloat(v, 64)
		if !ok || err != nil || !(p >= 0 && p <= 100) {
			break
		}
		return p, nil
	}
	return 0, fmt.Errorf("%w: %q", ErrNoPressure, s)
}
