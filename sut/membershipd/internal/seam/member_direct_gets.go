package seam

import "errors"

// This file keeps a stream replica (Member) from answering direct gets, which any replica may otherwise serve.
// streamDirectGets lists the private fields in which the server keeps its subscriptions for them (layout.go).

// noSubscription is the placeholder that StopDirectGets leaves in place of the stream's subscriptions.
var noSubscription = newSubscription()

// StopDirectGets unsubscribes this replica from direct gets, so that only the other replicas answer them. It leaves a
// placeholder, which keeps the server from subscribing again.
func (m Member) StopDirectGets() {
	m.lock().Lock()
	defer m.lock().Unlock()
	m.replaceDirectGetSubs(noSubscription)
}

// ResumeDirectGets undoes StopDirectGets.
func (m Member) ResumeDirectGets() (err error) {
	m.lock().Lock()
	defer m.lock().Unlock()
	m.replaceDirectGetSubs(nil)
	cfg := m.StreamConfig()
	if cfg.AllowDirect {
		err = subscribeToDirect(m.stream)
	}
	if cfg.MirrorDirect {
		err = errors.Join(err, subscribeToMirrorDirect(m.stream))
	}
	return err
}

// replaceDirectGetSubs ends the stream's subscriptions to direct gets, and sets each of their fields to the given
// value. The caller must hold the stream's lock.
func (m Member) replaceDirectGetSubs(to *subscription) {
	for _, field := range streamDirectGets {
		if sub := *field.of(m.stream); sub != noSubscription {
			streamUnsubscribe(m.stream, sub)
		}
		*field.of(m.stream) = to
	}
}
