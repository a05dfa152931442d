package history

import "sort"

// Inventory says which sequences a stream held at one moment, as its leader reported them. It shows a loss before
// a limit, an age or a purge would have removed the message anyway.
type Inventory struct {
	Target string `json:"target"` // as in Metadata.Target
	Asked  int64  `json:"asked"`
	At     int64  `json:"at"`     // of the answer
	Status string `json:"status"` // as in [Metadata]; only StreamFound has sequences

	First uint64 `json:"first,omitempty"` // Last+1 if the stream is empty
	Last  uint64 `json:"last,omitempty"`
	// Gaps has the first and the last sequence of each run that is missing between these, in order.
	Gaps [][2]uint64 `json:"gaps,omitempty"`
	// Partial says that there are gaps which are not listed.
	Partial bool `json:"partial,omitempty"`
}

// Holds reports whether the stream certainly had a sequence.
func (v Inventory) Holds(seq uint64) bool {
	if v.Partial || seq == 0 || seq < v.First || seq > v.Last {
		return false
	}
	i := sort.Search(len(v.Gaps), func(i int) bool { return v.Gaps[i][1] >= seq })
	return i == len(v.Gaps) || v.Gaps[i][0] > seq
}

// Inventory writes what a stream holds.
func (r *Recorder) Inventory(x Inventory) {
	r.stamp(&x.At)
	r.write(tInventory, &x, func(m *History) { m.Inventories = append(m.Inventories, x) })
}
