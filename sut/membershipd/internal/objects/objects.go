// Package objects keeps an object readable through any Put: afterwards its bucket has the old version or the new one.
//
// To nats-server a bucket is an ordinary stream, and a Put is three steps of the client:
//
//  1. It publishes chunks to $O.BUCKET.C.NUID, with a new NUID. nats.go does not wait for their acks.
//  2. It publishes a record to $O.BUCKET.M.NAME, which names the chunks and replaces the old record.
//  3. It purges the old chunks. After any error it purges the new ones, although their record may be stored.
//
// So the bucket's leader stores a record only if its chunks are whole (publish.go), and purges chunks only if no
// record names them (purge.go). It decides from the store, so a new leader needs nothing from the former one.
package objects

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// A Put counts as over so long after its last chunk. That bounds the search for its record.
	putOverAfter = time.Hour

	// Bytes of the records and purges that wait in one bucket, and what each counts for beside its own size.
	maxWaiting, waiterSize = 64 << 20, 8 << 10

	firstPoll, longestPoll = 200 * time.Microsecond, 50 * time.Millisecond
)

// A Bucket guards this node's replica of an object store.
type Bucket struct {
	replica seam.Machine
	store   server.StreamStore
	set     *workaround.Set

	chunkPrefix, recordPrefix string

	arrivals atomic.Int64 // messages that have entered the stream's queue
	waiting  atomic.Int64 // see maxWaiting
	latest   sync.Map     // subject -> chan struct{} that closes when its latest record is released or refused
	uploads  uploads
}

// Guard returns nil unless the stream is an object store. Call it once, before the replica takes publishes.
func Guard(replica seam.Machine, set *workaround.Set) *Bucket {
	name, isBucket := strings.CutPrefix(replica.Config().Name, "OBJ_") // the protocol has no other mark
	if !isBucket || !set.On(workaround.ObjectDestroyed) {
		return nil
	}
	b := &Bucket{replica: replica, store: replica.Store(), set: set, uploads: uploads{open: map[string]*upload{}},
		chunkPrefix: "$O." + name + ".C.", recordPrefix: "$O." + name + ".M."}
	seam.AfterUpdates(b.store, func(_ int64, _ uint64, subject string) { b.uploads.wake(subject) })
	replica.OnArrivals(b.arrive)
	return b
}

// Tend forgets abandoned uploads. Call it now and then.
func (b *Bucket) Tend() { b.uploads.forgetIdle(time.Now()) }

// ordinary reports whether the stream keeps chunks under their subject until a client purges them.
func (b *Bucket) ordinary() bool {
	c := b.replica.Config()
	return c.Retention == server.LimitsPolicy && c.SubjectTransform == nil && !c.DenyPurge
}

// admit makes room for a request that has to wait. If there is room, the caller must call leave.
func (b *Bucket) admit(size int64) (leave func(), ok bool) {
	size += waiterSize
	leave = func() { b.waiting.Add(-size) }
	if b.waiting.Add(size) > maxWaiting {
		leave()
		return nil, false
	}
	return leave, true
}

// await polls done, also whenever the chunks of u change. It returns false once this replica does not lead.
func (b *Bucket) await(u *upload, done func() bool) bool {
	for pause := firstPoll; b.leads(); pause = min(2*pause, longestPoll) {
		if done() {
			return true
		}
		select {
		case <-u.changed:
		case <-time.After(pause):
		}
	}
	return false
}

func (b *Bucket) leads() bool { return !b.replica.Closed() && b.replica.Leads() }

func (b *Bucket) count(subject string) uint64 { return b.store.SubjectsTotals(subject)[subject] }

// last returns nil if the subject has no message.
func (b *Bucket) last(subject string) (*seam.Message, error) {
	return seam.ReadIfPresent(b.store.LoadLastMsg(subject, nil))
}

// next returns the first message of a filter from a sequence on, or nil. buffer may be nil.
func (b *Bucket) next(filter string, from uint64, buffer *server.StoreMsg) (*seam.Message, error) {
	m, _, err := b.store.LoadNextMsg(filter, !server.IsValidLiteralSubject(filter), from, buffer)
	return seam.ReadIfPresent(m, err)
}
