package seam

import (
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file hooks into the callbacks and the expiry timer of a stream's file or memory store, so that the daemon can
// react to each change, and keep a replica with outdated settings from expiring messages. It uses private fields
// (layout.go) and functions (links.go) of nats-server.

// storeFields points to the fields that file stores and memory stores have in common.
type storeFields struct {
	lock            *sync.RWMutex
	onUpdate        *server.StorageUpdateHandler
	onRemove        *server.StorageRemoveMsgHandler
	onPublish       *func(*inMsg)
	expirySuspended *bool        // the server's recovering flag; no message expires while it is set
	timer           **time.Timer // fires for the next expiry check
}

func fieldsOf(store server.StreamStore) storeFields {
	if store.Type() == server.FileStorage {
		return fieldsInFiles(pointerIn[fileStore](store))
	}
	return fieldsInMemory(pointerIn[memStore](store))
}

// AfterUpdates makes a store call f after each change, with the change in the number of messages. f runs in the
// goroutine that made the change, before any client learns of it. The store is not locked then, but its stream may be.
func AfterUpdates(store server.StreamStore, f func(msgs int64, seq uint64, subject string)) {
	wrapUpdates(store, func(previous server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			previous(msgs, bytes, seq, subject)
			f(msgs, seq, subject)
		}
	})
}

// BeforeRemovals makes a store call f after it has removed messages, but before the consumers are notified. seq is 0
// after a purge, unless that removed exactly one message. The store is not locked while f runs, but its stream may be.
func BeforeRemovals(store server.StreamStore, f func(seq uint64, subject string)) {
	wrapUpdates(store, func(previous server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			removedNothing := msgs == 0 && bytes == 0 // a purge or truncation reports that too
			if msgs < 0 || removedNothing {
				f(seq, subject)
			}
			previous(msgs, bytes, seq, subject)
		}
	})
}

// wrapUpdates replaces the store's update callback, if it has one, with wrap's result.
func wrapUpdates(store server.StreamStore, wrap func(server.StorageUpdateHandler) server.StorageUpdateHandler) {
	s := fieldsOf(store)
	s.lock.Lock()
	defer s.lock.Unlock()
	if previous := *s.onUpdate; previous != nil {
		*s.onUpdate = wrap(previous)
	}
}

// ExpireSoon makes a store check for expired messages within 250ms, the shortest delay that the server allows.
func ExpireSoon(store server.StreamStore) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	const delay = 1 // nanosecond, which the server rounds up; 0 would let it choose
	if store.Type() == server.FileStorage {
		resetFileAgeCheck(pointerIn[fileStore](store), delay)
	} else {
		resetMemoryAgeCheck(pointerIn[memStore](store), delay)
	}
}

// Expiry controls a store's removal of expired messages, which is driven by the node's clock.
type Expiry struct {
	storeFields

	store   server.StreamStore
	wrapped *time.Timer // the timer that Before has installed
}

// Expiry returns the Expiry of the stream's file or memory store.
func (m Machine) Expiry() *Expiry { return &Expiry{storeFields: fieldsOf(m.Store()), store: m.Store()} }

// suspensions lists who keeps a store's expiry suspended. The server has one flag for that, but the daemon has several
// reasons, and the end of one must not end another.
var suspensions = struct {
	sync.Mutex

	byStore map[server.StreamStore][]*Expiry
}{byStore: map[server.StreamStore][]*Expiry{}}

// setSuspending records whether e suspends its store's expiry, and reports whether any Expiry does.
func (e *Expiry) setSuspending(suspending bool) bool {
	suspensions.Lock()
	defer suspensions.Unlock()
	all := slices.DeleteFunc(suspensions.byStore[e.store], func(other *Expiry) bool { return other == e })
	if suspending {
		all = append(all, e)
	}
	if suspensions.byStore[e.store] = all; len(all) == 0 {
		delete(suspensions.byStore, e.store)
	}
	return len(all) > 0
}

// Suspend suspends expiry, the way the server does during a restore. It may be called repeatedly.
func (e *Expiry) Suspend() {
	// A GroupCommit (store_group_commit.go) uses the same flag and would clear it when it ends.
	defer blockGroupCommits(e.store)()
	e.lock.Lock()
	defer e.lock.Unlock()
	*e.expirySuspended = e.setSuspending(true)
}

// Held reports whether expiry is suspended.
func (e *Expiry) Held() bool {
	e.lock.RLock()
	defer e.lock.RUnlock()
	return *e.expirySuspended
}

// Resume undoes Suspend. Unless another Expiry of the store still suspends it, a file store removes its expired
// messages before Resume returns.
func (e *Expiry) Resume() {
	done := blockGroupCommits(e.store)
	// Clearing the flag even briefly would let the store's timer expire messages.
	if stillSuspended := e.setSuspending(false); stillSuspended {
		done()
		return
	}
	e.store.Ready() // clears the server's recovering flag, and sets the expiry timer
	e.lock.Lock()
	*e.expirySuspended = e.setSuspending(false) // another Expiry may have suspended it meanwhile
	e.lock.Unlock()
	done()
	if e.store.Type() == server.FileStorage {
		expireFileMsgs(pointerIn[fileStore](e.store))
	}
}

// Before makes the store's expiry timer call f before each check. A store discards its timer when it becomes empty, so
// call Before repeatedly.
func (e *Expiry) Before(f func()) {
	e.lock.Lock()
	defer e.lock.Unlock()
	original := *e.timer
	// Do nothing if there is no timer, if it is ours already, or if it has just fired.
	if original == nil || original == e.wrapped || !original.Stop() {
		return
	}
	// The original timer's deadline is unknown, so fire at once. The original runs the server's check, which then
	// reschedules the store's timer, now the wrapper, for the next expiry.
	e.wrapped = time.AfterFunc(0, func() {
		f()
		original.Reset(0)
	})
	*e.timer = e.wrapped
}
