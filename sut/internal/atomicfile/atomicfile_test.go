package atomicfile_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/sut/internal/atomicfile"
)

func TestAFailedWriteLeavesTheOldFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state")
	if err := atomicfile.WriteFile(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	errFull := errors.New("disk full")
	err := atomicfile.Replace(path, func(f *os.File) error {
		_, err := f.WriteString("half")
		return errors.Join(err, errFull)
	})
	if !errors.Is(err, errFull) {
		t.Errorf("got %v, want %v", err, errFull)
	}
	if content, err := os.ReadFile(path); string(content) != "old" {
		t.Errorf("the file contains %q (%v), want the old content", content, err)
	}
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the directory contains %v (%v), want no temporary file", files, err)
	}
}
