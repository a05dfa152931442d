package objects

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file protects objects in an object store from their own clients: chunks are purged only if no current record
// (an object's metadata message) refers to them. A client that misses the ack of its record purges the chunks that it
// has just uploaded. If the record was stored after all, that purge would destroy the only remaining version of the
// object.
//
// Only that cleanup is guarded against. A purge proceeds unchecked if it does not have the form that clients send (see
// [Bucket.Purge]), or if the chunks are older than maxPutAge, so that their Put has long finished.
//
// Purge intercepts each API request before nats-server sees it, and queues it on the Bucket. The methods of leader run
// in the one goroutine that serves this queue during a Raft term (leader.go), and either pass a request on to the
// server (Proceed) or refuse it.

var errChunksInUse = errors.New("these chunks belong to a stored object; delete the object, or purge its record first")

// A purgeRequest is a purge of one chunk subject or record subject that waits for the leader's decision.
type purgeRequest struct {
	call    *seam.Call
	subject string
	size    int64 // bytes counted against maxWaitingBytes
}

// Purge handles a request to purge the bucket's stream. It checks only the form that object store clients send, which
// removes all messages of one subject. Any other purge is an operator's decision, and proceeds.
func (b *Bucket) Purge(c *seam.Call) {
	var request server.JSApiStreamPurgeRequest
	err := json.Unmarshal(c.Body, &request)
	wholeSubject := err == nil && request.Sequence == 0 && request.Keep == 0
	namesOneObject := b.isChunkSubject(request.Subject) || b.isRecordSubject(request.Subject)
	// Also leave it to the server if the stream's settings do not keep chunks until they are purged, or if another
	// replica is the leader and so decides.
	if !wholeSubject || !namesOneObject || !b.keepsChunks() || b.isFollower() {
		c.Proceed()
		return
	}
	p := purgeRequest{call: c, subject: request.Subject, size: int64(len(c.Body))}
	if refusal := b.reserve(p.size); refusal != nil { // limits the memory of waiting requests
		c.Refuse(refusal)
		return
	}
	b.enqueue(func(queue *requests) { queue.purges = append(queue.purges, p) })
}

func (b *Bucket) isRecordSubject(subject string) bool {
	return strings.HasPrefix(subject, b.recordPrefix) && server.IsValidLiteralSubject(subject)
}

// isFollower reports whether this replica is a Raft follower. A candidate is not one: it may be the
// leader by the time the server handles a request, so its purges must be checked.
func (b *Bucket) isFollower() bool {
	node := b.replica.Node()
	return node != nil && node.State() == server.Follower
}

// decidePurges passes on or rejects each purge, and returns the purges left undecided because the term has ended.
func (l *leader) decidePurges(purges []purgeRequest) (undecided []purgeRequest) {
	for i, p := range purges {
		if !l.leads() {
			return purges[i:]
		}
		if l.isChunkSubject(p.subject) {
			l.purgeChunks(p)
		} else {
			l.purgeRecord(p)
		}
		l.unreserve(p.size)
	}
	return nil
}

// purgeRecord adds a record to l.index, which maps chunk subjects to the records that have named them, and passes its
// purge on. nats.rs renames an object by purging the old record first, and without the index entry the new record would
// look like a new upload.
func (l *leader) purgeRecord(p purgeRequest) {
	_, _ = l.index.addCurrent(p.subject) // after an error, the rename is only slower
	p.call.Proceed()
}

// purgeChunks passes on the purge of a chunk subject, unless a current record refers to the chunks.
func (l *leader) purgeChunks(p purgeRequest) {
	if err := l.checkUnused(p.subject); err != nil {
		p.call.Refuse(server.NewJSStreamPurgeFailedError(err))
		return
	}
	p.call.Proceed()
	l.index.forget(p.subject)
	delete(l.digests, p.subject) // the digest of the upload is no longer needed

	// With several replicas, Proceed has only proposed the purge. The proposal covers the messages that were stored
	// at that time, and no later ones.
	var state server.StreamState
	l.store.FastState(&state)
	l.pendingPurges[p.subject] = state.LastSeq
}

// checkUnused returns errChunksInUse if a current record names the chunks of a recent Put.
func (l *leader) checkUnused(chunkSubject string) error {
	// The index returns the records that have ever named these chunks. It returns none if the Put finished long ago,
	// because its client is then no longer cleaning up.
	recordSubjects, _, err := l.index.lookup(chunkSubject)
	if err != nil {
		return err
	}
	for _, subject := range slices.Backward(recordSubjects) {
		current, err := l.currentChunkSubject(subject)
		if err != nil {
			return err
		}
		if current == chunkSubject {
			l.workarounds.Count(workaround.ProtectObjects)
			return errChunksInUse
		}
	}
	return nil
}

// isPurging reports whether a purge that was passed on to the server has yet to remove some of the chunks.
func (l *leader) isPurging(chunkSubject string) (bool, error) {
	upTo, purged := l.pendingPurges[chunkSubject]
	if !purged {
		return false, nil
	}
	first, err := l.nextMatch(chunkSubject, 0, &l.buffer)
	return first != nil && first.Seq <= upTo, err
}

// forgetAppliedPurges removes the purges that have been applied from l.pendingPurges. It avoids reading
// messages, because it runs every second while thousands of purges may be in flight.
func (l *leader) forgetAppliedPurges() {
	if len(l.pendingPurges) == 0 {
		return
	}
	// Without a Raft log, or once all proposals are applied, no purge is in flight.
	if node := l.replica.Node(); node == nil || seam.ProposalsApplied(node) {
		clear(l.pendingPurges)
	}
	maps.DeleteFunc(l.pendingPurges, func(chunkSubject string, _ uint64) bool {
		return l.countMessages(chunkSubject) == 0
	})
}
