package seam

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// This file accesses a stream's duplicate window: the recently stored message IDs (Nats-Msg-Id) against which the
// server checks new publishes. The server keeps a list of entries in order of time, a map from ID to entry, and a timer
// that purges the entries that have become too old.
//
// The daemon uses this file to keep IDs that the server would forget too early, after which a retried publish would be
// stored twice. checkMsgID (a lookup in the map), storeMsgID and purgeMsgIDs are the server's own stream.checkMsgId,
// storeMsgIdLocked and purgeMsgIds (links.go).

// A MsgID is an entry of the duplicate window. It must keep the memory layout of the server's ddentry.
type MsgID struct {
	ID   string
	Seq  uint64
	Time int64 // Unix nanoseconds
}

// An IDTimer controls the timer that purges old IDs from a stream's duplicate window. Its fields, except installed,
// point into the server's private state (layout.go).
type IDTimer struct {
	stream    *stream
	lock      *sync.Mutex
	window    *[]*ddentry
	next      *int         // index of the first entry of window that has not been purged
	timer     **time.Timer // nil while the window is empty
	installed *time.Timer  // the timer that Delay has installed
}

// IDTimer returns the IDTimer of this replica.
func (m Machine) IDTimer() *IDTimer {
	return &IDTimer{stream: m.stream, window: streamIDs.of(m.stream), lock: streamIDLock.of(m.stream),
		next: streamNextID.of(m.stream), timer: streamIDTimer.of(m.stream)}
}

// Delay makes the timer call delay before each purge, and postpone the purge by the result if that is positive. onKept
// is called whenever IDs were kept that the server might have purged. The server discards the timer when the window
// becomes empty, so call Delay repeatedly.
func (t *IDTimer) Delay(delay func() time.Duration, onKept func()) {
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer == nil || *t.timer == t.installed {
		return
	}
	(*t.timer).Stop()
	// The remaining time of the server's timer is unknown, so fire at once. fire schedules the timer again.
	t.installed = time.AfterFunc(0, func() {
		if t.fire(delay()) {
			onKept()
		}
	})
	*t.timer = t.installed
}

// fire purges the window, or postpones that if delay is positive. It reports whether IDs may have been kept.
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

// purge runs the server's purge, which also schedules the timer again. It reports whether it protected an ID.
//
// If an ID was reused after its window had passed, a replica that applies its log late has two entries for it. The
// server deletes from its map by ID, so purging the old entry would forget the new one. To prevent that, we first blank
// the ID in the old entry.
func (t *IDTimer) purge() (kept bool) {
	const margin = 100 * time.Millisecond // allows for the server reading the clock later than we do
	cutoff := time.Now().Add(margin - configOf(t.stream).Duplicates).UnixNano()
	t.lock.Lock()
	for _, entry := range (*t.window)[*t.next:] {
		if entry.Time > cutoff {
			break
		}
		if checkMsgID(t.stream, entry.ID) != entry { // the map does not point to this entry
			entry.ID = ""
			kept = true
		}
	}
	t.lock.Unlock()
	purgeMsgIDs(t.stream)
	return kept
}

// HasMsgID reports whether the duplicate window has an ID.
func (m Machine) HasMsgID(id string) bool {
	streamIDLock.of(m.stream).Lock()
	defer streamIDLock.of(m.stream).Unlock()
	return checkMsgID(m.stream, id) != nil
}

// AddMsgIDs adds the IDs that the duplicate window does not have yet. ids must be ordered from oldest to newest; if an
// ID occurs twice, the newer entry wins.
func (m Machine) AddMsgIDs(ids []MsgID) {
	t := m.IDTimer()
	defer t.purge() // drops the IDs that are too old already; takes the lock, so it must run after the unlock
	t.lock.Lock()
	defer t.lock.Unlock()
	for _, id := range slices.Backward(ids) {
		if checkMsgID(m.stream, id.ID) == nil {
			storeMsgID(m.stream, (*ddentry)(&id))
		}
	}
	// storeMsgID appends, but a purge stops at the first entry that is young enough, so restore the order of time.
	slices.SortStableFunc((*t.window)[*t.next:], func(a, b *ddentry) int { return cmp.Compare(a.Time, b.Time) })
}

// checkMsgID returns the duplicate window's entry for an ID, or nil. The caller must hold streamIDLock.
func checkMsgID(s *stream, id string) *ddentry {
	if id == "" {
		return nil
	}
	return (*streamIDIndex.of(s))[id]
}
