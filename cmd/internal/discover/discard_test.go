package discover_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/cmd/internal/discover"
)

func TestDiscardRemovesOnlyItsOwnFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	first, _ := discover.New(path, fakeDocker{})
	second, _ := discover.New(path, fakeDocker{})
	if _, err := first.Write(); err != nil {
		t.Fatal(err)
	}
	if _, err := second.Write(); err == nil {
		t.Error("the second draft has replaced the first")
	}
	second.Discard()
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the second draft has removed the first: %v", err)
	}
	first.Discard()
	if left, _ := os.ReadDir(filepath.Dir(path)); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}
