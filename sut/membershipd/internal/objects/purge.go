package objects

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// purgeLimit ends the wait for a purge that removes nothing, because the server has refused it.
const purgeLimit = time.Minute

var errInUse = errors.New("these chunks belong to a stored object; delete the object, or purge its record first")

// Purge takes a request to purge the bucket's stream. It checks only the form with which clients clean up: all
// chunks of one NUID.
func (b *Bucket) Purge(c *seam.Call) {
	var request server.JSApiStreamPurgeRequest
	err := json.Unmarshal(c.Body, &request)
	cleansUp := err == nil && b.isChunk(request.Subject) && request.Sequence == 0 && request.Keep == 0
	if !cleansUp || !b.ordinary() || b.follows() {
		c.Proceed()
		return
	}
	leave, ok := b.admit(int64(len(c.Body)))
	if !ok {
		c.Refuse(server.NewJSStreamTooManyRequestsError())
		return
	}
	go func() {
		defer leave()
		b.purge(c, request.Subject)
	}()
}

// follows is false for a candidate, which may lead by the time that the server handles a request.
func (b *Bucket) follows() bool {
	node := b.replica.Node()
	return node != nil && node.State() == server.Follower
}

func (b *Bucket) purge(c *seam.Call, chunks string) {
	u := b.uploads.acquire(chunks)
	defer b.uploads.release(u, true)
	u.changed.Send() // a record that has the turn may be stored by now
	u.turn.Lock()
	defer u.turn.Unlock()
	if !b.leads() {
		c.Refuse(server.NewJSClusterNotAvailError())
		return
	}
	switch inUse, err := b.inUse(u); {
	case err != nil:
		c.Refuse(server.NewJSStreamPurgeFailedError(err))
	case inUse:
		b.set.Count(workaround.ObjectDestroyed)
		c.Refuse(server.NewJSStreamPurgeFailedError(errInUse))
	default:
		c.Proceed()
		began := time.Now()
		b.await(u, func() bool { return b.count(chunks) == 0 || time.Since(began) > purgeLimit })
		u.content = newContent()
	}
}

// expectPurge spares the purge of an object's former chunks the search for their record.
func (b *Bucket) expectPurge(chunks, object string) {
	u := b.uploads.acquire(chunks)
	u.object.Store(&object)
	b.uploads.release(u, false)
}

func (b *Bucket) inUse(u *upload) (bool, error) {
	if object := u.object.Load(); object != nil {
		now, err := b.chunksOf(*object)
		return now == u.subject, err
	}
	use, err := b.useOf(u.subject)
	return use == used, err
}
