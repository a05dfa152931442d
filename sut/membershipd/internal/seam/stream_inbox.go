package seam

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// This file hooks into the two ways in which messages enter a stream: clients' publishes, which go through the stream's
// inbound queue (Arrival), and messages that the store's timers generate (Timed).

// An Arrival is a client's message that is about to enter a stream's inbound queue.
type Arrival struct {
	Subject string
	Header  []byte
	Size    int64 // bytes, including the subject, reply subject and header
	Ahead   int   // earlier messages that are queued, or that the stream may still be processing

	replica Machine
	store   server.StreamStore
	answers *jsOutQ
	msg     *inMsg
}

// OnArrivals calls f for each message that the queue is going to accept, one at a time and in queue order. The
// publisher's connection is blocked while f runs.
func (m Machine) OnArrivals(f func(Arrival)) {
	q, store, answers := *streamIn.of(m.stream), m.Store(), *streamOut.of(m.stream)
	inQueue.onPush(q, func(p *inMsg, size uint64) {
		if limit := *inQueue.limit.of(q); limit == 0 || *inQueue.size.of(q)+size <= limit { // else the queue is full
			f(Arrival{*inSubject.of(p), *inHeader.of(p), int64(size), unfinishedIn(q), m, store, answers, p})
		}
	})
}

// Unfinished returns how many of the most recent arrivals the stream may not have proposed, stored, rejected or dropped
// yet.
func (m Machine) Unfinished() int {
	queue := *streamIn.of(m.stream)
	inQueue.lock.of(queue).Lock()
	defer inQueue.lock.of(queue).Unlock()
	return unfinishedIn(queue)
}

// proposed returns the number of messages with this subject that the stream has proposed but may not have stored yet.
func (m Machine) proposed(subject string) uint64 {
	streamProposalLock.of(m.stream).Lock()
	defer streamProposalLock.of(m.stream).Unlock()
	if total := (*streamInflight.of(m.stream))[subject]; total != nil {
		return *proposedCount.of(total)
	}
	return 0
}

// InFlight reports whether a message with this subject has been proposed but may not be stored yet.
func (m Machine) InFlight(subject string) bool { return m.proposed(subject) > 0 }

// ProposalBarrier returns a function that reports whether the stream has applied every publish that was proposed
// before this call. Later proposals do not delay the result. It is valid only within the current [Machine.Term].
func (m Machine) ProposalBarrier() (passed func() bool) {
	store := m.Store()
	streamProposalLock.of(m.stream).Lock()
	target := *streamProposalSeq.of(m.stream)
	streamProposalLock.of(m.stream).Unlock()
	return func() bool {
		streamProposalLock.of(m.stream).Lock()
		inFlight, refused := len(*streamInflight.of(m.stream)), *streamFailedSeqs.of(m.stream)
		streamProposalLock.of(m.stream).Unlock()
		var state server.StreamState
		store.FastState(&state)
		return inFlight == 0 || state.LastSeq+refused >= target
	}
}

// Term returns the Raft term of the last leader change that this replica has processed.
func (m Machine) Term() uint64 { return streamTerm.under(streamLock, m.stream) }

// Leads reports whether this replica accepts writes: it is the stream leader, or the stream has no Raft log.
func (m Machine) Leads() bool { return !streamIsClustered(m.stream) || streamIsLeader(m.stream) }

// Reply returns the reply subject. It is empty if the client wants no response, or a hook has already responded.
func (a Arrival) Reply() string { return *inReply.of(a.msg) }

// Body returns the message's body, which the caller must not modify.
func (a Arrival) Body() []byte { return *inBody.of(a.msg) }

// Count returns the number of messages with this subject that are stored or proposed. It may count a message twice, but
// never misses one.
func (a Arrival) Count(subject string) uint64 {
	proposed := a.replica.proposed(subject) // read this first, because messages move from proposed to stored
	return proposed + a.store.SubjectsTotals(subject)[subject]
}

// InBatch reports whether the message is part of an atomic batch, or of a fast batch from the stream's own account.
func (a Arrival) InBatch() bool { return inBatch(a.Header, a.Reply()) }

func inBatch(header []byte, reply string) bool {
	return bytes.Contains(header, []byte(server.JSBatchId)) || strings.HasSuffix(reply, server.FastBatchSuffix)
}

// RefuseBatch responds with an error to the commit message of an atomic batch, and makes the stream drop the batch.
func (a Arrival) RefuseBatch(why *server.ApiError) {
	a.respond(why)
	copy(sliceHeader(server.JSBatchCommit, a.Header), "0") // makes the commit header invalid
}

// dropHeader is a header that makes any stream reject the message, because it expects a stream name that is not valid.
const dropHeader = "NATS/1.0\r\n" + server.JSExpectedStream + ": *\r\n\r\n"

// Refuse responds to the client with an error, and makes the stream drop the message.
func (a Arrival) Refuse(why *server.ApiError) {
	a.respond(why)
	*inHeader.of(a.msg) = []byte(dropHeader)
}

// Refused reports whether an earlier hook has refused the message.
func (a Arrival) Refused() bool { return string(a.Header) == dropHeader }

// respond sends the client an error, and clears the reply subject so that the stream does not respond too.
func (a Arrival) respond(why *server.ApiError) {
	config, reply := a.replica.Config(), inReply.of(a.msg)
	if *reply != "" && !config.NoAck {
		answer, _ := json.Marshal(server.JSPubAckResponse{PubAck: &server.PubAck{Stream: config.Name}, Error: why})
		sendOutMsg(a.answers, *reply, answer)
	}
	*reply = ""
}

// Timed is a message that a store's timer has generated: a subject delete marker, or a scheduled message.
type Timed struct {
	Subject      string
	Header, Body []byte
	Schedule     uint64 // sequence of the schedule that produced it; 0 for a delete marker
}

// Timers lets the callback of [Machine.OnTimers] publish [Timed] messages to the stream, and remove messages.
type Timers struct {
	Machine

	// Remove deletes a message on all replicas. The caller must not hold [Machine.Writes].
	Remove server.StorageRemoveMsgHandler
}

// OnTimers makes the store pass its timed messages to f instead of to the stream.
func (m Machine) OnTimers(f func(Timers, Timed)) {
	s := fieldsOf(m.Store())
	s.lock.Lock()
	defer s.lock.Unlock()
	t := Timers{m, *s.onRemove}
	*s.onPublish = func(p *inMsg) { f(t, Timed{*inSubject.of(p), *inHeader.of(p), *inBody.of(p), *inSeq.of(p)}) }
}

// Publish proposes the message, or stores it if the stream has no Raft log. The caller must hold [Machine.Writes].
func (t Timers) Publish(m Timed) error {
	if streamIsClustered(t.stream) {
		return proposeMsg(t.stream, m.Subject, "", m.Header, m.Body, nil, true)
	}
	return processMsg(t.stream, m.Subject, "", m.Header, m.Body, 0, 0, nil, true, true)
}
