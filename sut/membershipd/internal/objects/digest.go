package objects

import (
	"crypto/sha256"
	"errors"
	"hash"
	"math/rand/v2"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file computes the digest of an upload to an object store from its stored chunks, so that the stream leader can
// check the upload against its record. Hashing gigabytes only when the record arrives would outlast the client's
// timeout, so the leader hashes a large upload while the upload is still running.
//
// An upload is the chunks of one Put, which all have the same subject. Its record is the metadata message that follows
// them, with the size and digest that the chunks must have. A block is one of the store's message files.

const (
	mebibyte = 1 << 20

	// hashAheadBytes is the average number of bytes of an upload between two requests to hash it.
	hashAheadBytes = 1 << 20
	// maxHashedPerRound limits how long one upload can delay the other requests of its bucket.
	maxHashedPerRound = 32 << 20
	// releaseLagMiB is how far hashing must be past a block before the store may drop the block from
	// its cache. No block is that large, so this upload will not read the block again.
	releaseLagMiB = 9
)

var errHashUnfinished = errors.New("more chunks remain to be hashed")

// A digest summarizes the stored chunks of one upload below the sequence nextSeq.
type digest struct {
	nextSeq      uint64
	chunks, size uint64
	hash         hash.Hash
	cachedSeqs   []uint64 // the sequence of a chunk in each of the last releaseLagMiB MiB
}

// sampleChunk sometimes asks the leader to hash the upload that a chunk belongs to. Picking chunks at random, in
// proportion to their size, finds the large uploads without keeping a counter for each upload.
func (b *Bucket) sampleChunk(chunk seam.Arrival) {
	if rand.Int64N(hashAheadBytes) >= chunk.Size {
		return
	}
	b.enqueue(func(queue *requests) {
		if queue.uploads == nil {
			queue.uploads = map[string]bool{}
		}
		queue.uploads[chunk.Subject] = true
	})
}

// hashChunks returns the digest of all chunks that are stored on a subject. If it returns errHashUnfinished, the next
// call continues the work.
func (l *leader) hashChunks(subject string) (*digest, error) {
	d := l.digests[subject]
	if d == nil {
		d = &digest{hash: sha256.New()}
		l.digests[subject] = d
	}
	for limit := d.size + maxHashedPerRound; d.size < limit; {
		m, err := l.nextMatch(subject, d.nextSeq, &l.buffer)
		if err != nil {
			return nil, err
		}
		if m == nil { // no further chunk is stored
			if l.countMessages(subject) >= d.chunks {
				return d, nil
			}
			delete(l.digests, subject) // a limit or a client has removed a chunk that is already hashed
			break                      // the next call starts again from the first chunk
		}
		d.hash.Write(m.Body)
		d.nextSeq = m.Seq + 1
		d.chunks++
		before := d.size
		d.size += uint64(len(m.Body))
		if crossedMiB := d.size/mebibyte != before/mebibyte; crossedMiB {
			l.releaseCache(d, m.Seq)
		}
	}
	return nil, errHashUnfinished
}

// releaseCache lets the store drop the blocks that have been hashed. Call it once for each MiB, with
// the current sequence. The store caches a block for ten seconds after a read, and would otherwise
// hold most of a fast upload in memory.
func (l *leader) releaseCache(d *digest, seq uint64) {
	d.cachedSeqs = append(d.cachedSeqs, seq)
	if len(d.cachedSeqs) > releaseLagMiB {
		// Expire the cache of the block that holds this sequence.
		l.replica.Member().ReleaseWriteCache(d.cachedSeqs[0])
		d.cachedSeqs = d.cachedSeqs[1:]
	}
}
