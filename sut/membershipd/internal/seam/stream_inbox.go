package seam

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// An Arrival is a client's message that is about to enter the queue of a stream.
type Arrival struct {
	Subject string
	Header  []byte
	Size    int64 // with subjects and header
	Ahead   int   // messages in the queue, and those that the stream may still be working on

	replica Machine
	store   server.StreamStore
	answers *jsOutQ
	msg     *inMsg
}

// OnArrivals calls f for one message at a time, in the order of the queue. f holds up the publisher's connection.
func (m Machine) OnArrivals(f func(Arrival)) {
	q, store, answers := *streamIn.of(m.stream), m.Store(), *streamOut.of(m.stream)
	inQueue.onPush(q, func(p *inMsg, adds uint64) {
		if limit := *inQueue.limit.of(q); limit == 0 || *inQueue.size.of(q)+adds <= limit { // else the queue refuses it
			f(Arrival{*inSubject.of(p), *inHeader.of(p), int64(adds), unfinishedIn(q), m, store, answers, p})
		}
	})
}

// Unfinished counts the latest arrivals, which the stream may not have proposed, stored, refused or dropped yet.
func (m Machine) Unfinished() int {
	queue := *streamIn.of(m.stream)
	inQueue.lock.of(queue).Lock()
	defer inQueue.lock.of(queue).Unlock()
	return unfinishedIn(queue)
}

// proposed counts the messages of a subject that the stream has proposed, and may not have stored yet.
func (m Machine) proposed(subject string) uint64 {
	streamProposalLock.of(m.stream).Lock()
	defer streamProposalLock.of(m.stream).Unlock()
	if total := (*streamProposed.of(m.stream))[subject]; total != nil {
		return *proposedCount.of(total)
	}
	return 0
}

// InFlight reports whether a message of a subject is proposed, and may not be stored yet.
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
		inFlight, refused := len(*streamProposed.of(m.stream)), *streamRefusals.of(m.stream)
		streamProposalLock.of(m.stream).Unlock()
		var state server.StreamState
		store.FastState(&state)
		return inFlight == 0 || state.LastSeq+refused >= target
	}
}

// Term returns the Raft term of the last leader change that this replica has processed.
func (m Machine) Term() uint64 { return streamTerm.under(streamLock, m.stream) }

// Leads reports whether this replica may write.
func (m Machine) Leads() bool { return !machineIsClustered(m.stream) || machineLeads(m.stream) }

// Reply is "" if the client wants no answer, or has had one.
func (a Arrival) Reply() string { return *inReply.of(a.msg) }

// Body must not be changed.
func (a Arrival) Body() []byte { return *inBody.of(a.msg) }

// Count returns how many messages of a subject are stored or proposed. It can count one twice, but misses none.
func (a Arrival) Count(subject string) uint64 {
	proposed := a.replica.proposed(subject) // first, because messages go from there to the store
	return proposed + a.store.SubjectsTotals(subject)[subject]
}

// InBatch reports whether the message is part of an atomic batch, or of a fast batch from the stream's own account.
func (a Arrival) InBatch() bool { return inBatch(a.Header, a.Reply()) }

func inBatch(header []byte, reply string) bool {
	return bytes.Contains(header, []byte(server.JSBatchId)) || strings.HasSuffix(reply, server.FastBatchSuffix)
}

// RefuseBatch answers the commit of an atomic batch with an error. The stream then drops the batch.
func (a Arrival) RefuseBatch(why *server.ApiError) {
	a.answer(why)
	copy(sliceHeader(server.JSBatchCommit, a.Header), "0") // no valid value begins so
}

// forNoStream is the header of a message that every stream drops: it expects a name that none can have.
const forNoStream = "NATS/1.0\r\n" + server.JSExpectedStream + ": *\r\n\r\n"

// Refuse answers any message with an error. The stream then drops it.
func (a Arrival) Refuse(why *server.ApiError) {
	a.answer(why)
	*inHeader.of(a.msg) = []byte(forNoStream)
}

// Refused reports whether an earlier hook has refused the message.
func (a Arrival) Refused() bool { return string(a.Header) == forNoStream }

// answer takes the place of the stream's own.
func (a Arrival) answer(why *server.ApiError) {
	config, reply := a.replica.Config(), inReply.of(a.msg)
	if *reply != "" && !config.NoAck {
		answer, _ := json.Marshal(server.JSPubAckResponse{PubAck: &server.PubAck{Stream: config.Name}, Error: why})
		sendAnswer(a.answers, *reply, answer)
	}
	*reply = ""
}

// Timed is a message that a timer of a store has made: a delete marker, or the message of a schedule.
type Timed struct {
	Subject      string
	Header, Body []byte
	Schedule     uint64 // the sequence of its schedule; 0 for a marker
}

// Timers is the way of [Timed] messages into a stream.
type Timers struct {
	Machine

	// Remove deletes a message on all replicas. The caller must not hold [Machine.Writes].
	Remove server.StorageRemoveMsgHandler
}

// OnTimers has the store hand its timed messages to f instead of the stream.
func (m Machine) OnTimers(f func(Timers, Timed)) {
	s := fieldsOf(m.Store())
	s.lock.Lock()
	defer s.lock.Unlock()
	t := Timers{m, *s.remove}
	*s.publish = func(p *inMsg) { f(t, Timed{*inSubject.of(p), *inHeader.of(p), *inBody.of(p), *inSeq.of(p)}) }
}

// Publish proposes or stores a message. The caller holds [Machine.Writes].
func (t Timers) Publish(m Timed) error {
	if machineIsClustered(t.stream) {
		return proposeMsg(t.stream, m.Subject, "", m.Header, m.Body, nil, true)
	}
	return processMsg(t.stream, m.Subject, "", m.Header, m.Body, 0, 0, nil, true, true)
}
