package durable_test

import (
	"testing"

	"github.com/unibus/unibus/sut/base/durable"
)

func TestUnknownFileSystemsAreNotTrusted(t *testing.T) {
	for dir, want := range map[string]string{"/proc": "type 0x9fa0", t.TempDir() + "/missing": "unknown"} {
		if name, journaled := durable.FileSystem(dir); name != want || journaled {
			t.Errorf("%s is on %s, journaled: %v", dir, name, journaled)
		}
	}
}
