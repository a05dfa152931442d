package users

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// A user's new connections must wait until a sweep that began after the change has looked at all
// streams that the user lost. Otherwise they receive from a push consumer that is still there.
func TestUserWaitsForASweepOfItsStreams(t *testing.T) {
	for name, c := range map[string]struct {
		lost          string
		during        bool // the change comes while the sweep runs
		failed, waits bool // the sweep of ORDERS; the user after it
	}{
		"swept":                      {lost: "ORDERS"},
		"all swept":                  {lost: access.AnyStream},
		"another stream failed":      {lost: "JOBS", failed: true},
		"its stream failed":          {lost: "ORDERS", failed: true, waits: true},
		"one of all streams failed":  {lost: access.AnyStream, failed: true, waits: true},
		"during a sweep of it":       {lost: "ORDERS", during: true, waits: true},
		"during a sweep of another":  {lost: "JOBS", during: true, waits: true},
		"all streams during a sweep": {lost: access.AnyStream, during: true, waits: true},
	} {
		r := newRevocations()
		r.add([]access.Effect{{User: "olga", Streams: []string{"ORDERS"}}})
		r.take(map[string]bool{})
		r.add([]access.Effect{{User: "rita", Streams: []string{c.lost}}})
		rita := r.open[1]
		waits := func() bool {
			select {
			case <-rita.done:
				return false
			default:
				return true
			}
		}
		if !c.during {
			r.take(map[string]bool{})
		}
		failed := map[string]bool{}
		if c.failed {
			failed["ORDERS"] = true
		}
		if r.finish(failed); waits() != c.waits {
			t.Errorf("%s: the user waits: %t, want %t", name, waits(), c.waits)
		}
		next := map[string]bool{}
		if r.take(next); c.waits && !next[c.lost] {
			t.Errorf("%s: the next sweep looks at %v", name, next)
		}
		if r.finish(nil); waits() {
			t.Errorf("%s: the user still waits after the next sweep", name)
		}
	}
}
