package seam

import (
	"errors"
	"time"
	"unsafe"
)

// StopDirectGets leaves direct gets to the other replicas of a stream. A placeholder keeps the server
// from subscribing again.
func (m Member) StopDirectGets() {
	m.lock().Lock()
	defer m.lock().Unlock()
	m.setDirect(m.at.noSubscription)
}

// ResumeDirectGets undoes StopDirectGets.
func (m Member) ResumeDirectGets() (err error) {
	m.lock().Lock()
	defer m.lock().Unlock()
	m.setDirect(nil)
	cfg := m.StreamConfig()
	if cfg.AllowDirect {
		err = answerDirect(m.stream)
	}
	if cfg.MirrorDirect {
		err = errors.Join(err, answerMirrorDirect(m.stream))
	}
	return err
}

func (m Member) setDirect(to unsafe.Pointer) {
	for _, field := range m.at.direct {
		if sub := *field.of(m.stream); sub != m.at.noSubscription {
			endSubscription(m.stream, sub)
		}
		*field.of(m.stream) = to
	}
}

// Pauses holds back consumers with one replica, in memory only.
type Pauses map[unsafe.Pointer]pauseUntil

type pauseUntil struct{ own, imposed *time.Time }

// Set pauses or resumes those that read from a stream's replica. A pause lasts a minute, because a
// backup may copy it: repeat the call.
func (p Pauses) Set(m Member, pause bool) {
	for _, c := range consumersOf(m.stream) {
		p.set(m, c, pause)
	}
}

// Begin pauses a single consumer, if it has one replica.
func (p Pauses) Begin(m Member, consumer string) {
	if c := lookupConsumer(m.stream, consumer); c != nil {
		p.set(m, c, true)
	}
}

func (p Pauses) set(m Member, c unsafe.Pointer, pause bool) {
	wanted := pause && consumerNode(c) == nil
	m.at.consumerLock.of(c).Lock()
	defer m.at.consumerLock.of(c).Unlock()
	cfg := m.at.consumerConfig.of(c)
	if was, paused := p[c]; paused && cfg.PauseUntil == was.imposed {
		cfg.PauseUntil = was.own
		wakeConsumer(c)
	}
	if until := time.Now().Add(time.Minute).UTC(); wanted && (cfg.PauseUntil == nil || cfg.PauseUntil.Before(until)) {
		p[c], cfg.PauseUntil = pauseUntil{cfg.PauseUntil, &until}, &until
	}
}

//go:linkname answerDirect github.com/nats-io/nats-server/v2/server.(*stream).subscribeToDirect
func answerDirect(stream unsafe.Pointer) error

//go:linkname answerMirrorDirect github.com/nats-io/nats-server/v2/server.(*stream).subscribeToMirrorDirect
func answerMirrorDirect(stream unsafe.Pointer) error

//go:linkname endSubscription github.com/nats-io/nats-server/v2/server.(*stream).unsubscribe
func endSubscription(stream, subscription unsafe.Pointer)

//go:linkname wakeConsumer github.com/nats-io/nats-server/v2/server.(*consumer).signalNewMessages
func wakeConsumer(consumer unsafe.Pointer)
