package history

import (
	"cmp"
	"encoding/json"
	"slices"
)

// This file stores in a run's history when the test machine stalled, and reads that back for the checkers. Times are
// nanoseconds since the run began.

const stallsKind = "stalls"

// DataTimedOut is the Event.Data key that marks a step that timed out and thereby ended the run.
// Its value is the time at which the step began.
const DataTimedOut = "timed_out_since"

// Stalls lists the periods in which the test machine itself delayed programs, as pairs of start and
// end times. Checkers use them to tell a slow cluster from an overloaded machine.
type Stalls struct {
	CPU  [][2]int64 `json:"cpu"`  // runnable threads did not run
	Disk [][2]int64 `json:"disk"` // a sync of one byte was slow
}

// Events encodes the stalls as history events. It returns at least one event, so that a run without
// stalls can be told from a run in which they were not measured.
func (s Stalls) Events() (events []Event) {
	const maxPerEvent = 1000 // stalls of each kind per event, to limit the line length
	for len(events) == 0 || len(s.CPU)+len(s.Disk) > 0 {
		c, d := min(maxPerEvent, len(s.CPU)), min(maxPerEvent, len(s.Disk))
		events = append(events, Event{Kind: stallsKind, Name: "machine",
			Data: map[string]any{"cpu": s.CPU[:c], "disk": s.Disk[:d]}})
		s = Stalls{s.CPU[c:], s.Disk[d:]}
	}
	return events
}

// Stalls returns the run's stalls. measured is false if the history has no readable measurement, as
// in simulations and in runs of earlier releases.
func (h *History) Stalls() (s Stalls, measured bool) {
	for _, e := range h.Events {
		if e.Kind != stallsKind {
			continue
		}
		var part Stalls
		// Data holds Go slices in a live run, but generic JSON values if it was read from a file. A round trip decodes
		// both.
		b, err := json.Marshal(e.Data)
		if err != nil || json.Unmarshal(b, &part) != nil {
			return Stalls{}, false
		}
		s = Stalls{append(s.CPU, part.CPU...), append(s.Disk, part.Disk...)}
		measured = true
	}
	return s, measured
}

// Within returns the total stall time between from and to. Overlapping stalls count once.
func (s Stalls) Within(from, to int64) (ns int64) {
	all := slices.DeleteFunc(slices.Concat(s.CPU, s.Disk), func(x [2]int64) bool { return x[1] < from || x[0] > to })
	slices.SortFunc(all, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	for _, x := range all {
		if start, end := max(x[0], from), min(x[1], to); end > start {
			ns += end - start
			from = end // so that the next stall does not count the same time again
		}
	}
	return ns
}
