package seam

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A MsgID is an entry of the window for duplicates, in the server's layout.
type MsgID struct {
	ID   string
	Seq  uint64
	Time int64
}

// IDTimer drops the ids that have left a stream's duplicate window.
type IDTimer struct {
	stream *stream
	lock   *sync.Mutex
	window *[]*ddentry
	next   *int         // in window; the entries before it have left
	timer  **time.Timer // nil while the window is empty
	own    *time.Timer
}

// IDTimer returns that of this replica.
func (m Machine) IDTimer() *IDTimer {
	return &IDTimer{stream: m.stream, window: streamIDs.of(m.stream), lock: streamIDLock.of(m.stream),
		next: streamNextID.of(m.stream), timer: streamIDTimer.of(m.stream)}
}

// Delay makes the timer wait while delay is positive. That ends when the window becomes empty, so repeat the call.
// kept is called when the timer keeps ids that the server might have dropped.
func (t *IDTimer) Delay(delay func() time.Duration, kept func()) {
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer == nil || *t.timer == t.own {
		return
	}
	(*t.timer).Stop()
	t.own = time.AfterFunc(0, func() {
		if t.fire(delay()) {
			kept()
		}
	})
	*t.timer = t.own
}

func (t *IDTimer) fire(delay time.Duration) (kept bool) {
	if delay <= 0 {
		return t.purge()
	}
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer != nil {
		(*t.timer).Reset(delay)
	}
	return true
}

// purge sets the timer again. A replica that applies its log late has an id twice if it was used again after its
// window. The server would drop the later use with the earlier one.
func (t *IDTimer) purge() (kept bool) {
	const margin = 100 * time.Millisecond // until the server reads the clock
	due := time.Now().Add(margin - machineConfig(t.stream).Duplicates).UnixNano()
	t.lock.Lock()
	for _, id := range (*t.window)[*t.next:] {
		if id.Time > due {
			break
		}
		if checkMsgID(t.stream, id.ID) != id {
			id.ID, kept = "", true
		}
	}
	t.lock.Unlock()
	purgeMsgIDs(t.stream)
	return kept
}

// Remember adds to the window for duplicates. Later entries must come later in ids.
func (m Machine) Remember(ids []MsgID) {
	t := m.IDTimer()
	defer t.purge()
	t.lock.Lock()
	defer t.lock.Unlock()
	for _, id := range slices.Backward(ids) {
		if checkMsgID(m.stream, id.ID) == nil {
			storeMsgID(m.stream, (*ddentry)(&id))
		}
	}
	slices.SortStableFunc((*t.window)[*t.next:], func(a, b *ddentry) int { return cmp.Compare(a.Time, b.Time) })
}
