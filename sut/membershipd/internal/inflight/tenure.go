package inflight

import (
	"hash/maphash"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// maxSettled keeps a tenure within a few megabytes.
const maxSettled = 1 << 17

// A tenure remembers what a new leader commits, for as long as its predecessor may ask. The log would not do: a new
// leader may compact it at once.
type tenure struct {
	term       uint64
	since      uint64 // it has seen all entries after this index
	generation int

	seed    maphash.Seed
	settled map[uint64]struct{} // hashes of reply subjects; nil once it has stopped
}

func newTenure(first seam.Commit, generation int) tenure {
	t := tenure{term: first.Term, since: first.Index - 1, generation: generation, seed: maphash.MakeSeed()}
	if t.since > 0 { // the first leader has no predecessor
		t.settled = map[uint64]struct{}{}
	}
	return t
}

func (t *tenure) stop() { t.settled = nil }

func (t *tenure) commit(c seam.Commit) {
	if t.settled == nil {
		return
	}
	replies, err := c.Replies()
	for _, reply := range replies {
		t.settle(reply)
	}
	if err != nil || len(t.settled) > maxSettled {
		t.stop()
	}
}

func (t *tenure) settle(reply string) { t.settled[maphash.String(t.seed, reply)] = struct{}{} }

// lacks reports whether a publish is certainly neither committed nor settled otherwise.
func (t *tenure) lacks(o orphan) bool {
	if t.settled == nil || o.After < t.since {
		return false
	}
	_, settled := t.settled[maphash.String(t.seed, o.Reply)]
	return !settled
}
