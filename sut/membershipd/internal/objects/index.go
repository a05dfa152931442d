package objects

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file answers the question "which objects use these chunks?", which decides whether chunks may be purged. An
// object consists of chunks, which share a chunk subject, and a record: a metadata message, on a subject of its own,
// that names the chunk subject. The leader is the goroutine that checks records and purges, in rounds (leader.go).

const (
	// maxPutAge is how long after its last chunk a Put counts as finished. Older chunks need no protection from the
	// Put's cleanup, so the search for their record never reads more than the last hour of the stream.
	maxPutAge = time.Hour

	// entryOverhead estimates the memory of an index entry without its two subjects, in bytes.
	entryOverhead = 160
)

// An index finds the records that name some chunks, which the store cannot do without reading all records.
//
// The leader adds each record that it lets through, and each record that is about to be replaced or purged. Any other
// record was stored before the index was created. The index searches the store for such a record only on demand, and
// remembers everything that it passes, so that no search repeats another.
//
// An entry can be outdated: it shows that a record has named the chunks, not that the record still exists.
type index struct {
	bucket   *Bucket
	subjects map[string][]string // chunk subject -> record subjects, the latest last
	searched seqset.Set          // sequences that need no search
	bytes    int                 // estimated size of all entries that were ever added
}

// newIndex returns an empty index. Every record that the leader has let through must already be in the
// store, because the index never searches sequences above the store's current last one.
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

// lookup returns the subjects of the records that have referred to chunkSubject. If the last chunk is
// older than maxPutAge, it does not search, and returns only old = true.
func (x *index) lookup(chunkSubject string) (recordSubjects []string, old bool, err error) {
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
		// A full index is replaced only in the next round, and until then it must not keep growing.
		if hasRoom := x.bytes <= maxCachedBytes; hasRoom || chunkSubject == wanted {
			x.add(chunkSubject, m.Subject)
			x.searched.Insert(seqset.Span{First: seq, Last: m.Seq})
		}
		seq = m.Seq + 1
	}
	return nil
}
