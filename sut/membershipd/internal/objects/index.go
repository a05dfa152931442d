package objects

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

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

// newIndex requires that no record is on its way from the leader to the store.
func newIndex(b *Bucket) *index {
	var state server.StreamState
	b.store.FastState(&state)
	return &index{bucket: b, subjects: map[string][]string{}, searched: seqset.Range(state.LastSeq+1, seqset.Endless)}
}

// add notes that the record on recordSubject names some chunks. It ignores a record without chunks.
func (x *index) add(chunks, recordSubject string) {
	known := x.subjects[chunks]
	if chunks == "" || len(known) > 0 && known[len(known)-1] == recordSubject {
		return
	}
	x.subjects[chunks] = append(known, recordSubject)
	x.bytes += len(chunks) + len(recordSubject) + entryOverhead
}

// addCurrent adds the record that is now stored on a subject, and returns its chunk subject or "".
func (x *index) addCurrent(recordSubject string) (chunks string, err error) {
	chunks, err = x.bucket.currentChunks(recordSubject)
	x.add(chunks, recordSubject)
	return chunks, err
}

// forget removes the entry of purged chunks.
func (x *index) forget(chunks string) { delete(x.subjects, chunks) }

// lookup returns the subjects of the records that have named some chunks. If the chunks are older than maxPutAge, it
// only reports that they are old.
func (x *index) lookup(chunks string) (recordSubjects []string, old bool, err error) {
	lastChunk, err := x.bucket.last(chunks)
	if lastChunk == nil {
		return nil, false, err
	}
	if time.Since(time.Unix(0, lastChunk.Time)) > maxPutAge {
		return nil, true, nil
	}
	if x.subjects[chunks] == nil {
		err = x.search(chunks, lastChunk.Seq) // a record is stored after its chunks
	}
	return x.subjects[chunks], false, err
}

// search adds the stored records from a sequence on, until it has added a record that names the wanted chunks.
func (x *index) search(wanted string, seq uint64) error {
	for seq < seqset.Endless && x.subjects[wanted] == nil {
		if x.searched.Has(seq) {
			seq = x.searched.From(seq)[0].Last + 1
			continue
		}
		m, err := x.bucket.next(x.bucket.recordPrefix+">", seq, nil)
		if err != nil {
			return err
		}
		if m == nil {
			x.searched.Insert(seqset.Span{First: seq, Last: seqset.Endless})
			return nil
		}
		// A full index is replaced only in the next round, and until then it must not keep growing.
		if chunks := x.bucket.parseRecord(m.Body).chunkSubject; chunks == wanted || x.bytes <= maxCachedBytes {
			x.add(chunks, m.Subject)
			x.searched.Insert(seqset.Span{First: seq, Last: m.Seq})
		}
		seq = m.Seq + 1
	}
	return nil
}
