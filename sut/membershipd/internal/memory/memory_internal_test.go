package memory

import (
	"log/slog"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// crowd is a user's connections of one kind. Sizes are in MiB.
type crowd struct {
	user                 string
	count, subscriptions int
	pending, maxPending  int64
	reads                bool
	closed               int // as expected

	writes  uint64
	dropped int
}

func (c *crowd) Drop() { c.dropped++ }

func (c *crowd) Writes() uint64 {
	if c.reads {
		c.writes++
	}
	return c.writes
}

func (c *crowd) load() seam.ClientLoad {
	return seam.ClientLoad{Pending: c.pending << 20, MaxPending: c.maxPending << 20, Subscriptions: c.subscriptions}
}

func TestTheWorstOffenderGoes(t *testing.T) {
	workers := crowd{count: 16, pending: 64, reads: true} // half of the budget
	for name, crowds := range map[string][]crowd{
		"workers with backlogs":      {workers, workers},
		"eight of them pause":        {workers, {count: 8, pending: 64}},
		"too many do not read":       {workers, {count: 100, pending: 8, closed: 36}, {user: "b", count: 1, pending: 64}},
		"a role names a large limit": {{count: 2, pending: 900, maxPending: 1024}},
		"a flood reads a little":     {workers, {user: "b", count: 200, pending: 8, reads: true, closed: 72}},
		"subscriptions":              {workers, {user: "b", count: 3, subscriptions: 1 << 19, closed: 1}},
		"the node is full":           {{count: 4, pending: 16, closed: 4}, workers, workers},
	} {
		b := NewBudget(8<<30, slog.New(slog.DiscardHandler))
		for i := range crowds {
			for range crowds[i].count {
				b.Add(crowds[i].user, &crowds[i], crowds[i].load)
			}
			for range stuckSamples {
				b.enforce()
			}
		}
		for i, c := range crowds {
			if c.dropped != c.closed {
				t.Errorf("%s: %d connections of crowd %d are closed, want %d", name, c.dropped, i, c.closed)
			}
		}
	}
}

func TestGroupLimits(t *testing.T) {
	got := cgroupLimits(fstest.MapFS{
		"proc/self/cgroup":                           {Data: []byte("5:cpu:/a\n4:memory:/docker/1\n0::/a/b\n")},
		"sys/fs/cgroup/memory/memory.limit_in_bytes": {Data: []byte("100\n")},
		"sys/fs/cgroup/a/b/memory.max":               {Data: []byte("max\n")},
		"sys/fs/cgroup/a/memory.max":                 {Data: []byte("200\n")},
		"sys/fs/cgroup/a/b/memory.high":              {Data: []byte("150\n")},
	})
	if !slices.Equal(got, []int64{100, 200, 150}) {
		t.Errorf("got the limits %v", got)
	}
}
