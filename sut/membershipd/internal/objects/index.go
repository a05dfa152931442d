package objects

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file finds the objects that use a given set of chunks. An object is stored as chunks, which share a chunk
// subject, followed by a record: a metadata message, on a subject of its own, that names the chunk subject.
//
// A client that misses the ack of its record purges the chunks that it has just uploaded. If the record was stored
// after all, it has replaced the old version, and the purge would destroy the new one. So the stream leader refuses to
// purge chunks that a current record names (purge.go). The purge request has only the chunk subject, and the store
// cannot find the record without reading all records, hence this index.
//
// A missing entry can therefore lose an object. An outdated entry cannot block a purge, because the record is read
// again before the purge is refused.

const (
	// maxPutAge is how long after its last chunk a Put counts as finished. Older chunks need no protection from the
	// Put's cleanup, so the search for their record never reads more than the last hour of the stream.
	maxPutAge = time.Hour

	// entryOverhead estimates the memory of an index entry without its two subjects, in bytes.
	entryOverhead = 160
)

// An index maps chunk subjects to the records that have named them, whether or not those records still exist. Only the
// goroutine that checks a bucket's records and purges uses it (leader.go).
//
// That goroutine must add each record that it passes on to the stream, because the index never searches the messages
// that are stored after its creation. It also adds each record that is about to be replaced or purged, so that a rename
// is recognized. Earlier records are searched for on demand, and a search indexes every record that it reads.
type index struct {
	bucket   *Bucket
	subjects map[string][]string // chunk subject -> record subjects, the latest last
	searched seqset.Set          // sequences that need no search
	bytes    int                 // estimated size of all entries that were ever added
}

// newIndex returns an empty index. Every record that was passed on to the stream must already be stored, because the
// index never searches sequences above the store's current last one.
func newIndex(b *Bucket) *index {
	var state server.StreamState
	b.store.FastState(&state)
	futureSeqs := seqset.Range(state.LastSeq+1, seqset.MaxSeq)
	return &index{bucket: b, subjects: map[string][]string{}, searched: futureSeqs}
}

// add notes that the record on recordSubject refers to chunkSubject. It ignores a record without chunks.
func (x *index) add(chunkSubject, recordSubject string) {
	known := x.subjects[chunkSubject]
	isLatest := len(known) > 0 && known[len(known)-1] == recordSubject
	if chunkSubject == "" || isLatest {
		return
	}
	x.subjects[chunkSubject] = append(known, recordSubject)
	x.bytes += len(chunkSubject) + len(recordSubject) + entryOverhead
}

// addCurrent adds the record that is now stored on a subject, and returns its chunk subject or "".
func (x *index) addCurrent(recordSubject string) (chunkSubject string, err error) {
	chunkSubject, err = x.bucket.currentChunkSubject(recordSubject)
	x.add(chunkSubject, recordSubject)
	return chunkSubject, err
}

// forget removes the entry for a chunk subject that has been purged.
func (x *index) forget(chunkSubject string) { delete(x.subjects, chunkSubject) }

// lookup returns the subjects of the records that have named chunkSubject, or none if no such chunks are stored.
//
// If the last chunk is older than maxPutAge, lookup does not search, and returns only putFinished = true. The empty
// result then does not mean that the chunks are unused. The caller must treat them as the chunks of a completed Put:
// a record that names them is a rename, and a purge of them is deliberate rather than the cleanup of a failed Put.
func (x *index) lookup(chunkSubject string) (recordSubjects []string, putFinished bool, err error) {
	lastChunk, err := x.bucket.lastMessage(chunkSubject)
	if lastChunk == nil {
		return nil, false, err
	}
	if time.Since(time.Unix(0, lastChunk.Time)) > maxPutAge {
		return nil, true, nil
	}
	if x.subjects[chunkSubject] == nil {
		err = x.search(chunkSubject, lastChunk.Seq) // a record is stored after its chunks
	}
	return x.subjects[chunkSubject], false, err
}

// search indexes the stored records from seq on, until it finds one that refers to the chunk subject wanted.
func (x *index) search(wanted string, seq uint64) error {
	for seq < seqset.MaxSeq && x.subjects[wanted] == nil {
		if x.searched.Has(seq) {
			span := x.searched.From(seq)[0] // the run of searched sequences that starts at seq
			seq = span.Last + 1
			continue
		}
		m, err := x.bucket.nextMatch(x.bucket.recordPrefix+">", seq, nil)
		if err != nil {
			return err
		}
		if m == nil {
			x.searched.Insert(seqset.Span{First: seq, Last: seqset.MaxSeq})
			return nil
		}
		chunkSubject := x.bucket.parseRecord(m.Body).chunkSubject
		// A full index is replaced only before the next batch of requests, and must not keep growing until then.
		// A record that is left out does not count as searched.
		if hasRoom := x.bytes <= maxCachedBytes; hasRoom || chunkSubject == wanted {
			x.add(chunkSubject, m.Subject)
			x.searched.Insert(seqset.Span{First: seq, Last: m.Seq})
		}
		seq = m.Seq + 1
	}
	return nil
}
