package seam

import (
	"errors"
	"sync"
	"time"
)

// AwaitLoops returns once the two goroutines of a new stream run, or after a timeout. If the stream is deleted
// before they have begun, they miss that and stay for ever.
func (m Machine) AwaitLoops(timeout time.Duration) error {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	lock, quit := find[sync.RWMutex](stream, "mu"), find[chan struct{}](stream, "qch")
	signals, gets := find[chan struct{}](stream, "sch"), stream.pointer("gets")
	wake := find[chan struct{}](stream.follow("gets"), "ch")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	lock.of(m.stream).RLock()
	stopped, first, second := *quit.of(m.stream), *signals.of(m.stream), *wake.of(*gets.of(m.stream))
	lock.of(m.stream).RUnlock()
	if stopped == nil {
		return nil
	}
	late := time.After(timeout)
	for _, loop := range []chan struct{}{first, second, first, second} { // each has room for one
		select {
		case loop <- struct{}{}:
		case <-stopped:
			return nil
		case <-late:
			return nil
		}
	}
	return nil
}
