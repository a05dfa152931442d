package edits

import (
	"testing"
	"time"
)

func TestAClockThatIsAheadExpiresNothing(t *testing.T) {
	const ms, none = time.Millisecond, -1
	base := time.Unix(1_800_000_000, 0)
	for name, c := range map[string]struct {
		replicas         []time.Duration
		metaLeader, want time.Duration
	}{
		"the latest counts":              {[]time.Duration{ms, 3 * ms, 2 * ms}, 4 * ms, 3 * ms},
		"a replica is ahead":             {[]time.Duration{ms, time.Hour, 2 * ms}, 4 * ms, 2 * ms},
		"the meta leader's node is too":  {[]time.Duration{ms, time.Hour}, time.Hour, ms},
		"an earlier release has no time": {[]time.Duration{none, ms}, 4 * ms, ms},
	} {
		holds := make([]answer, len(c.replicas))
		for i, offset := range c.replicas {
			if offset != none {
				holds[i].SuspendedAt = base.Add(offset).UnixNano()
			}
		}
		if got := time.Unix(0, latestSuspension(holds, base.Add(c.metaLeader))).Sub(base); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
