package unexported

import (
	"errors"
	"sync"
	"time"
	"unsafe"
)

// IDTimer drops the ids that have left a stream's duplicate window.
type IDTimer struct {
	stream unsafe.Pointer
	lock   *sync.Mutex
	timer  **time.Timer // nil while the window is empty
	own    *time.Timer
}

// IDTimer returns that of this replica.
func (m Machine) IDTimer() (*IDTimer, error) {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	lock, timer := find[sync.Mutex](stream, "ddMu"), find[*time.Timer](stream, "ddtmr")
	return &IDTimer{stream: m.stream, lock: lock.of(m.stream), timer: timer.of(m.stream)}, errors.Join(errs...)
}

// Delay makes the timer wait while delay is positive. That ends when the window becomes empty, so repeat the call.
func (t *IDTimer) Delay(delay func() time.Duration) {
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer == nil || *t.timer == t.own {
		return
	}
	(*t.timer).Stop()
	t.own = time.AfterFunc(0, func() { t.fire(delay()) })
	*t.timer = t.own
}

func (t *IDTimer) fire(delay time.Duration) {
	if delay <= 0 {
		purgeMsgIDs(t.stream) // it sets the timer again
		return
	}
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer != nil {
		(*t.timer).Reset(delay)
	}
}
