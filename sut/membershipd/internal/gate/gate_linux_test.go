package gate_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/gate"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shut returns a file behind a gate whose check changes the content to "new".
func shut(ctx context.Context, t *testing.T, s *gate.Set) (f *os.File, opened chan struct{}) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "block"))
	must(t, err)
	opened = make(chan struct{})
	must(t, s.BlockReads(ctx, f, gate.Callbacks{
		MayHaveReader: func() bool { return true },
		Check:         func() bool { return os.WriteFile(f.Name(), []byte("new"), 0) == nil },
		OnOpen:        func() { close(opened) },
	}))
	_, errWrite := f.WriteAt([]byte("old"), 0)
	_, errRead := f.ReadAt(make([]byte, 1), 0)
	must(t, errors.Join(errWrite, errRead, f.Sync()))
	if s.Poll() {
		t.Error("a check begins without a reader")
	}
	return f, opened
}

func read(f *os.File) string {
	_, _ = f.Seek(0, io.SeekStart)
	content, _ := io.ReadAll(f)
	return string(content)
}

func TestReaderWaitsForTheCheck(t *testing.T) {
	var s gate.Set
	f, opened := shut(t.Context(), t, &s)
	content := make(chan string, 1)
	go func() { content <- read(f) }()
	for len(content) == 0 && !s.Poll() {
		runtime.Gosched()
	}
	if got := <-content; got != "new" {
		t.Fatalf("read %q, from before the check", got)
	}
	<-opened
}

func TestGateEndsWithItsFileOrContext(t *testing.T) {
	var s gate.Set
	f, opened := shut(t.Context(), t, &s)
	must(t, f.Close())
	<-opened

	ctx, cancel := context.WithCancel(t.Context())
	f, opened = shut(ctx, t, &s)
	cancel()
	<-opened
	if got := read(f); got != "old" || s.Len() != 0 {
		t.Errorf("read %q, and %d gates are shut", got, s.Len())
	}
}
