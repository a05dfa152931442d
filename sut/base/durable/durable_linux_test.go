package durable_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestWritesAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		root := t.TempDir()
		record := func(do func() error) synctrace.Trace { return synctrace.Record(t, root, do) }
		file := filepath.Join(root, "a", "b", "file")
		record(func() error { return durable.Create(file, []byte("first")) }).WantDurable()
		record(func() error { return durable.Replace(file, []byte("second")) }).WantDurable().
			WantOrder("rename * a/b/file")
		record(func() error { return durable.ReplaceShared(file, []byte("third")) }).WantDurable().
			WantOrder("rename * a/b/file")
		record(func() error { return durable.Rewrite(root, time.Time{}) }).WantDurable()
		record(func() error { return durable.MkdirAll(filepath.Join(root, "c", "d")) }).WantDurable()
		// The process that created the directory may have died before its sync.
		record(func() error { return durable.MkdirAll(filepath.Join(root, "c", "d")) }).WantOrder("sync c")
	})
}
