package seam

import (
	"crypto/cipher"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file is part of group commit. During a GroupCommit (store_group_commit.go), a stream's store applies writes in
// memory and syncs them together later. The hook that protects consumers is a wrapper around each consumer store's
// cipher. An expression such as stateCipher.of(c) points to a private field of the server's consumer store c
// (layout.go).

// ConsumerFiles keeps the state files of a stream's consumers from reaching the disk before the stream's own writes.
//
// Consumers see the writes of a [GroupCommit] at once, before they are synced. If such a write evicts a message, a
// consumer treats the message as acked, or skips it. A power failure could then undo the eviction but keep the
// consumer's state. So before a consumer writes its state file, it syncs the GroupCommit, or waits for the sync that is
// in progress.
type ConsumerFiles struct {
	store       server.StreamStore
	groupCommit atomic.Pointer[GroupCommit] // the latest, which may have ended

	mu     sync.Mutex
	newest server.ConsumerStore // the most recently created consumer store that has the hook
}

// NewConsumerFiles returns the ConsumerFiles for a stream's store. Call it at most once for each store.
func NewConsumerFiles(store server.StreamStore) *ConsumerFiles { return &ConsumerFiles{store: store} }

// Follow makes the consumers sync g before they write their state. Call it before the first write of each GroupCommit.
func (f *ConsumerFiles) Follow(g *GroupCommit) {
	f.groupCommit.Store(g)
	f.HookNew()
}

// HookNew installs the hook in consumers that were created since the last call of Follow or HookNew.
func (f *ConsumerFiles) HookNew() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var fileStores []server.ConsumerStore
	for c := range f.store.Consumers() { // in the order of their creation
		if c.Type() == server.FileStorage {
			fileStores = append(fileStores, c)
		}
	}
	// If the newest store has the hook, all older ones have it too.
	if len(fileStores) == 0 || fileStores[len(fileStores)-1] == f.newest {
		return
	}
	for _, c := range fileStores {
		f.installHook(pointerIn[consumerFileStore](c)) // pointerIn unwraps the interface to the private type
		f.newest = c
	}
}

// installHook wraps the cipher of a consumer store in a syncingCipher, unless it is wrapped already.
func (f *ConsumerFiles) installHook(c *consumerFileStore) {
	stateLock.of(c).Lock()
	defer stateLock.of(c).Unlock()
	switch aead := stateCipher.of(c); (*aead).(type) {
	case syncingCipher: // wrapped already
	case nil: // the store is not encrypted
		*aead = syncingCipher{AEAD: checksumCipher{}, files: f, store: c}
	default:
		*aead = syncingCipher{AEAD: *aead, files: f, store: c}
	}
}

// A syncingCipher syncs the current GroupCommit before it encrypts a consumer's state. The cipher serves as the hook
// because the server calls nothing else that we can replace between encoding the state and writing it; see its
// consumerFileStore.encryptState.
type syncingCipher struct {
	cipher.AEAD

	files *ConsumerFiles
	store *consumerFileStore
}

// Seal runs under the consumer store's lock. It cannot return an error, so if the sync fails, it makes the server's
// write fail instead, by pointing the state file to a path that cannot be created.
func (c syncingCipher) Seal(dst, nonce, plain, extra []byte) []byte {
	if g := c.files.groupCommit.Load(); g != nil {
		if err := g.sync(); err != nil {
			*statePath.of(c.store) = filepath.Join(os.DevNull, "unsynced")
		}
	}
	return c.AEAD.Seal(dst, nonce, plain, extra)
}
