package seam

import (
	"sync"
	"time"
)

// SourceDelay is the timer with which a stream's new leader starts to copy its sources.
type SourceDelay struct {
	lock  *sync.RWMutex
	timer **time.Timer
}

// SourceDelay serves all terms of this replica.
func (m Machine) SourceDelay() SourceDelay {
	return SourceDelay{streamLock.of(m.stream), streamSourceDelay.of(m.stream)}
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

// RewindMirror makes a running mirror ask its origin again for the messages that it has refused, as after a restart.
// None may be proposed.
func (m Machine) RewindMirror() {
	streamLock.of(m.stream).Lock()
	defer streamLock.of(m.stream).Unlock()
	mirror := *streamMirror.of(m.stream)
	if mirror == nil {
		return
	}
	streamProposalLock.of(m.stream).Lock()
	*streamRefusals.of(m.stream) = 0 // the server subtracts them from the origin's sequences
	streamProposalLock.of(m.stream).Unlock()
	if *sourceSeq.of(mirror) > *streamLastSeq.of(m.stream) {
		// The next message or heartbeat then shows a lost delivery, and the server makes a new consumer.
		*sourceSeq.of(mirror), *sourceDelivery.of(mirror) = *streamLastSeq.of(m.stream), 0
	}
}
