package seam

import (
	"errors"
	"sync"
	"time"
	"unsafe"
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

// RewindMirror makes a running mirror ask its origin again for the messages that it has refused, as after a restart.
// None may be proposed.
func (m Machine) RewindMirror() error {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	lock, last, at := find[sync.RWMutex](stream, "mu"), find[uint64](stream, "lseq"), stream.pointer("mirror")
	received, delivery := find[uint64](stream.follow("mirror"), "sseq"), find[uint64](stream.follow("mirror"), "dseq")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	lock.of(m.stream).Lock()
	defer lock.of(m.stream).Unlock()
	mirror := *at.of(m.stream)
	if mirror == nil {
		return nil
	}
	setRefusals(m.stream, 0) // the server subtracts them from the origin's sequences
	if *received.of(mirror) > *last.of(m.stream) {
		// The next message or heartbeat then shows a lost delivery, and the server makes a new consumer.
		*received.of(mirror), *delivery.of(mirror) = *last.of(m.stream), 0
	}
	return nil
}

//go:linkname setRefusals github.com/nats-io/nats-server/v2/server.(*stream).setCLFS
func setRefusals(stream unsafe.Pointer, count uint64)
