package calls

import (
	"sync"
	"time"
)

// This file matches the leaders' verdicts with the forwarded direct gets that wait for them (direct_gets_forward.go).

// A readVerdict is the leader's report on a forwarded request. The zero value means that none has arrived.
type readVerdict struct {
	verb   string
	commit uint64 // set with verbDelegated
}

// A verdictWaiter is what one forwarded request waits on.
type verdictWaiter struct {
	id      uint64
	arrived chan readVerdict // has room for the verdict
	poll    *time.Ticker     // ticks every leaderPollInterval
}

// idleWaiters saves allocations, because most reads of a replicated bucket are forwarded.
var idleWaiters = sync.Pool{New: func() any {
	return &verdictWaiter{arrived: make(chan readVerdict, 1), poll: time.NewTicker(leaderPollInterval)}
}}

// A verdictTable holds the waiters of one node. The zero value is ready to use.
type verdictTable struct {
	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]*verdictWaiter
}

// expect returns a waiter with a new ID. The caller must pass it to forget.
func (t *verdictTable) expect() *verdictWaiter {
	w := idleWaiters.Get().(*verdictWaiter)
	w.poll.Reset(leaderPollInterval)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = map[uint64]*verdictWaiter{}
		t.lastID = uint64(time.Now().UnixNano()) //nolint:gosec // positive; IDs must differ from an earlier run's
	}
	t.lastID++
	w.id = t.lastID
	t.waiting[w.id] = w
	return w
}

// deliver passes the first verdict for an ID to its waiter, if the request still waits. It does not block.
func (t *verdictTable) deliver(id uint64, verdict readVerdict) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w, ok := t.waiting[id]; ok {
		delete(t.waiting, id)
		w.arrived <- verdict
	}
}

// forget ends a wait. It discards a verdict that came too late, which the waiter's next request would take for its own.
func (t *verdictTable) forget(w *verdictWaiter) {
	t.mu.Lock()
	delete(t.waiting, w.id)
	t.mu.Unlock()
	select {
	case <-w.arrived:
	default:
	}
	w.poll.Stop()
	idleWaiters.Put(w)
}
