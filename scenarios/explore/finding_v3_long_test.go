//go:build long

package explore_test

import (
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

// TestStoredFindingFailsAgain: its bug is in a release of nats-server, and so stays for ever.
func TestStoredFindingFailsAgain(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	f := stored(t, "a09a63c")
	s, err := explore.Prepare(t.Context(), f.Target, nil)
	if err != nil {
		t.Fatal(err)
	}
	renewed, err := explore.Renew(t.Context(), s, f, 40, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	if res, err := explore.Replay(t.Context(), s, renewed, explore.Output{}); err != nil || res.Same(f) == nil {
		t.Errorf("the replay fails with %v (%v)", res.Failed, err)
	}
}
