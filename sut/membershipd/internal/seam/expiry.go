package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Expiry is the removal of a store's messages by the node's clock.
type Expiry struct {
	storeFields

	store   server.StreamStore
	wrapped *time.Timer // see Before
}

// Expiry takes a stream in files or in memory.
func (m Machine) Expiry() *Expiry { return &Expiry{storeFields: fieldsOf(m.Store()), store: m.Store()} }

// Hold stops it, as the server does during a restore.
func (e *Expiry) Hold() {
	e.lock.Lock()
	defer e.lock.Unlock()
	*e.held = true
}

// Resume undoes Hold. A store in files has removed its overdue messages when it returns.
func (e *Expiry) Resume() {
	e.store.Ready()
	if e.store.Type() == server.FileStorage {
		expireStored(pointerIn[fileStore](e.store))
	}
}

// Before has the store's timer call f first. An empty store drops its timer, so repeat the call.
func (e *Expiry) Before(f func()) {
	e.lock.Lock()
	defer e.lock.Unlock()
	own := *e.timer
	if own == nil || own == e.wrapped || !own.Stop() {
		return
	}
	e.wrapped = time.AfterFunc(0, func() { // the store then sets the next time
		f()
		own.Reset(0)
	})
	*e.timer = e.wrapped
}
