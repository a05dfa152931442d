package explore

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/sut/cluster"
)

func TestNeighboursLeaveANarrowedSearchAlone(t *testing.T) {
	const refused = -1
	scripts := []string{guest.StageScript}
	for name, c := range map[string]struct {
		kind    cluster.Kind
		opts    Options
		percent int
	}{
		"by default": {cluster.Membershipd, Options{}, mixedNeighboursPercent},
		"alone":      {cluster.Membershipd, Options{Stages: scripts}, 100},
		"among others": {cluster.Membershipd, Options{Stages: []string{Running, guest.StageScript}},
			mixedNeighboursPercent},
		"other stages":   {cluster.Membershipd, Options{Stages: []string{Running}}, 0},
		"named faults":   {cluster.Membershipd, Options{Verbs: []string{"kill"}}, 0},
		"plain server":   {cluster.NATSServer, Options{}, 0},
		"asked of plain": {cluster.NATSServer, Options{Stages: scripts}, refused},
		"contradictory":  {cluster.Membershipd, Options{Stages: scripts, Workloads: []string{"users"}}, refused},
	} {
		var s Setup
		s.job.Build.Kind = c.kind
		got, err := s.withNeighbours(c.opts)
		if (err != nil) != (c.percent == refused) ||
			err == nil && (got.neighboursPercent != c.percent || slices.Contains(got.Stages, guest.StageScript)) {
			t.Errorf("%s: %d %%, with the stages %v (%v)", name, got.neighboursPercent, got.Stages, err)
		}
	}
}
