package seam

import (
	"errors"
	"time"
)

var noSubscription = newSubscription()

// StopDirectGets leaves direct gets to the other replicas of a stream. A placeholder keeps the server
// from subscribing again.
func (m Member) StopDirectGets() {
	m.lock().Lock()
	defer m.lock().Unlock()
	m.setDirect(noSubscription)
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

func (m Member) setDirect(to *subscription) {
	for _, field := range streamDirectGets {
		if sub := *field.of(m.stream); sub != noSubscription {
			endSubscription(m.stream, sub)
		}
		*field.of(m.stream) = to
	}
}

// Pauses holds back consumers with one replica, in memory only.
type Pauses map[*consumer]pauseUntil

type pauseUntil struct{ own, imposed *time.Time }

// Set pauses or resumes those that read from a stream's replica. A pause lasts a minute, because a
// backup may copy it: repeat the call.
func (p Pauses) Set(m Member, pause bool) {
	for _, c := range consumersOf(m.stream) {
		p.set(c, pause)
	}
}

// Begin pauses a single consumer, if it has one replica.
func (p Pauses) Begin(m Member, consumer string) {
	if c := lookupConsumer(m.stream, consumer); c != nil {
		p.set(c, true)
	}
}

func (p Pauses) set(c *consumer, pause bool) {
	wanted := pause && consumerNode(c) == nil
	consumerLock.of(c).Lock()
	defer consumerLock.of(c).Unlock()
	cfg := consumerConfig.of(c)
	if was, paused := p[c]; paused && cfg.PauseUntil == was.imposed {
		cfg.PauseUntil = was.own
		signalNewMessages(c)
	}
	if until := time.Now().Add(time.Minute).UTC(); wanted && (cfg.PauseUntil == nil || cfg.PauseUntil.Before(until)) {
		p[c], cfg.PauseUntil = pauseUntil{cfg.PauseUntil, &until}, &until
	}
}
