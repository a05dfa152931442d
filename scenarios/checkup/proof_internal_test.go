package checkup

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// Each line of proofs.sh must end with FAIL: run those that you change. A test of cmd/chaos checks
// that they are valid.
func TestProofs(t *testing.T) {
	s := recorded(t, healthy)
	st := &s.Streams[0]
	st.Config.Name, s.leaderOrAnyNode(st).JS.Config.Sync = "it's", time.Minute
	replicas := map[string][]int{"one-replica": {1}, "async-persist": {1}, "even-replicas": {2, 4}, "one-zone": {3},
		"sync-interval": {3}, "storage-full": {3}}
	var got strings.Builder
	for _, id := range slices.Sorted(maps.Keys(demoExperiments)) {
		if !slices.Contains(IDs(), id) || replicas[id] == nil {
			t.Errorf("the trial %s has no check or no case", id)
		}
		for _, st.Config.Replicas = range replicas[id] {
			got.WriteString(s.demoCommand(Finding{ID: id, Assets: []Asset{st.asset()}}) + "\n")
		}
	}
	if want, err := os.ReadFile("testdata/proofs.sh"); err != nil || got.String() != string(want) {
		t.Errorf("the proofs differ from testdata/proofs.sh (%v):\n%s", err, &got)
	}
}

func TestNoProofThatCannotRun(t *testing.T) {
	for version, runs := range map[string]bool{"2.10.22": true, "2.8.4": false, "2.15.3'; echo '": false} {
		s := recorded(t, healthy)
		for i := range s.Nodes {
			s.Nodes[i].Version = version
		}
		if proof := s.demoCommand(Finding{ID: "sync-interval"}); (proof != "") != runs {
			t.Errorf("the proof for %s is %q", version, proof)
		}
	}
}
