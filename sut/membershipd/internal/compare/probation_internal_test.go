package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/probation"
)

func TestAReplicaWithGapsWaitsLongerForAComparison(t *testing.T) {
	for name, c := range map[string]struct {
		check failedCheck
		want  probation.Result
	}{
		"no gaps":                    {failedCheck{err: errNotCurrent}, probation.Unanswered},
		"a loss":                     {failedCheck{err: errNotCurrent, lost: true}, probation.Pending},
		"a leader's loss":            {failedCheck{err: errNotCurrent, lost: true, leads: true}, probation.Pending},
		"unseen messages":            {failedCheck{err: errNotCurrent, unseen: true}, probation.Pending},
		"alone with a loss":          {failedCheck{err: errNoPeerResponds, lost: true}, probation.Pending},
		"alone with a leader's loss": {failedCheck{err: errNoPeerResponds, lost: true, leads: true}, probation.Unanswered},
		"alone with unseen messages": {failedCheck{err: errNoPeerResponds, unseen: true}, probation.Unanswered},
	} {
		if got := c.check.result(); got != c.want {
			t.Errorf("%s: the result is %d, want %d", name, got, c.want)
		}
	}
}
