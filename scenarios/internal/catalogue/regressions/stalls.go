package regressions

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// A test can time out because the machine stalled, and not because of a bug. This file finds the periods in which
// failed tests ran, so that the checker can compare them with the recorded stalls, and report the run as
// inconclusive rather than failed.

// shortestTimeout is the shortest timeout that the daemon gives a request. A test that fails sooner has not timed
// out.
const shortestTimeout = time.Second

// A span is the time in which a test ran.
type span struct{ from, to time.Time }

func (s span) length() time.Duration { return s.to.Sub(s.from) }

// failedWaits returns the value of [check.FigureWaits] for the named test and its subtests, or for the whole
// package if name is "". That is the start and end of each failed test, in nanoseconds since origin. limit is the
// package's timeout.
//
// It returns nil if any failure cannot have been a timeout, so that no stall is accepted as its explanation.
func (p packageResult) failedWaits(name string, limit time.Duration, origin time.Time) (waits [][2]int64) {
	var failed []span
	if !p.reportedFailure { // the test binary did not print its final FAIL line
		if p.times[""].length() < limit {
			return nil // the package passed or crashed
		}
		if name == "" && p.outcome == fail { // the package as a whole timed out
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
		if s.length() < shortestTimeout {
			return nil
		}
		waits = append(waits, [2]int64{int64(s.from.Sub(origin)), int64(s.to.Sub(origin))})
	}
	return waits
}
