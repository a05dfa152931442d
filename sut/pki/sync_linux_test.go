package pki_test

import (
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/pki"
)

func TestAKeyIsSyncedBeforeItReplacesAnother(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		synctrace.Record(t, dir, func() error { return pki.WriteFile(filepath.Join(dir, "key"), []byte("new")) }).
			WantOrder("write .key.*", "sync .key.*", "rename .key.* key")
	})
}
