package history

import (
	"cmp"
	"encoding/json"
	"slices"
)

const stallsKind = "stalls"

// DataTimedOut is in the Data of the note about a step that gave up waiting, and so ended the run. It
// is the time at which the step began.
const DataTimedOut = "timed_out_since"

// Stalls are the times in which the machine kept programs waiting, each with its start and its end.
type Stalls struct {
	CPU  [][2]int64 `json:"cpu"`  // runnable threads did not run
	Disk [][2]int64 `json:"disk"` // a sync of one byte was slow
}

// Events hold the stalls of a whole run. There is at least one.
func (s Stalls) Events() (events []Event) {
	const most = 1000 // in one line of the record
	for len(events) == 0 || len(s.CPU)+len(s.Disk) > 0 {
		c, d := min(most, len(s.CPU)), min(most, len(s.Disk))
		events = append(events, Event{Kind: stallsKind, Name: "machine",
			Data: map[string]any{"cpu": s.CPU[:c], "disk": s.Disk[:d]}})
		s = Stalls{s.CPU[c:], s.Disk[d:]}
	}
	return events
}

// Stalls returns those of the run. Simulations and earlier releases did not measure any.
func (h *History) Stalls() (s Stalls, measured bool) {
	for _, e := range h.Events {
		if e.Kind != stallsKind {
			continue
		}
		var part Stalls
		b, err := json.Marshal(e.Data)
		if err != nil || json.Unmarshal(b, &part) != nil {
			return Stalls{}, false
		}
		s, measured = Stalls{append(s.CPU, part.CPU...), append(s.Disk, part.Disk...)}, true
	}
	return s, measured
}

// Within returns for how long the machine stalled between two times. Stalls that overlap count once.
func (s Stalls) Within(from, to int64) (ns int64) {
	all := slices.DeleteFunc(slices.Concat(s.CPU, s.Disk), func(x [2]int64) bool { return x[1] < from || x[0] > to })
	slices.SortFunc(all, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	for _, x := range all {
		if start, end := max(x[0], from), min(x[1], to); end > start {
			ns, from = ns+end-start, end
		}
	}
	return ns
}
