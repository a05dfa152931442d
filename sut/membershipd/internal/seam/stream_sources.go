package seam

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives the daemon's workarounds for mirrors and sources (package calls) access to the parts of a stream
// that copy messages from another stream, its origin. The stream leader copies by creating a consumer on the origin.
// An expression such as *sourceSeq.of(s) is a private field of the server (layout.go).

// sourceWait is long enough for the origin's leader to respond. After its first unanswered request, a mirror waits
// another ten seconds before it retries.
const sourceWait = 2 * time.Second

// ShortenSourceWait makes mirrors and streams with sources wait two seconds instead of 30 for their origin to respond
// to a request. A request is lost if the origin has no leader, and a mirror serves stale reads while it waits. The
// setting is global, so call ShortenSourceWait before the first server starts.
var ShortenSourceWait = sync.OnceFunc(func() { srcConsumerWaitTime = sourceWait })

// SourceDelay is the timer after which a new stream leader starts to copy from its sources.
type SourceDelay struct {
	lock  *sync.RWMutex
	timer **time.Timer
}

// SourceDelay returns the replica's SourceDelay, which remains valid across leader changes.
func (m Machine) SourceDelay() SourceDelay {
	return SourceDelay{lock: streamLock.of(m.stream), timer: streamSourceDelay.of(m.stream)}
}

// FireNow makes the timer fire now. It returns false if the timer is not running.
func (d SourceDelay) FireNow() bool {
	d.lock.RLock()
	defer d.lock.RUnlock()
	if *d.timer == nil {
		return false
	}
	runs := (*d.timer).Stop()
	if runs {
		(*d.timer).Reset(0)
	}
	return runs
}

// RewindMirror makes a running mirror request again the messages that it has rejected, as it would after a restart. The
// mirror must have no proposals in flight.
func (m Machine) RewindMirror() {
	streamLock.of(m.stream).Lock()
	defer streamLock.of(m.stream).Unlock()
	mirror := *streamMirror.of(m.stream)
	if mirror == nil {
		return
	}
	streamProposalLock.of(m.stream).Lock()
	*streamFailedSeqs.of(m.stream) = 0 // the server subtracts them from the origin's sequences
	streamProposalLock.of(m.stream).Unlock()
	// sourceSeq is the last origin sequence received, and sourceDelivery its consumer sequence.
	if *sourceSeq.of(mirror) > *streamLastSeq.of(m.stream) {
		// The next message or heartbeat then looks like a missed delivery, and the server creates a new consumer.
		*sourceSeq.of(mirror), *sourceDelivery.of(mirror) = *streamLastSeq.of(m.stream), 0
	}
}

// sourceConsumerPrefix starts the name of the consumer through which a stream copies from a source.
const sourceConsumerPrefix = "JS_SRC_"

// internalReplyPrefix starts the reply subject of a request that the stream itself sends. The reply subjects of
// deliveries and backups, which go through the same queue, are different.
const internalReplyPrefix = "$JSC.R."

// AmendSourceRequests calls amend with the configuration of each consumer that the stream is about to request from one
// of its sources. copied is the last origin sequence that this leader has received, or 0. amend runs with the stream's
// lock held, and must report whether it has modified the configuration.
func (m Machine) AmendSourceRequests(
	amend func(consumer *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool) {
	out := *streamOut.of(m.stream)
	if out == nil {
		return
	}
	// The hook sees each outgoing message of the stream before it is queued, and may modify it in place.
	outQueue.onPush(*outItems.of(out), func(item *jsPubMsg, _ uint64) {
		msg, _ := Read(outMsg.of(item), nil)
		if !strings.HasPrefix(*outReply.of(item), internalReplyPrefix) {
			return
		}
		var request server.CreateConsumerRequest
		// The server marks the ephemeral consumers of mirrors and sources as Direct.
		if json.Unmarshal(msg.Body, &request) != nil || !request.Config.Direct {
			return
		}
		source := m.sourceOf(request)
		if source == nil {
			return
		}
		state := (*streamSources.of(m.stream))[*sourceKey.of(source)]
		if state == nil {
			return
		}
		if amend(&request.Config, source, *sourceSeq.of(state)) {
			msg.Body, _ = json.Marshal(request) // cannot fail
			msg.whole = slices.Concat(msg.Header, msg.Body)
		}
	})
}

// sourceOf returns the source for which the stream requests a consumer, or nil if the request is for a mirror. Two
// sources can have the same origin, and only the hash in the consumer's name tells them apart.
func (m Machine) sourceOf(request server.CreateConsumerRequest) *server.StreamSource {
	sources := m.Config().Sources
	for _, s := range sources {
		if s.Name == request.Stream &&
			strings.HasPrefix(request.Config.Name, sourceConsumerPrefix+sourceHash(m.stream, s, sources)) {
			return s
		}
	}
	return nil
}

// skipUpTo returns the Raft command that makes a replica skip any sequences up to last that it has not reached yet.
func skipUpTo(last uint64) []byte { return encodeDeleteRange(&server.DeleteRange{First: 1, Num: last}) }

// ProposeSkip proposes that all replicas of a stream advance their last sequence to at least last.
func ProposeSkip(node server.RaftNode, last uint64) error {
	return node.Propose(node.Term(), skipUpTo(last))
}

// SkipBefore calls last before the leader proposes a message or a skip. If last returns a sequence other than 0, a skip
// to that sequence (see [ProposeSkip]) is proposed first. last runs under the Raft node's lock.
func SkipBefore(node server.RaftNode, last func() uint64) {
	q := *raftProposals.of(raftOf(node))
	// The hook runs before the proposal is queued, so a skip that it adds comes first.
	proposalQueue.onPush(q, func(proposal *proposedEntry, _ uint64) {
		if !takesSequences(*proposalEntry.of(proposal)) {
			return
		}
		if seq := last(); seq > 0 {
			skip := newProposal()
			copyProposal(skip, proposal)
			*proposalEntry.of(skip) = &server.Entry{Type: server.EntryNormal, Data: skipUpTo(seq)}
			proposalQueue.add(q, skip)
		}
	})
}

// takesSequences reports whether an entry is a single message or a skip, either of which advances the last sequence.
func takesSequences(e *server.Entry) bool {
	return hasOp(e, opMessage, opCompressedMessage, opSkip)
}
