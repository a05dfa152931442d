package seam

import "errors"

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
