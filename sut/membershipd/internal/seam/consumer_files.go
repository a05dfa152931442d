package seam

import (
	"crypto/cipher"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// ConsumerFiles keeps the files of a stream's consumers from getting ahead of its blocks. A consumer sees a deferred
// write at once: it takes an eviction for an ack, or passes the evicted message. So before it writes its state, it
// syncs the [Deferral], or waits for the sync that is under way.
type ConsumerFiles struct {
	store    server.StreamStore
	deferral atomic.Pointer[Deferral] // the latest

	mu     sync.Mutex
	newest server.ConsumerStore // that it has guarded
}

// NewConsumerFiles may be called once for a store.
func NewConsumerFiles(store server.StreamStore) *ConsumerFiles { return &ConsumerFiles{store: store} }

// Follow must come before the first write of each deferral.
func (f *ConsumerFiles) Follow(d *Deferral) {
	f.deferral.Store(d)
	f.GuardNew()
}

// GuardNew includes the consumers that were created since the deferral began.
func (f *ConsumerFiles) GuardNew() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var inFiles []server.ConsumerStore
	for c := range f.store.Consumers() { // in the order of their creation
		if c.Type() == server.FileStorage {
			inFiles = append(inFiles, c)
		}
	}
	if len(inFiles) == 0 || inFiles[len(inFiles)-1] == f.newest {
		return
	}
	for _, c := range inFiles {
		f.guard(pointerIn[consumerFileStore](c))
		f.newest = c
	}
}

func (f *ConsumerFiles) guard(c *consumerFileStore) {
	stateLock.of(c).Lock()
	defer stateLock.of(c).Unlock()
	switch own := stateCipher.of(c); (*own).(type) {
	case syncingCipher:
	case nil:
		*own = syncingCipher{noCipher{}, f, c}
	default:
		*own = syncingCipher{*own, f, c}
	}
}

// A syncingCipher is the hook: the cipher is all that the server calls between encoding a state and writing it.
type syncingCipher struct {
	cipher.AEAD

	files *ConsumerFiles
	of    *consumerFileStore
}

// Seal runs under the lock of the consumer's store. It cannot fail, so after a failed sync it makes the write fail.
func (c syncingCipher) Seal(dst, nonce, plain, extra []byte) []byte {
	if d := c.files.deferral.Load(); d != nil {
		if err := d.sync(); err != nil {
			*statePath.of(c.of) = filepath.Join(os.DevNull, "unsynced")
		}
	}
	return c.AEAD.Seal(dst, nonce, plain, extra)
}

// noCipher leaves the files of a store without a key as they are.
type noCipher struct{}

func (noCipher) NonceSize() int                               { return 0 }
func (noCipher) Overhead() int                                { return 0 }
func (noCipher) Seal(dst, _, plain, _ []byte) []byte          { return append(dst, plain...) }
func (noCipher) Open(dst, _, plain, _ []byte) ([]byte, error) { return append(dst, plain...), nil }
