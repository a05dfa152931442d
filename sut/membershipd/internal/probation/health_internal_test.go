package probation

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestAReplicaOnProbationMakesTheNodeUnhealthy(t *testing.T) {
	// The comparer reports a replica that differs, with more details.
	for result, want := range map[Result]int{Pending: 1, Unanswered: 1, Differs: 0} {
		r := &replica{}
		r.latestResult.Store(int32(result))
		mgr := &Manager{onProbation: map[seam.Machine]*replica{{}: r}}
		var d health.Data
		for range 2 { // one reason is enough
			if mgr.Amend(&d); d.Behind.Count != want {
				t.Errorf("with the result %d, the reasons are %q", result, d.Behind.First)
			}
		}
	}
}
