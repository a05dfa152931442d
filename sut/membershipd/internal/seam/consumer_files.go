package seam

import (
	"crypto/cipher"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// ConsumerFiles keeps the state files of a stream's consumers from reaching the disk before the stream's own writes.
//
// Consumers see the writes of a [Deferral] at once, before they are synced. If such a write evicts a message, a
// consumer treats the message as acked, or skips it. A power failure could then undo the eviction but keep the
// consumer's state. So before a consumer writes its state file, it syncs the Deferral, or waits for the sync that is in
// progress.
type ConsumerFiles struct {
	store    server.StreamStore
	deferral atomic.Pointer[Deferral] // the latest, which may have ended

	mu     sync.Mutex
	newest server.ConsumerStore // the most recently created consumer store that has the hook
}

// NewConsumerFiles returns the ConsumerFiles for a stream's store. Call it at most once for each store.
func NewConsumerFiles(store server.StreamStore) *ConsumerFiles { return &ConsumerFiles{store: store} }

// Follow makes the consumers sync d before they write their state. Call it before the first write of each Deferral.
func (f *ConsumerFiles) Follow(d *Deferral) {
	f.deferral.Store(d)
	f.GuardNew()
}

// GuardNew installs the hook in consumers that were created since the last call of Follow or GuardNew.
func (f *ConsumerFiles) GuardNew() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var fileStores []server.ConsumerStore
	for c := range f.store.Consumers() { // in the order of their creation
		if c.Type() == server.FileStorage {
			fileStores = append(fileStores, c)
		}
	}
	if len(fileStores) == 0 || fileStores[len(fileStores)-1] == f.newest {
		return
	}
	for _, c := range fileStores {
		f.guard(pointerIn[consumerFileStore](c))
		f.newest = c
	}
}

// guard wraps the cipher of a consumer store in a syncingCipher, unless it is wrapped already.
func (f *ConsumerFiles) guard(c *consumerFileStore) {
	stateLock.of(c).Lock()
	defer stateLock.of(c).Unlock()
	switch aead := stateCipher.of(c); (*aead).(type) {
	case syncingCipher:
	case nil:
		*aead = syncingCipher{noCipher{}, f, c}
	default:
		*aead = syncingCipher{*aead, f, c}
	}
}

// A syncingCipher syncs the current Deferral before it encrypts a consumer's state. The cipher serves as the hook
// because the server calls nothing else that we can replace between encoding the state and writing it.
type syncingCipher struct {
	cipher.AEAD

	files *ConsumerFiles
	store *consumerFileStore
}

// Seal runs under the consumer store's lock. It cannot return an error, so if the sync fails, it makes the server's
// write fail instead, by pointing the state file to a path that cannot be created.
func (c syncingCipher) Seal(dst, nonce, plain, extra []byte) []byte {
	if d := c.files.deferral.Load(); d != nil {
		if err := d.sync(); err != nil {
			*statePath.of(c.store) = filepath.Join(os.DevNull, "unsynced")
		}
	}
	return c.AEAD.Seal(dst, nonce, plain, extra)
}

// noCipher is the cipher for an unencrypted store. It leaves the data unchanged.
type noCipher struct{}

func (noCipher) NonceSize() int                               { return 0 }
func (noCipher) Overhead() int                                { return 0 }
func (noCipher) Seal(dst, _, plain, _ []byte) []byte          { return append(dst, plain...) }
func (noCipher) Open(dst, _, plain, _ []byte) ([]byte, error) { return append(dst, plain...), nil }
