package history

import "sort"

// An Inventory lists the sequences that a stream held at one moment, as reported by the stream
// leader. It can reveal a loss that would be invisible at the end of the run, when a limit or a
// purge would have removed the message anyway.
type Inventory struct {
	Target string `json:"target"` // as in Metadata.Target
	Asked  int64  `json:"asked"`  // when the request was sent
	At     int64  `json:"at"`     // when the response arrived
	Status string `json:"status"` // as in [Metadata]; only StreamFound has sequences

	First uint64 `json:"first,omitempty"` // Last+1 if the stream is empty
	Last  uint64 `json:"last,omitempty"`
	// Gaps lists the missing ranges between First and Last, inclusive and in ascending order.
	Gaps [][2]uint64 `json:"gaps,omitempty"`
	// Partial means that Gaps is incomplete.
	Partial bool `json:"partial,omitempty"`
}

// Holds reports whether the stream certainly held seq. It is always false for a partial inventory.
func (v Inventory) Holds(seq uint64) bool {
	if v.Partial || seq == 0 || seq < v.First || seq > v.Last {
		return false
	}
	i := sort.Search(len(v.Gaps), func(i int) bool { return v.Gaps[i][1] >= seq })
	return i == len(v.Gaps) || v.Gaps[i][0] > seq
}

// Inventory records a stream inventory.
func (r *Recorder) Inventory(x Inventory) {
	r.stamp(&x.At)
	r.write(tInventory, &x, func(m *History) { m.Inventories = append(m.Inventories, x) })
}
