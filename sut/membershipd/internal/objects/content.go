package objects

import (
	"crypto/sha256"
	"hash"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// readAheadEvery is in bytes of an upload.
const readAheadEvery = 1 << 20

// content sums up the stored chunks of an upload before the sequence next.
type content struct {
	next, chunks, size uint64
	hash               hash.Hash
}

func newContent() content { return content{hash: sha256.New()} }

var buffers = sync.Pool{New: func() any { return new(server.StoreMsg) }}

// readOn brings u.content up to date. The caller has the turn.
func (b *Bucket) readOn(u *upload) error {
	buffer := buffers.Get().(*server.StoreMsg)
	defer buffers.Put(buffer)
	c := &u.content
	if b.count(u.subject) < c.chunks { // a limit or a client has removed some
		*c = newContent()
	}
	for {
		m, err := b.next(u.subject, c.next, buffer)
		if m == nil {
			return err
		}
		c.hash.Write(m.Body)
		c.next, c.chunks, c.size = m.Seq+1, c.chunks+1, c.size+uint64(len(m.Body))
	}
}

// readAhead follows a large upload while its chunks are still in the store's cache, so that its record need not wait.
func (b *Bucket) readAhead(chunk seam.Arrival) {
	u := b.uploads.acquire(chunk.Subject)
	total := u.arrived.Add(chunk.Size)
	if first := total == chunk.Size; first || total%readAheadEvery >= chunk.Size {
		b.uploads.release(u, false)
		return
	}
	go func() {
		defer b.uploads.release(u, false)
		if u.turn.TryLock() {
			defer u.turn.Unlock()
			_ = b.readOn(u) // the record's check meets the error again
		}
	}()
}
