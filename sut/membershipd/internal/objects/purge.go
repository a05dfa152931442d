package objects

import (
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file protects objects in an object store from their own clients: chunks are purged only if no current record
// (an object's metadata message) refers to them. Clients ask for such a purge in two cases:
//
//   - A client that misses the ack of its record purges the chunks that it has just uploaded. If the record was stored
//     after all, that purge would destroy the only remaining version of the object.
//   - An interrupted rename leaves two names that share their chunks. A Put or a Delete of one name ends with a purge
//     of the chunks, which would destroy the object under the other name.
//
// A purge proceeds unchecked if it does not have the form that clients send; see [Bucket.Purge].
//
// Purge intercepts each API request before nats-server sees it, and queues it on the Bucket. The methods of leader run
// in the one goroutine that serves this queue during a Raft term (leader.go), and either pass a request on to the
// server (Proceed) or refuse it.

// maxPurgeWait is how long a client waits for the search that precedes a purge of chunks. It is well below the five
// seconds after which clients give up.
const maxPurgeWait = 2 * time.Second

var (
	errChunksInUse  = errors.New("these chunks belong to a stored object; delete the object, or purge its record first")
	errChunksShared = errors.New("an object has released these chunks, but another object still uses them")
)

// A purgeRequest is a purge of one chunk subject or record subject that waits for the leader's decision.
type purgeRequest struct {
	call      *seam.Call
	subject   string
	size      int64 // bytes counted against maxWaitingBytes
	arrivedAt time.Time

	lastChunkSeq uint64 // saved between the steps of a search; 0 before the first step
	answered     bool   // the client has a response, although the purge may be undecided
}

// reportSuccess tells the client that the purge has succeeded without removing a message.
func (p *purgeRequest) reportSuccess() {
	if p.answered {
		return
	}
	p.answered = true
	response := server.JSApiStreamPurgeResponse{
		ApiResponse: server.ApiResponse{Type: server.JSApiStreamPurgeResponseType}, Success: true}
	body, _ := json.Marshal(response) // cannot fail
	p.call.Respond(body)
}

func (p *purgeRequest) refuse(why *server.ApiError) {
	if !p.answered {
		p.call.Refuse(why)
	}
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
	// A replica that is still starting must not answer from its outdated records. The server would ignore the request.
	if b.replica.Node() == nil && !c.AnswersFor(c.Stream()) {
		return
	}
	p := &purgeRequest{call: c, subject: request.Subject, size: int64(len(c.Body)), arrivedAt: time.Now()}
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

// decidePurges passes on or answers each purge, and returns the purges that must wait for another round.
func (l *leader) decidePurges(purges []*purgeRequest) (postponed []*purgeRequest) {
	l.index.beginStep()
	for i, p := range purges {
		if !l.leads() {
			return append(postponed, purges[i:]...)
		}
		if !l.isChunkSubject(p.subject) {
			l.purgeRecord(p)
		} else if decided := l.purgeChunks(p); !decided {
			postponed = append(postponed, p)
			continue
		}
		l.unreserve(p.size)
	}
	return postponed
}

// purgeRecord adds a record to l.index, which maps chunk subjects to the records that have named them, and passes its
// purge on. nats.rs renames an object by purging the old record first, and without the index entry the new record would
// look like a new upload.
func (l *leader) purgeRecord(p *purgeRequest) {
	_, _ = l.index.addCurrent(p.subject) // after an error, the rename is only slower
	p.call.Proceed()
}

// purgeChunks passes on the purge of a chunk subject, unless a current record refers to the chunks. It returns false if
// the purge needs another round.
func (l *leader) purgeChunks(p *purgeRequest) (decided bool) {
	switch err := l.checkUnused(p); {
	case errors.Is(err, errSearchUnfinished):
		// The Put or Delete has already taken effect, and the purge only frees space. So a long search must not make
		// that call fail. The client ignores the server's second response.
		if time.Since(p.arrivedAt) > maxPurgeWait {
			p.reportSuccess()
		}
		return false
	case errors.Is(err, errChunksShared): // the chunks go with their last name, and a Delete would return any error
		p.reportSuccess()
		return true
	case err != nil:
		p.refuse(server.NewJSStreamPurgeFailedError(err))
		return true
	}
	p.call.Proceed()
	l.index.forget(p.subject)
	delete(l.digests, p.subject) // the digest of the upload is no longer needed

	// With several replicas, Proceed has only proposed the purge. The proposal covers the messages that were stored
	// at that time, and no later ones.
	var state server.StreamState
	l.store.FastState(&state)
	l.pendingPurges[p.subject] = state.LastSeq
	return true
}

// checkUnused returns nil if no current record names the chunks of a purge. Otherwise it returns errChunksShared if a
// Put or a Delete has replaced another record that named them, and else errChunksInUse. It may also return
// errSearchUnfinished.
func (l *leader) checkUnused(p *purgeRequest) error {
	if p.lastChunkSeq == 0 {
		lastChunk, err := l.lastMessage(p.subject)
		if lastChunk == nil {
			return err
		}
		p.lastChunkSeq = lastChunk.Seq
	}
	recordSubjects, err := l.index.allRecords(p.subject, p.lastChunkSeq)
	if err != nil {
		return err
	}
	var inUse, released bool
	for _, subject := range recordSubjects {
		m, err := l.lastMessage(subject)
		if err != nil {
			return err
		}
		if m != nil {
			namesChunks := l.parseRecord(m.Body).chunkSubject == p.subject
			inUse = inUse || namesChunks
			released = released || !namesChunks
		}
	}
	if !inUse {
		return nil
	}
	l.workarounds.Count(workaround.ProtectObjects)
	if released {
		return errChunksShared
	}
	return errChunksInUse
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
