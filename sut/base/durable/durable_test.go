package durable_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
)

func TestRewrite(t *testing.T) {
	dir, now := filepath.Join(t.TempDir(), "store"), time.Now()
	since := now.Add(-time.Hour)
	if err := durable.Rewrite(dir, since); err != nil {
		t.Errorf("without a directory: %v", err)
	}
	content := bytes.Repeat([]byte(rand.Text()), 10_000)
	changed := map[string]time.Time{"a/old": since.Add(-time.Minute), "a/b/new": since.Add(time.Minute)}
	for name, at := range changed {
		path := filepath.Join(dir, name)
		if err := errors.Join(durable.Create(path, content), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	if err := durable.Rewrite(dir, since); err != nil {
		t.Fatal(err)
	}
	for name, at := range changed {
		got, err := os.ReadFile(filepath.Join(dir, name))
		info, errStat := os.Stat(filepath.Join(dir, name))
		if err := errors.Join(err, errStat); err != nil || !bytes.Equal(got, content) {
			t.Fatalf("%s has another content (%v)", name, err)
		}
		if written := info.ModTime().After(now.Add(-time.Minute)); written != at.After(since) {
			t.Errorf("%s was written: %t", name, written)
		}
	}
}
