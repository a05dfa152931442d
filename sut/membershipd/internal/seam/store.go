package seam

import (
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// storeFields are those that a store has both in files and in memory.
type storeFields struct {
	lock    *sync.RWMutex
	updated *server.StorageUpdateHandler
	remove  *server.StorageRemoveMsgHandler
	publish *func(*inMsg)
	held    *bool        // nothing expires
	timer   **time.Timer // of the next expiry
}

func fieldsOf(store server.StreamStore) storeFields {
	if store.Type() == server.FileStorage {
		return fieldsInFiles(pointerIn[fileStore](store))
	}
	return fieldsInMemory(pointerIn[memStore](store))
}

// AfterUpdates has a store call f after each change, in the goroutine that made it, and before any
// client hears of it. The store is not locked then, but its stream may be.
func AfterUpdates(store server.StreamStore, f func(msgs int64, seq uint64, subject string)) {
	wrapUpdates(store, func(own server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			own(msgs, bytes, seq, subject)
			f(msgs, seq, subject)
		}
	})
}

// BeforeRemovals has a store call f when it has removed messages, before the consumers hear of it. seq is
// 0 after a purge of any number but one. The store is not locked then, but its stream may be.
func BeforeRemovals(store server.StreamStore, f func(seq uint64, subject string)) {
	wrapUpdates(store, func(own server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			if msgs < 0 || msgs == 0 && bytes == 0 {
				f(seq, subject)
			}
			own(msgs, bytes, seq, subject)
		}
	})
}

func wrapUpdates(store server.StreamStore, wrap func(server.StorageUpdateHandler) server.StorageUpdateHandler) {
	s := fieldsOf(store)
	s.lock.Lock()
	defer s.lock.Unlock()
	if own := *s.updated; own != nil {
		*s.updated = wrap(own)
	}
}

// ExpireSoon has a store look for expired messages within a quarter of a second.
func ExpireSoon(store server.StreamStore) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	if store.Type() == server.FileStorage {
		resetFileAgeCheck(pointerIn[fileStore](store), 1)
	} else {
		resetMemoryAgeCheck(pointerIn[memStore](store), 1)
	}
}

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
	defer betweenDeferrals(e.store)()
	e.lock.Lock()
	defer e.lock.Unlock()
	*e.held = true
}

// Held reports whether it is stopped.
func (e *Expiry) Held() bool {
	e.lock.RLock()
	defer e.lock.RUnlock()
	return *e.held
}

// Resume undoes Hold. A store in files has removed its overdue messages when it returns.
func (e *Expiry) Resume() {
	done := betweenDeferrals(e.store)
	e.store.Ready()
	done()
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
