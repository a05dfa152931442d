// Package objects keeps an object readable through any Put: afterwards the bucket has the old or the new version.
//
// To nats-server, an object store is an ordinary stream, and a Put is three steps of the client:
//
//  1. It publishes the chunks to $O.BUCKET.C.NUID, with a new NUID. nats.go does not wait for their acks.
//  2. It publishes a record, the object's metadata, to $O.BUCKET.M.NAME. The record names the chunks by their NUID,
//     and replaces the old record.
//  3. It purges the old chunks. After an error it purges the new chunks instead, although the record may be stored.
//
// A Put therefore destroys both versions if a chunk is lost in step 1, or if the ack of step 2 is lost. The stream
// leader prevents both with two rules:
//
//   - A record is stored only if the stored chunks have the record's size and digest (verify.go).
//   - Chunks are purged only if no current record names them (purge.go). This rule also protects an object that an
//     interrupted rename has left under two names.
//
// # Why this is sound
//
// Each rule reads the store and then passes a write on, so it holds only if no conflicting write is on its way.
// Records and purges therefore wait in a queue, and a single goroutine decides them in rounds (leader.go):
//
//  1. It waits until the stream has applied all earlier publishes. A chunk that is missing then is lost, not late.
//  2. It decides the waiting records. A record is refused if a purge of its chunks is on its way.
//  3. It waits until the stream has applied those records, and decides the waiting purges.
//
// All requests of a round share these waits, so the cost of a request does not depend on how many others wait.
//
// What the goroutine remembers (index.go, digest.go) only saves reading the store again, and is dropped when the Raft
// term changes. A new leader has applied all writes of earlier terms, so it needs nothing from its predecessor.
//
// # Limits
//
//   - Only a SHA-256 digest is verified. With any other digest, only the size is checked.
//   - The first purge of old chunks in a term reads all later records. If that takes long, the client is told that the
//     purge has succeeded before it is applied, and an election in between leaves the unused chunks in the bucket.
//   - A record in a batch, or with Nats-Expected-Last-Sequence, is not verified.
//   - A rename reads no chunks. The exception is nats.rs, which purges the old record first: if an election falls
//     between its two requests, the new leader verifies the chunks again.
package objects

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// maxWaitingBytes limits the records and purges that wait in one bucket. Each request counts with its size plus
	// requestOverhead, so about 100,000 requests of a stock client fit.
	maxWaitingBytes = 256 << 20
	requestOverhead = 2 << 10
)

// A Bucket guards this node's replica of an object store.
type Bucket struct {
	replica     seam.Machine // the server's stream
	store       server.StreamStore
	workarounds *workaround.Set

	chunkPrefix, recordPrefix string // "$O.BUCKET.C." and "$O.BUCKET.M."

	arrivalCount atomic.Int64 // messages that have entered the stream's queue
	waitingBytes atomic.Int64 // see maxWaitingBytes
	requestAdded tick.Signal  // signaled when a request is added to queue
	storeChanged tick.Signal  // signaled when the store adds or removes messages

	mu      sync.Mutex // guards queue and running
	queue   requests
	running bool // the goroutine that serves the queue exists
}

// GuardBucket starts guarding a replica, and returns nil unless the stream is an object store. Call it once, before the
// replica takes publishes.
func GuardBucket(replica seam.Machine, workarounds *workaround.Set) *Bucket {
	name, isBucket := strings.CutPrefix(replica.Config().Name, "OBJ_") // only the name marks a stream as a bucket
	if !isBucket || !workarounds.On(workaround.ProtectObjects) {
		return nil
	}
	b := &Bucket{
		replica: replica, store: replica.Store(), workarounds: workarounds,
		chunkPrefix: "$O." + name + ".C.", recordPrefix: "$O." + name + ".M.",
		requestAdded: tick.NewSignal(), storeChanged: tick.NewSignal(),
	}
	seam.AfterUpdates(b.store, func(int64, uint64, string) { b.storeChanged.Send() })
	replica.OnArrivals(b.onArrival)
	return b
}

// onArrival sees each publish before the stream does. It runs on the publisher's connection and must not block.
func (b *Bucket) onArrival(m seam.Arrival) {
	b.arrivalCount.Add(1)
	switch {
	case m.Refused(), !b.keepsChunks(): // another hook has rejected the message, or the stream is not guarded
	case b.isChunkSubject(m.Subject):
		b.sampleChunk(m)
	case strings.HasPrefix(m.Subject, b.recordPrefix):
		b.holdRecord(m)
	}
}

// keepsChunks reports whether the stream keeps chunks under their subject until a client purges them. The guard
// leaves other streams alone.
func (b *Bucket) keepsChunks() bool {
	c := b.replica.Config()
	return c.Retention == server.LimitsPolicy && c.SubjectTransform == nil && !c.DenyPurge
}

// reserve counts a request against maxWaitingBytes. If it returns nil, call unreserve once the request is decided.
func (b *Bucket) reserve(size int64) *server.ApiError {
	if b.waitingBytes.Add(size+requestOverhead) <= maxWaitingBytes {
		return nil
	}
	b.unreserve(size)
	refusal := *server.NewJSStreamTooManyRequestsError()
	refusal.Description += ": the bucket's queue of puts, renames and deletes is full; retry with fewer at a time"
	return &refusal
}

func (b *Bucket) unreserve(size int64) { b.waitingBytes.Add(-size - requestOverhead) }

// countMessages returns the number of stored messages on a subject.
func (b *Bucket) countMessages(subject string) uint64 {
	return b.store.SubjectsTotals(subject)[subject]
}

// lastMessage returns the last message on a subject, or nil.
func (b *Bucket) lastMessage(subject string) (*seam.Message, error) {
	return seam.ReadIfPresent(b.store.LoadLastMsg(subject, nil))
}

// nextMatch returns the first message that matches a filter at or after a sequence, or nil. buffer may be nil.
func (b *Bucket) nextMatch(filter string, from uint64, buffer *server.StoreMsg) (*seam.Message, error) {
	m, _, err := b.store.LoadNextMsg(filter, !server.IsValidLiteralSubject(filter), from, buffer)
	return seam.ReadIfPresent(m, err)
}
