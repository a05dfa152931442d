package seam

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// sourceWait is long enough for a leader to answer. A mirror pauses for another ten seconds after
// its first request that had no answer.
const sourceWait = 2 * time.Second

// ShortenSourceWait makes mirrors, and streams with sources, wait two seconds for the answer to a
// request to their origin instead of 30. A request to an origin without a leader is lost, and a
// mirror meanwhile answers reads from what it has. Call it before the first server starts.
var ShortenSourceWait = sync.OnceFunc(func() { srcConsumerWaitTime = sourceWait })

// SourceDelay is the timer with which a stream's new leader starts to copy its sources.
type SourceDelay struct {
	lock  *sync.RWMutex
	timer **time.Timer
}

// SourceDelay serves all terms of this replica.
func (m Machine) SourceDelay() SourceDelay {
	return SourceDelay{streamLock.of(m.stream), streamSourceDelay.of(m.stream)}
}

// End lets the timer expire now. It returns false if none runs.
func (d SourceDelay) End() bool {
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

// RewindMirror makes a running mirror ask its origin again for the messages that it has refused, as after a restart.
// None may be proposed.
func (m Machine) RewindMirror() {
	streamLock.of(m.stream).Lock()
	defer streamLock.of(m.stream).Unlock()
	mirror := *streamMirror.of(m.stream)
	if mirror == nil {
		return
	}
	streamProposalLock.of(m.stream).Lock()
	*streamRefusals.of(m.stream) = 0 // the server subtracts them from the origin's sequences
	streamProposalLock.of(m.stream).Unlock()
	if *sourceSeq.of(mirror) > *streamLastSeq.of(m.stream) {
		// The next message or heartbeat then shows a lost delivery, and the server makes a new consumer.
		*sourceSeq.of(mirror), *sourceDelivery.of(mirror) = *streamLastSeq.of(m.stream), 0
	}
}

// sourceConsumer begins the name of the consumer from which a stream copies a source.
const sourceConsumer = "JS_SRC_"

// ownReply begins the reply subject of a stream's own requests. Its deliveries and backups have others.
const ownReply = "$JSC.R."

// AmendSourceRequests shows amend each consumer that the stream is about to request from one of its sources. copied is
// the origin's sequence up to which this leader has got, or 0. The stream is locked then. amend reports whether it has
// changed the consumer.
func (m Machine) AmendSourceRequests(
	amend func(consumer *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool) {
	out := *streamOut.of(m.stream)
	if out == nil {
		return
	}
	outQueue.onPush(*outItems.of(out), func(item *jsPubMsg, _ uint64) {
		msg, _ := Read(outMsg.of(item), nil)
		if !strings.HasPrefix(*outReply.of(item), ownReply) {
			return
		}
		var request server.CreateConsumerRequest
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

// sourceOf returns nil for the request of a mirror. Only the consumer's name tells two sources of one origin apart.
func (m Machine) sourceOf(request server.CreateConsumerRequest) *server.StreamSource {
	sources := m.Config().Sources
	for _, s := range sources {
		if s.Name == request.Stream &&
			strings.HasPrefix(request.Config.Name, sourceConsumer+sourceHash(m.stream, s, sources)) {
			return s
		}
	}
	return nil
}

// skipUpTo is the command with which a replica skips the sequences up to last that it has not reached.
func skipUpTo(last uint64) []byte { return encodeDeleteRange(&server.DeleteRange{First: 1, Num: last}) }

// ProposeSkip brings all replicas of a stream to the sequence last, at least.
func ProposeSkip(node server.RaftNode, last uint64) error {
	return node.Propose(node.Term(), skipUpTo(last))
}

// SkipBefore calls last before each message or gap that a leader proposes, under the group's lock. Unless
// that returns 0, the command of ProposeSkip goes first.
func SkipBefore(node server.RaftNode, last func() uint64) {
	q := *raftProposals.of(raftOf(node))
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

func takesSequences(e *server.Entry) bool {
	if e.Type != server.EntryNormal || len(e.Data) == 0 {
		return false
	}
	op := e.Data[0]
	return op == opMessage || op == opCompressedMessage || op == opSkip
}
