package calls

import (
	"sync"
	"time"
)

const (
	leastJump = time.Second
	// distrustFor gives a node with a wrong clock the time to leave the cluster.
	distrustFor = 10 * time.Second
)

// jumps watches the wall clock. The server drops message ids by that clock, so after a jump ahead a leader
// would store every retry a second time.
type jumps struct {
	ahead func() time.Duration // of the monotonic clock

	mu    sync.Mutex
	was   time.Duration
	until time.Time
}

func watchJumps() *jumps {
	began := time.Now()
	return &jumps{ahead: func() time.Duration {
		now := time.Now()
		return now.Round(0).Sub(began.Round(0)) - now.Sub(began)
	}}
}

// distrust returns for how long no id may be dropped, or 0.
func (j *jumps) distrust() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	is := j.ahead()
	if is-j.was > leastJump {
		j.until = time.Now().Add(distrustFor)
	}
	j.was = is
	return max(time.Until(j.until), 0)
}
