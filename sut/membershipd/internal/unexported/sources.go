package unexported

import (
	"errors"
	"sync"
	"time"
)

// SourceDelay is the timer with which a stream's new leader starts to copy its sources.
type SourceDelay struct {
	lock  *sync.RWMutex
	timer **time.Timer
}

// SourceDelay serves all terms of this replica.
func (m Machine) SourceDelay() (SourceDelay, error) {
	lock, noLock := Field[sync.RWMutex](m.fields(), "mu")
	timer, noTimer := Field[*time.Timer](m.fields(), "sourcesConsumerSetup")
	return SourceDelay{lock, timer}, errors.Join(noLock, noTimer)
}

// End lets the timer expire now. It returns false if none runs.
func (d SourceDelay) End() bool {
	d.lock.RLock()
	defer d.lock.RUnlock()
	runs := *d.timer != nil && (*d.timer).Stop()
	if runs {
		(*d.timer).Reset(0)
	}
	return runs
}
