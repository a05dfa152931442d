package seam

import (
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the caller process the acks of an unreplicated work queue in place of the server, so that the removal
// of an acked message can be part of a GroupCommit, in which several writes share one sync.
//
// A Ledger is a local consumer replica, and a Machine a local stream replica. A block is one of the store's message
// files, and a tombstone is a record which says that a message was removed. An expression such as *ackReply.of(m) is a
// private field of the server (layout.go), and ackQueue operates on a consumer's incoming acks (queue.go).

// An Ack is a client's response to a delivery (an ack, nak, term and so on) that has not reached its consumer yet.
type Ack struct {
	to  *consumer
	msg *jsAckMsg
}

// DivertAcks calls take for each response to a consumer with the ack policy explicit. If take returns true, the server
// does not see the response until the caller calls [Ack.Finish] or [Ack.PassToServer]. take
// runs under the ack queue's lock, so it must not block or call the server. DivertAcks does nothing for other ack
// policies, or if it was called before.
func (l Ledger) DivertAcks(take func(Ack) bool) {
	// nats-server gives the ack queue no size limit, and setFilter sets one. So a limit means that the filter is
	// there.
	if queue := *consumerAcks.of(l.c); l.Config().AckPolicy == server.AckExplicit && *ackQueue.limit.of(queue) == 0 {
		ackQueue.setFilter(queue, func(msg *jsAckMsg) bool { return take(Ack{to: l.c, msg: msg}) })
	}
}

// AckedSeq returns the stream sequence of the acked message if the response is a plain ack, and 0 otherwise.
func (a Ack) AckedSeq() uint64 {
	body := ackBody(a.msg)
	// An empty body is a plain ack too.
	if len(body) > 0 && !slices.Equal(body, server.AckAck) {
		return 0
	}
	seq, _, _, _, _ := ackReplyInfo(*ackSubject.of(a.msg))
	return seq
}

// PassToServer hands the response to the server.
func (a Ack) PassToServer() { ackQueue.deliver(*consumerAcks.of(a.to), a.msg) }

// Finish records the ack and removes its message from an unreplicated work queue, which leaves only the confirmation to
// the server. If the ack needs any other handling, Finish passes it to the server unchanged.
//
// The caller must hold [Machine.WriteLock]. seq is the result of [Ack.AckedSeq]. onlyAppends says
// that [Appender.OnlyAppends] has approved this removal within the current [GroupCommit].
func (a Ack) Finish(m Machine, seq uint64, onlyAppends bool) {
	defer a.PassToServer()
	recorded := false
	Ledger{a.to}.WithLock(func(l Ledger) { recorded = l.recordAck(seq) })
	if !recorded {
		return
	}
	streamLock.of(m.stream).Lock()
	unwanted := noInterest(m.stream, seq, nil) // no consumer needs the message any more
	streamLock.of(m.stream).Unlock()
	if unwanted {
		// If the removal fails, do not confirm the ack. The store itself records a disk error.
		if err := removeWithTombstone(m.Store(), seq, onlyAppends); err != nil {
			*ackReply.of(a.msg) = ""
		}
	}
	// Turn the ack into an in-progress notice without headers for the deferred PassToServer. nats-server's
	// consumer.processAck confirms such a notice, which has no other effect on a message that is no longer pending.
	*ackMsg.of(a.msg), *ackHeader.of(a.msg) = server.AckProgress, 0
}

// removeWithTombstone removes a message and makes sure that a tombstone records the removal. When the server removes
// the only message of a block, it just unlinks the file, which a power failure can undo. In that case it writes a
// tombstone only if the message has the stream's last sequence.
func removeWithTombstone(store server.StreamStore, seq uint64, onlyAppends bool) error {
	appender := AppenderOf(store)
	// A removal that only appends leaves its block's file in place, and so the server writes a tombstone for it.
	hasTombstone := onlyAppends || seq == appender.Extent().LastSeq ||
		appender.OnlyAppends(Change{Removes: []Removal{{Seq: seq}}})
	switch _, err := store.RemoveMsg(seq); {
	case IsAbsent(err):
		return nil
	case err != nil || hasTombstone:
		return err
	}
	return errors.Join(appender.WriteTombstone(seq), appender.Flush())
}

// recordAck applies an ack to the leader's memory and store, in place of nats-server's consumer.processAckMsg. It
// does nothing and returns false unless this replica leads an unreplicated consumer, the message is pending, and ack
// sampling, which it does not implement, is off.
func (l Ledger) recordAck(seq uint64) bool {
	leadsUnreplicated := consumerLeader.of(l.c).Load() && !l.Replicated()
	if !leadsUnreplicated || l.Pending()[seq] == nil || l.Config().SampleFrequency != "" {
		return false
	}
	l.AckLocally(l.DropPending(seq).ConsumerSeq, seq)
	*consumerLastAck.of(l.c) = time.Now()
	return true
}
