package objects

import (
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file finds the objects that use a given set of chunks. An object is stored as chunks, which share a chunk
// subject, followed by a record: a metadata message, on a subject of its own, that names the chunk subject.
//
// The stream leader does not purge chunks that a current record names (purge.go). The purge request has only the chunk
// subject, and the store cannot find the records without reading all of them, hence this index. Building it can mean
// reading the whole bucket, so a search runs in short steps between other requests, and the index lasts for the whole
// Raft term.
//
// A missing entry can lose an object. An outdated entry cannot block a purge, because the record is read again before
// the purge is decided.

const (
	// searchStep limits how long searches can delay the other requests of their bucket.
	searchStep = 20 * time.Millisecond

	// spareEntries is how many entries an index may have beyond those that the stored messages explain.
	spareEntries = 20_000
)

var errSearchUnfinished = errors.New("more records remain to be searched")

// An index maps chunk subjects to the records that have named them, whether or not those records still exist. Only the
// goroutine that checks a bucket's records and purges uses it (leader.go).
//
// That goroutine must add each record that it passes on to the stream, because the index never searches the messages
// that are stored after its creation. It also adds each record that is about to be replaced or purged, so that a rename
// is recognized. Earlier records are searched for on demand, and a search indexes every record that it reads.
type index struct {
	bucket   *Bucket
	subjects map[string][]string // chunk subject -> record subjects, the latest last
	entries  int                 // total length of the lists in subjects
	searched seqset.Set          // sequences that need no search
	timeLeft time.Duration       // for searches, until the next call of beginStep
}

// newIndex returns an empty index. Every record that was passed on to the stream must already be stored, because the
// index never searches sequences above the store's current last one.
func newIndex(b *Bucket) *index {
	var state server.StreamState
	b.store.FastState(&state)
	futureSeqs := seqset.Range(state.LastSeq+1, seqset.MaxSeq)
	return &index{bucket: b, subjects: map[string][]string{}, searched: futureSeqs}
}

// mostlyOutdated reports whether the index should be replaced to free memory. Entries become outdated when a limit or
// an operator removes objects. A stored record accounts for at most two entries, from addCurrent and from a search, so
// the index of a large bucket is never replaced merely because it is complete.
func (x *index) mostlyOutdated() bool {
	if x.entries <= spareEntries {
		return false
	}
	var state server.StreamState
	x.bucket.store.FastState(&state)
	return uint64(x.entries-spareEntries) > 2*state.Msgs //nolint:gosec // it is positive
}

// add notes that the record on recordSubject refers to chunkSubject. It ignores a record without chunks.
func (x *index) add(chunkSubject, recordSubject string) {
	known := x.subjects[chunkSubject]
	isLatest := len(known) > 0 && known[len(known)-1] == recordSubject
	if chunkSubject == "" || isLatest {
		return
	}
	x.subjects[chunkSubject] = append(known, recordSubject)
	x.entries++
}

// addCurrent adds the record that is now stored on a subject, and returns its chunk subject or "".
func (x *index) addCurrent(recordSubject string) (chunkSubject string, err error) {
	chunkSubject, err = x.bucket.currentChunkSubject(recordSubject)
	x.add(chunkSubject, recordSubject)
	return chunkSubject, err
}

// forget removes the entries for a chunk subject that has been purged.
func (x *index) forget(chunkSubject string) {
	x.entries -= len(x.subjects[chunkSubject])
	delete(x.subjects, chunkSubject)
}

// beginStep allows the following searches to take searchStep in total.
func (x *index) beginStep() { x.timeLeft = searchStep }

// wasNamed reports whether any record has named the chunks. It may return errSearchUnfinished.
func (x *index) wasNamed(chunkSubject string) (bool, error) {
	found := func() bool { return len(x.subjects[chunkSubject]) > 0 }
	if found() {
		return true, nil
	}
	lastChunk, err := x.bucket.lastMessage(chunkSubject)
	if lastChunk == nil {
		return false, err
	}
	err = x.search(lastChunk.Seq, found) // a record is stored after its chunks
	return found(), err
}

// allRecords returns the subjects of all records that may name the chunks, given the sequence of the last chunk. It
// cannot stop at the first record, because an interrupted rename leaves two, at any distance from each other. It may
// return errSearchUnfinished.
func (x *index) allRecords(chunkSubject string, lastChunkSeq uint64) ([]string, error) {
	err := x.search(lastChunkSeq, func() bool { return false })
	return x.subjects[chunkSubject], err
}

// search indexes the stored records from seq on, until done returns true. If it returns errSearchUnfinished, a call in
// a later step continues the work.
func (x *index) search(seq uint64, done func() bool) error {
	for seq < seqset.MaxSeq && !done() {
		if x.searched.Has(seq) {
			span := x.searched.From(seq)[0] // the run of searched sequences that starts at seq
			seq = span.Last + 1
			continue
		}
		if x.timeLeft <= 0 {
			return errSearchUnfinished
		}
		began := time.Now()
		m, err := x.bucket.nextMatch(x.bucket.recordPrefix+">", seq, nil)
		if err != nil {
			return err
		}
		if m == nil {
			x.searched.Insert(seqset.Span{First: seq, Last: seqset.MaxSeq})
			return nil
		}
		x.add(x.bucket.parseRecord(m.Body).chunkSubject, m.Subject)
		x.searched.Insert(seqset.Span{First: seq, Last: m.Seq})
		seq = m.Seq + 1
		x.timeLeft -= time.Since(began)
	}
	return nil
}
