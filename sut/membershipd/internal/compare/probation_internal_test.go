package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/probation"
)

func TestAReplicaWithGapsWaitsForAComparison(t *testing.T) {
	for name, c := range map[string]struct {
		check failedCheck
		want  probation.Result
	}{
		"no gaps":                    {failedCheck{}, probation.Unanswered},
		"a loss":                     {failedCheck{lost: true}, probation.Pending},
		"a leader's loss":            {failedCheck{lost: true, leads: true}, probation.Pending},
		"a doubt":                    {failedCheck{doubted: true}, probation.Pending},
		"alone with a loss":          {failedCheck{noPeerCompares: true, lost: true}, probation.Pending},
		"alone with a leader's loss": {failedCheck{noPeerCompares: true, lost: true, leads: true}, probation.Unanswered},
		"alone with a doubt":         {failedCheck{noPeerCompares: true, doubted: true}, probation.Unanswered},
	} {
		if got := c.check.result(); got != c.want {
			t.Errorf("%s: the result is %d, want %d", name, got, c.want)
		}
	}
}
