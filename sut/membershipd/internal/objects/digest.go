package objects

import (
	"crypto/sha256"
	"errors"
	"hash"
	"math/rand/v2"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file computes the digest of an upload from its stored chunks. Hashing gigabytes only when the record arrives
// would outlast the client's timeout, so the leader hashes a large upload while the upload is still running.

const (
	mebibyte = 1 << 20

	// readAheadInterval is the average number of bytes of an upload between two requests to hash it.
	readAheadInterval = 1 << 20
	// maxHashedPerRound limits how long one upload can delay the other requests of its bucket.
	maxHashedPerRound = 32 << 20
	// releaseLag is how many MiB hashing must be past a block before the store may drop the block from
	// its cache. No block is that large, so this upload will not read the block again.
	releaseLag = 9
	// digestSize is a generous estimate of the memory of a digest and its subject, in bytes.
	digestSize = 1 << 10
)

var errUnfinished = errors.New("more chunks remain to be hashed")

// A digest summarizes the stored chunks of one upload below the sequence nextSeq.
type digest struct {
	nextSeq      uint64
	chunks, size uint64
	hash         hash.Hash
	cached       []uint64 // the sequence of a chunk in each of the last releaseLag MiB
}

// sampleChunk sometimes asks the leader to hash the upload that a chunk belongs to. Picking chunks at random, in
// proportion to their size, finds the large uploads without keeping a counter for each upload.
func (b *Bucket) sampleChunk(chunk seam.Arrival) {
	if rand.Int64N(readAheadInterval) >= chunk.Size {
		return
	}
	b.enqueue(func(queue *requests) {
		if queue.uploads == nil {
			queue.uploads = map[string]bool{}
		}
		queue.uploads[chunk.Subject] = true
	})
}

// hashChunks returns the digest of all chunks that are stored on a subject. If it returns errUnfinished, the next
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
		if m == nil {
			if l.countOn(subject) >= d.chunks {
				return d, nil
			}
			delete(l.digests, subject) // a limit or a client has removed a chunk that is already hashed
			break
		}
		d.hash.Write(m.Body)
		d.nextSeq = m.Seq + 1
		d.chunks++
		before := d.size
		d.size += uint64(len(m.Body))
		if d.size/mebibyte != before/mebibyte {
			l.releaseCache(d, m.Seq)
		}
	}
	return nil, errUnfinished
}

// releaseCache lets the store drop the blocks that have been hashed. Call it once for each MiB, with
// the current sequence. The store caches a block for ten seconds after a read, and would otherwise
// hold most of a fast upload in memory.
func (l *leader) releaseCache(d *digest, seq uint64) {
	d.cached = append(d.cached, seq)
	if len(d.cached) > releaseLag {
		l.replica.Member().ReleaseWriteCache(d.cached[0])
		d.cached = d.cached[1:]
	}
}
