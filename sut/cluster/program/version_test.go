package program_test

import (
	"cmp"
	"os"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/pins"
)

func TestLatestServerIsInGoMod(t *testing.T) {
	if p, err := pins.Find("../../..", program.LatestServer); err != nil || p.HasChanges() {
		t.Errorf("go.mod does not have nats-server %s: %v", program.LatestServer, err)
	}
}

// TestMakeChoosesTheServer: the go command ignores an overlay whose paths it spells otherwise.
func TestMakeChoosesTheServer(t *testing.T) {
	if got, want := ownVersion(t), cmp.Or(os.Getenv(pins.EnvVar), program.LatestServer); got != want {
		t.Errorf("the tests have nats-server %s, and the programs that they build %s: use 'make test NATS=%[1]s'", got, want)
	}
}
