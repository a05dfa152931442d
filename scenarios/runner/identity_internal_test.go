package runner

import (
	"testing"
	"testing/fstest"
)

func TestOnlySourceAndToolchainIdentifyTheHarness(t *testing.T) {
	const toolchain = "go1.26.0 linux/amd64"
	source := func(changed string) fstest.MapFS {
		files := fstest.MapFS{"go.mod": {}, "cmd/main.go": {}, "cmd/main_test.go": {}}
		if changed != "" {
			files[changed] = &fstest.MapFile{Data: []byte("changed")}
		}
		return files
	}
	original := sourceDigest(source(""), toolchain)
	for changed, same := range map[string]bool{
		"": true, "cmd/main_test.go": true, "cmd/main.go": false, "cmd/new.go": false, "go.mod": false,
	} {
		if got := sourceDigest(source(changed), toolchain); (got == original) != same {
			t.Errorf("after a change of %q the digest is %s, and it was %s", changed, got, original)
		}
	}
	if sourceDigest(source(""), "go1.27.0 linux/amd64") == original {
		t.Error("another toolchain gives the same digest")
	}
}
