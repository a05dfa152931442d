//go:build long

package explore_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A single server forgets at a kill what a limit has removed, if there is room for it by then.
func TestAFindingBecomesAScript(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	ctx := t.Context()
	s, err := explore.Prepare(ctx, explore.Target{Build: "nats-server@" + program.LatestServer, Nodes: 1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var found explore.Finding
	enough := errors.New("found")
	_, err = explore.Explore(ctx, s, explore.Options{Runs: 200, Features: []string{"max_msgs", "edit"},
		Verbs: []string{"kill"}, Settings: []string{explore.NoSettings}, Found: func(f explore.Finding) error {
			if f.Known != "limit-forgotten" {
				return nil
			}
			found = f
			return enough
		}})
	if !errors.Is(err, enough) {
		t.Fatalf("the bug was not found: %v", err)
	}
	small, err := explore.Shrink(ctx, s, found, func(int, explore.Run) {})
	if err != nil || !small.IsScript() || len(small.Lines()) > 12 {
		t.Fatalf("%v: %s\n%s", err, small.Cause, strings.Join(small.Lines(), "\n"))
	}
	file := filepath.Join(t.TempDir(), "small.json")
	if err := small.Write(file); err != nil {
		t.Fatal(err)
	}
	read, err := explore.ReadFinding(file)
	if err != nil || !read.SameScript(small) {
		t.Fatalf("read again, it is %v (%v)", read.Lines(), err)
	}
	res, err := explore.Replay(ctx, s, read, explore.Output{})
	if err != nil || res.Hash != small.Hash {
		t.Errorf("the replay has the hash %s, want %s (%v)", res.Hash, small.Hash, err)
	}
	if same := res.Like(found.Failure); same == nil || res.Known(*same) != found.Known {
		t.Errorf("the script shows %v, want the bug %s", res.Failed, found.Known)
	}
}
