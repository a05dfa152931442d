package seam

import "errors"

// This file keeps a stream replica (Member) from answering direct gets, even if it leads.
// streamDirectGets lists the private fields in which the server keeps its subscriptions for them (layout.go).

// noSubscription is the placeholder that StopDirectGets leaves in place of the stream's subscriptions.
var noSubscription = newSubscription()

// StopDirectGets unsubscribes this replica from direct gets, so that only the other replicas answer them. It leaves a
// placeholder, which keeps the server from subscribing again.
func (m Member) StopDirectGets() {
	m.lock().Lock()
	defer m.lock().Unlock()
	if r := routerOf(m.stream); r != nil {
		r.stopped = true
	}
	m.replaceDirectGetSubs(noSubscription)
}

// ResumeDirectGets undoes StopDirectGets.
func (m Member) ResumeDirectGets() (err error) {
	m.lock().Lock()
	defer m.lock().Unlock()
	if r := routerOf(m.stream); r != nil { // see Machine.RouteDirectGets
		r.stopped = false
		return r.updateSubscriptions()
	}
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
		replaceSubscription(m.stream, field, to)
	}
}

// replaceSubscription ends the subscription in one of a stream's fields, and sets the field to the given value. The
// caller must hold the stream's lock.
func replaceSubscription(s *stream, f field[stream, *subscription], to *subscription) {
	if sub := *f.of(s); !isPlaceholder(sub) {
		streamUnsubscribe(s, sub)
	}
	*f.of(s) = to
}

func isPlaceholder(sub *subscription) bool {
	return sub == noSubscription || sub == reservedSubscription
}
