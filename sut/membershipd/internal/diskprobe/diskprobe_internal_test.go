package diskprobe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestDiskProbe(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	p := New(dir, slog.New(slog.DiscardHandler))
	if age, failed := p.Facts(); age != health.Never || failed != "" {
		t.Errorf("before the first attempt: %v, %q", age, failed)
	}
	p.attempt()
	if age, failed := p.Facts(); age != health.Never || !strings.Contains(failed, fs.ErrNotExist.Error()) &&
		!strings.Contains(failed, "no such file") {
		t.Errorf("without a directory: %v, %q", age, failed)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	p.attempt()
	if age, failed := p.Facts(); age < 0 || failed != "" {
		t.Errorf("with a directory: %v, %q", age, failed)
	}
	if info, err := os.Stat(p.path); err != nil || info.Size() != fileSize ||
		info.Mode().Perm() != durable.FileMode {
		t.Errorf("it wrote %v, %v", info, err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	p.attempt()
	if age, failed := p.Facts(); age < 0 || failed == "" {
		t.Errorf("after it was lost: %v, %q", age, failed)
	}
}

// TestDiskProbeDecides: a failed sync stops the daemon, a failed write only keeps it from starting.
func TestDiskProbeDecides(t *testing.T) {
	for _, c := range []struct {
		err   error
		fatal bool
	}{{fmt.Errorf("write: %w", syscall.ENOSPC), false}, {fmt.Errorf("%w: %w", errSync, syscall.EIO), true}} {
		p := New(t.TempDir(), slog.New(slog.DiscardHandler))
		p.failed.Store(&c.err)
		if err := p.Lost(); errors.Is(err, ErrLost) != c.fatal {
			t.Errorf("%v: %v", c.err, err)
		}
		const briefly = 60 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), briefly)
		if p.Wait(ctx) {
			t.Errorf("%v: it starts", c.err)
		}
		cancel()
		p.attempt()
		if err := p.Lost(); err != nil || !p.Wait(t.Context()) {
			t.Errorf("after a success: %v", err)
		}
	}
}

// TestDiskProbeThatHangs: a hanging disk must not keep the daemon from ending.
func TestDiskProbeThatHangs(t *testing.T) {
	p := New(t.TempDir(), slog.New(slog.DiscardHandler))
	if err := syscall.Mkfifo(p.path, 0o600); err != nil { // opening it waits for a reader
		t.Fatal(err)
	}
	p.interval = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		p.Run(ctx)
	}()
	servertest.WaitUntil(t, "the disk counts as lost", func() bool { return p.Lost() != nil })
	if err := p.Lost(); !errors.Is(err, ErrLost) {
		t.Errorf("of a disk that hangs: %v", err)
	}
	if age, failed := p.Facts(); age != health.Never || failed != "" {
		t.Errorf("of a disk that hangs: %v, %q", age, failed)
	}
	cancel()
	<-ended
	r, err := os.Open(p.path) // unblock it
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
