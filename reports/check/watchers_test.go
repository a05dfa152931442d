package check_test

import (
	"fmt"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Every revision has expired by the end. The n-th is written at n seconds, and the fourth after it replaces it.
func TestExpiryExcusesNoWatcher(t *testing.T) {
	t.Parallel()
	watchers := check.Consumers{Target: "b", Kinds: []string{"watch"}, Complete: true}
	c := check.Trimmed{Stream: "S", Check: check.Of(watchers)}
	watched := func(delay int64, revisions []int) *story {
		s := bucketStory(maxAge5s).inventory(sec/2, 1, 0)
		for n := 11; n <= 40; n++ {
			s.publish(n, uint64(n), int64(n)*sec)
			s.h.Ops[n-1].Kind, s.h.Ops[n-1].Target = history.Put, "b"
		}
		for _, n := range revisions {
			s.h.Deliveries = append(s.h.Deliveries, history.Delivery{Target: "b", Kind: "watch", Client: "watch-0",
				Seq: uint64(n), Key: subjectOf(n), Value: fmt.Sprint("m", n), Asked: ms, At: int64(n)*sec + delay})
		}
		return s
	}
	whole := watched(5*ms, upTo(40)).end()
	runTable(t, []tableCase{
		{"all arrive", c, whole, pass},
		{"one is skipped", c, watched(5*ms, upTo(40, 4)).end(), fail(check.CodeSkipped)},
		{"it was gone before the next arrived", c, watched(6*sec, upTo(40, 4)).end(), pass},
		{"the watcher stops", c, watched(5*ms, upTo(10)).end(), fail(check.CodeBehind)},
		{"it may still be looking for a node", c, watched(5*ms, upTo(10)).fault("kill", 20*sec).end(), pass},
	})
	for _, test := range check.RunSelfTests(check.Of(c), &whole, 1) {
		if test.Applied && !test.Detected {
			t.Errorf("the self-test %s is not detected: %s", test.Corruption.Name, test.Note)
		}
	}
}
