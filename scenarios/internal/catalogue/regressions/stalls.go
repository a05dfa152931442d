package regressions

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// shortestLimit is the least time that the daemon gives a request. A test that fails sooner has not run out of time.
const shortestLimit = time.Second

// A span is the time in which a test ran.
type span struct{ from, to time.Time }

func (s span) length() time.Duration { return s.to.Sub(s.from) }

// failedWaits returns [check.FigureWaits] for a test with its subtests, or for the package if name is "". Times count
// from zero. It returns none if a failure cannot be a timeout, so that no stall explains it.
func (p packageResult) failedWaits(name string, limit time.Duration, zero time.Time) (waits [][2]int64) {
	var failed []span
	if !p.orderly {
		if p.times[""].length() < limit {
			return nil // it has passed or crashed
		}
		if name == "" && p.outcome == fail {
			failed = append(failed, p.times[""])
		}
	}
	for _, test := range slices.Sorted(maps.Keys(p.tests)) {
		included := name == "" || strings.HasPrefix(test+"/", name+"/")
		if included && p.tests[test] == fail {
			failed = append(failed, p.times[test])
		}
	}
	for _, s := range failed {
		if s.length() < shortestLimit {
			return nil
		}
		waits = append(waits, [2]int64{int64(s.from.Sub(zero)), int64(s.to.Sub(zero))})
	}
	return waits
}
