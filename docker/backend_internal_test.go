package docker

import (
	"os"
	"testing"
)

func TestChildProcessesKeepTheirReaper(t *testing.T) {
	if err := configureTestcontainers(); err != nil {
		t.Fatal(err)
	}
	if got := os.Getenv("TESTCONTAINERS_RYUK_DISABLED"); got != reaperOfThisProcess {
		t.Errorf("child processes get TESTCONTAINERS_RYUK_DISABLED=%q, want %q", got, reaperOfThisProcess)
	}
}

var reaperOfThisProcess = os.Getenv("TESTCONTAINERS_RYUK_DISABLED")
