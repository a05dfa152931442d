package proc_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/proc"
)

func TestAbandoned(t *testing.T) {
	parent := t.TempDir()
	mkdir := func() *proc.Dir {
		d, err := proc.MkdirTemp(parent, "x-")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(d.Path, "data"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return d
	}
	living, dead, unlocked := mkdir(), mkdir(), mkdir()
	if err := dead.Lock.Close(); err != nil { // as the kernel does
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(unlocked.Path, "lock")); err != nil {
		t.Fatal(err)
	}
	fresh, old := filepath.Join(parent, "fresh"), filepath.Join(parent, "old")
	for _, dir := range []string{fresh, old} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	ago := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(old, ago, ago); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{living.Path: false, dead.Path: true, unlocked.Path: true, fresh: false,
		old: true, filepath.Join(parent, "gone"): false} {
		d, err := proc.Abandoned(path)
		if err != nil || (d != nil) != want {
			t.Errorf("%s is abandoned: %t, %v; want %t", path, d != nil, err, want)
		}
		if d == nil {
			continue
		}
		if err := d.Remove(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s is still there", path)
		}
	}
	if err := living.Remove(); err != nil {
		t.Error(err)
	}
}
