//go:build long

package explore_test

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

// TestApplication finds a bug of the example shop, shrinks it, replays it, and sees that its fix holds.
func TestApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	const bug = "retry-without-id"
	s := shop(t, bug)
	var f explore.Finding
	sum, err := explore.Explore(t.Context(), s, explore.Options{Runs: 20, Findings: 1,
		Verbs: []string{"drop-publish-ack"}, Found: func(found explore.Finding) error { f = found; return nil }})
	if err != nil || f.Code != bug || !strings.Contains(f.Fix, "Nats-Msg-Id") {
		t.Fatalf("%v: %+v (%v)", sum, f, err)
	}
	if f, err = explore.Shrink(t.Context(), s, f, func(int, explore.Run) {}); err != nil || len(f.Steps) != 1 {
		t.Fatalf("it shrinks to %q (%v)", f.Lines(), err)
	}

	file, err := f.Save(t.TempDir())
	if text, _ := os.ReadFile(file); err != nil || strings.Contains(string(text), "SHOP_BUG") {
		t.Fatalf("want a file without the application's variables (%v):\n%s", err, text)
	}
	if f, err = explore.ReadFinding(file); err != nil {
		t.Fatal(err)
	}
	res, err := explore.Replay(t.Context(), s, f, explore.Output{})
	if err != nil || res.Hash != f.Hash || s.AppChange(f) != "" {
		t.Errorf("the replay has the hash %s, want %s (%v) %s", res.Hash, f.Hash, err, s.AppChange(f))
	}

	fixed := shop(t, "")
	if _, err := explore.Renew(t.Context(), fixed, f, 1, io.Discard); !errors.Is(err, explore.ErrPasses) ||
		fixed.AppChange(f) == "" {
		t.Errorf("want that the correct shop passes, and counts as changed: %v", err)
	}
}

func shop(t *testing.T, bug string) explore.Setup {
	t.Helper()
	program.NeedSimulation(t)
	t.Setenv("SHOP_BUG", bug)
	s, err := explore.Prepare(t.Context(), explore.Target{Experiment: "../experiment/examples/shop/chaos.yaml"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
