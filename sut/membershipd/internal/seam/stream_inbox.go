package seam

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// This file hooks into the two ways in which messages enter a stream: clients' publishes, which go through the stream's
// inbound queue (Arrival), and messages that the store's timers generate (TimerMessage).
//
// A Machine is this server's replica of a stream. A replicated stream's leader takes a publish from the queue, proposes
// it to the Raft group, and stores it once it is committed. An expression such as *inReply.of(m) is a private field of
// the server (layout.go), and inQueue operates on the inbound queue (queue.go).

// An Arrival is a client's message that is about to enter a stream's inbound queue.
type Arrival struct {
	Subject     string
	Header      []byte
	Size        int64 // bytes, including the subject, reply subject and header
	QueuedAhead int   // earlier messages that are queued, or that the stream may still be processing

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
			f(Arrival{Subject: *inSubject.of(p), Header: *inHeader.of(p), Size: int64(size), QueuedAhead: unfinishedIn(q),
				replica: m, store: store, answers: answers, msg: p})
		}
	})
}

// PendingArrivals returns how many of the most recent arrivals the stream may not have proposed, stored, rejected or
// dropped yet.
func (m Machine) PendingArrivals() (pending int) {
	m.BetweenArrivals(func(n int) { pending = n })
	return pending
}

// BetweenArrivals calls f with the result of [Machine.PendingArrivals], while no callback of [Machine.OnArrivals] runs.
func (m Machine) BetweenArrivals(f func(pending int)) {
	queue := *streamIn.of(m.stream)
	inQueue.lock.of(queue).Lock()
	defer inQueue.lock.of(queue).Unlock()
	f(unfinishedIn(queue))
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

// AnyInFlight is like [Machine.InFlight], for all subjects for which match returns true.
func (m Machine) AnyInFlight(match func(subject string) bool) bool {
	streamProposalLock.of(m.stream).Lock()
	defer streamProposalLock.of(m.stream).Unlock()
	for subject := range *streamInflight.of(m.stream) {
		if match(subject) {
			return true
		}
	}
	return false
}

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
		// Each applied proposal has either got the next sequence or been refused, and target counts both.
		return inFlight == 0 || state.LastSeq+refused >= target
	}
}

// Term returns the Raft term of the last leader change that this replica has processed.
func (m Machine) Term() uint64 { return streamTerm.readLocked(streamLock, m.stream) }

// Leads reports whether this replica accepts writes: it is the stream leader, or the stream has no Raft log. It is
// also true for a replica that is still starting, so an API handler needs [Call.AnswersFor] instead.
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
	// sliceHeader returns the header's value in place. The server accepts only "1" and "eob" there, so overwriting the
	// first byte makes the commit invalid.
	copy(sliceHeader(server.JSBatchCommit, a.Header), "0")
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

// TimerMessage is a message that a store's timer has generated: a subject delete marker, or a scheduled message.
type TimerMessage struct {
	Subject      string
	Header, Body []byte
	ScheduleSeq  uint64 // sequence of the schedule that produced it; 0 for a delete marker
}

// IsMarker reports whether the message is a subject delete marker.
func (m TimerMessage) IsMarker() bool { return m.ScheduleSeq == 0 }

// TimerPublisher lets the callback of [Machine.OnTimerMessages] publish a [TimerMessage] to the stream,
// and remove messages.
type TimerPublisher struct {
	Machine

	// Remove deletes a message on all replicas. The caller must not hold [Machine.WriteLock].
	Remove server.StorageRemoveMsgHandler
}

// OnTimerMessages makes the store pass each TimerMessage to f instead of to the stream.
func (m Machine) OnTimerMessages(f func(TimerPublisher, TimerMessage)) {
	s := fieldsOf(m.Store())
	s.lock.Lock()
	defer s.lock.Unlock()
	t := TimerPublisher{Machine: m, Remove: *s.onRemove}
	*s.onPublish = func(p *inMsg) {
		f(t, TimerMessage{Subject: *inSubject.of(p), Header: *inHeader.of(p), Body: *inBody.of(p), ScheduleSeq: *inSeq.of(p)})
	}
}

// Publish proposes the message, or stores it if the stream has no Raft log. The caller must hold
// [Machine.WriteLock].
func (t TimerPublisher) Publish(m TimerMessage) error {
	const noReply, sourced = "", true // the message does not come from a client
	if streamIsClustered(t.stream) {
		return proposeMsg(t.stream, m.Subject, noReply, m.Header, m.Body, nil, sourced)
	}
	return storeUnreplicated(t.stream, m.Subject, noReply, m.Header, m.Body, sourced)
}

// storeUnreplicated makes a stream without a Raft log validate and store a message, without tracing it.
func storeUnreplicated(s *stream, subject, reply string, header, body []byte, sourced bool) error {
	const (
		lastSeq, timestamp = 0, 0 // the stream chooses the sequence and the time
		takeIsolationLock  = true
	)
	return processMsg(s, subject, reply, header, body, lastSeq, timestamp, nil, sourced, takeIsolationLock)
}

// streamActive is true while the stream is subscribed to its subjects, which in a cluster begins with its election.
var streamActive = find[stream, bool]("active")

// AcceptWrites makes a stream without a Raft log store the messages that the server passes to it, which it otherwise
// drops until it leads. Call undo before the stream can become the leader, or it will not subscribe to its subjects.
func (m Machine) AcceptWrites() (undo func()) {
	swap := func(active bool) (was bool) {
		streamLock.of(m.stream).Lock()
		defer streamLock.of(m.stream).Unlock()
		was, *streamActive.of(m.stream) = *streamActive.of(m.stream), active
		return was
	}
	was := swap(true)
	return func() { swap(was) }
}

// MissingFromBatch returns the number of messages that the server is about to store at a [BatchResumes] event.
func (e Event) MissingFromBatch() uint64 {
	var from, to uint64
	positions := e.Line[strings.LastIndexByte(e.Line, '(')+1:]
	if _, err := fmt.Sscanf(positions, "seq %d to %d)", &from, &to); err != nil || to < from {
		return 0
	}
	return to - from + 1
}
