package objects

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file lets an object store accept a record (an object's metadata message) only if its chunks are intact.
// Otherwise a Put that has lost a chunk would replace a good object with an unreadable one. Two kinds of records are
// stored unchecked: those in a batch, and those that expect the stream's last sequence. The chunks are not hashed again
// for a rename or a change of metadata.
//
// holdRecord queues each published record on the Bucket. The methods of leader run in the one goroutine that serves
// this queue, in rounds (leader.go). Hashing a large upload can take several rounds: hashChunks then returns
// errHashUnfinished, and keeps its progress in l.digests. l.index maps a chunk subject to the records that have named
// it.

// maxRecordsPerRound keeps purges from piling up behind a burst of records. Each nats.go Put ends a
// wildcard subscription, for which nats-server scans all unanswered API requests, so a pile of purges
// costs quadratic time.
const maxRecordsPerRound = 500

var errChunksPurged = errors.New("the object is unchanged: its new chunks were purged, so put it again")

// A recordRequest is a published record that waits for the leader's decision.
type recordRequest struct {
	subject string
	body    []byte
	size    int64      // bytes counted against maxWaitingBytes
	held    *seam.Held // nil if the record stays in the stream's queue and only needs indexing
}

// holdRecord takes a record out of the stream's queue until the leader has verified it.
func (b *Bucket) holdRecord(m seam.Arrival) {
	if refusal := b.reserve(m.Size); refusal != nil {
		m.Refuse(refusal)
		return
	}
	r := &recordRequest{subject: m.Subject, body: m.Body(), size: m.Size}
	// Later publishes overtake a held record. That would break a batch, or the sequence that the client expects.
	if !m.InBatch() && seam.Header(m.Header, server.JSExpectedLastSeq) == "" {
		r.held = new(m.Hold())
	}
	b.enqueue(func(queue *requests) { queue.records = append(queue.records, r) })
}

// decideRecords decides up to maxRecordsPerRound records, and returns the records that must wait for
// another round. Records for the same object keep their order.
func (l *leader) decideRecords(records []*recordRequest) (postponed []*recordRequest) {
	l.index.beginStep()
	postponedSubjects := map[string]bool{}
	for i, r := range records {
		if decided := i - len(postponed); decided == maxRecordsPerRound {
			return append(postponed, records[i:]...)
		}
		if !postponedSubjects[r.subject] && l.decideRecord(r) {
			l.unreserve(r.size)
			continue
		}
		postponedSubjects[r.subject] = true
		postponed = append(postponed, r)
	}
	return postponed
}

// decideRecord passes a record to the stream or refuses it. It returns false if the record needs another round.
func (l *leader) decideRecord(request *recordRequest) (decided bool) {
	r := l.parseRecord(request.body)
	currentChunks, err := l.index.addCurrent(request.subject) // the chunk subject of the record to be replaced
	if request.held == nil {                                  // the stream stores the record unchecked; see holdRecord
		l.index.add(r.chunkSubject, request.subject)
		return true
	}
	if err == nil && r.chunkSubject != "" {
		err = l.verify(r, currentChunks)
	}
	if errors.Is(err, errHashUnfinished) || errors.Is(err, errSearchUnfinished) || !l.leads() {
		return false
	}
	delete(l.digests, r.chunkSubject)
	if err != nil {
		request.held.Refuse(server.NewJSStreamStoreFailedError(err))
		return true
	}
	l.index.add(r.chunkSubject, request.subject)
	request.held.Release()
	return true
}

// verify returns nil if a record may replace the object's current record, which names currentChunks.
func (l *leader) verify(r record, currentChunks string) error {
	purged, err := l.isPurging(r.chunkSubject)
	if err != nil {
		return err
	}
	if purged {
		l.workarounds.Count(workaround.ProtectObjects)
		return errChunksPurged
	}
	if r.chunkSubject == currentChunks { // only the metadata changes
		return nil
	}
	// Either the search or the digest can accept the record. Both advance in each round, because either can take long.
	renamed, searchErr := l.isRename(r)
	if renamed {
		return nil
	}
	d, err := l.hashChunks(r.chunkSubject)
	if err != nil {
		return err
	}
	if r.matches(d) {
		return nil
	}
	if searchErr != nil {
		return searchErr
	}
	l.workarounds.Count(workaround.ProtectObjects)
	return fmt.Errorf("the object is unchanged: the stored chunks (%d of %d bytes) do not match its new digest; "+
		"an election or a limit may have interrupted the upload, so put it again", d.size, r.Size)
}

// isRename reports whether a record names the complete chunks of an earlier Put. Their digest was checked then, and
// checking it again would make a rename as slow as a download.
func (l *leader) isRename(r record) (bool, error) {
	if l.countMessages(r.chunkSubject) != r.Chunks {
		return false, nil
	}
	return l.index.wasNamed(r.chunkSubject)
}
