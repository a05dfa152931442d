// Package diskprobe finds the disk failures that nats-server does not report. If fsync fails or hangs, the server
// looks healthy, and acknowledges what only the other nodes have.
package diskprobe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// File is what the probe writes, in the data directory.
const File = "disk-probe"

const (
	fileSize = 4096
	interval = time.Second
	// patience is after how many intervals of one attempt the disk counts as hanging. It counts
	// intervals and not seconds, because time in which the process was suspended says nothing about
	// the disk.
	patience = 30
)

// ErrLost means that the disk failed to sync, or hangs.
var ErrLost = errors.New("the disk lost writes")

var errSync = errors.New("sync")

// Probe writes and syncs a small file every second.
type Probe struct {
	path     string
	log      *slog.Logger
	interval time.Duration
	good     atomic.Pointer[time.Time] // start of the last successful attempt
	failed   atomic.Pointer[error]     // error of the last finished attempt; nil if it succeeded
	waited   atomic.Int64              // intervals that the present attempt has taken
}

// New returns a Probe of a data directory.
func New(dir string, log *slog.Logger) *Probe {
	return &Probe{path: filepath.Join(dir, File), log: log, interval: interval}
}

// Run probes until ctx ends. It does not wait for a hanging attempt then.
func (p *Probe) Run(ctx context.Context) {
	ticks := tick.Every(ctx, p.interval)
	for {
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.attempt()
		}()
		if !p.outlast(ctx, done) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
	}
}

// outlast waits for an attempt and counts the intervals. It returns false if ctx ended first.
func (p *Probe) outlast(ctx context.Context, done <-chan struct{}) bool {
	t := time.NewTicker(p.interval)
	defer t.Stop()
	defer p.waited.Store(0)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-done:
			return true
		case <-t.C:
			p.waited.Add(1)
		}
	}
}

func (p *Probe) attempt() {
	began := time.Now()
	err := writeSynced(p.path)
	before := p.failed.Load()
	if err != nil {
		p.failed.Store(&err)
		if before == nil {
			p.log.Error("cannot write to the data directory", "error", err)
		}
		return
	}
	p.failed.Store(nil)
	p.good.Store(&began)
	if before != nil {
		p.log.Info("the data directory takes writes again")
	}
}

// writeSynced truncates the file first, so that it needs free space. Overwriting works on a full
// disk.
func writeSynced(path string) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, durable.FileMode)
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.Write(make([]byte, fileSize)); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("%w: %w", errSync, err)
	}
	return nil
}

// Wait returns true after the first success. A server that starts on a read-only or full disk does
// more harm than one that is down.
func (p *Probe) Wait(ctx context.Context) bool {
	t := time.NewTicker(interval / 20)
	defer t.Stop()
	for p.good.Load() == nil {
		select {
		case <-ctx.Done():
			return false
		case <-t.C:
		}
	}
	return true
}

// Lost returns an error if the last sync failed or the present attempt hangs.
func (p *Probe) Lost() error {
	if n := p.waited.Load(); n >= patience {
		return fmt.Errorf("%w: it hangs, nothing was synced for %s", ErrLost, time.Duration(n)*p.interval)
	}
	if err := p.failed.Load(); err != nil && errors.Is(*err, errSync) {
		return fmt.Errorf("%w: %w", ErrLost, *err)
	}
	return nil
}

// GiveUp makes the present attempt count as hanging. It spares tests the wait.
func (p *Probe) GiveUp() { p.waited.Store(patience) }

// Facts returns the age of the last success and the error of the last attempt.
func (p *Probe) Facts() (age time.Duration, failed string) {
	age = health.Never
	if t := p.good.Load(); t != nil {
		age = time.Since(*t)
	}
	if err := p.failed.Load(); err != nil {
		failed = (*err).Error()
	}
	return age, failed
}

// LastAlive returns when this node last wrote its disk probe, by its own clock then. It is zero for
// a new node.
func LastAlive(dataDir string) (time.Time, error) {
	st, err := os.Stat(filepath.Join(dataDir, File))
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("read when this node was last up: %w", err)
	}
	return st.ModTime(), nil
}
