package seam

import (
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Expiry is the removal of a store's messages by the node's clock.
type Expiry struct {
	store   server.StreamStore
	lock    *sync.RWMutex
	held    *bool
	timer   **time.Timer
	wrapped *time.Timer // see Before
}

// Expiry takes a stream in files or in memory.
func (m Machine) Expiry() (*Expiry, error) {
	store := m.Store()
	fields := reflect.ValueOf(store).Elem()
	lock, errLock := Field[sync.RWMutex](fields, "mu")
	held, errHeld := Field[bool](fields, "recovering")
	timer, err := Field[*time.Timer](fields, "ageChk")
	return &Expiry{store: store, lock: lock, held: held, timer: timer}, errors.Join(errLock, errHeld, err)
}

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
		expireStored(reflect.ValueOf(e.store).UnsafePointer())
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
