package seam

import (
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the caller process the acks of an unreplicated work queue in place of the server, so that the removal
// of an acked message can be part of a Deferral. A job is a message in a work queue.

// An Ack is a client's response to a delivery (an ack, nak, term and so on) that has not reached its consumer yet.
type Ack struct {
	to  *consumer
	msg *jsAckMsg
}

// DivertAcks calls take for each response to a consumer with the ack policy explicit. If take returns true, the server
// does not see the response until the caller calls [Ack.Finish] or [Ack.Pass]. take runs under the ack queue's lock, so
// it must not block or call the server. DivertAcks does nothing for other ack policies, or if it was called before.
func (l Ledger) DivertAcks(take func(Ack) bool) {
	// The ack queue has a size limit only once a filter is installed.
	if queue := *consumerAcks.of(l.c); l.Config().AckPolicy == server.AckExplicit && *ackQueue.limit.of(queue) == 0 {
		ackQueue.setFilter(queue, func(msg *jsAckMsg) bool { return take(Ack{l.c, msg}) })
	}
}

// Job returns the stream sequence of the acked message if the response is a plain ack, and 0 otherwise.
func (a Ack) Job() uint64 {
	body := (*ackMsg.of(a.msg))[max(*ackHeader.of(a.msg), 0):]
	if len(body) > 0 && !slices.Equal(body, server.AckAck) {
		return 0
	}
	seq, _, _, _, _ := ackReplyInfo(*ackSubject.of(a.msg))
	return seq
}

// Pass hands the response to the server.
func (a Ack) Pass() { ackQueue.deliver(*consumerAcks.of(a.to), a.msg) }

// Finish records the ack and removes its message from an unreplicated work queue, which leaves only the confirmation to
// the server. If the ack needs any other handling, Finish passes it to the server unchanged.
//
// The caller must hold [Machine.Writes]. seq is the result of [Ack.Job]. onlyAppends says that [Appender.OnlyAppends]
// has approved this removal within the current [Deferral].
func (a Ack) Finish(m Machine, seq uint64, onlyAppends bool) {
	defer a.Pass()
	recorded := false
	Ledger{a.to}.Locked(func(l Ledger) { recorded = l.recordAck(seq) })
	if !recorded {
		return
	}
	streamLock.of(m.stream).Lock()
	unwanted := noInterest(m.stream, seq, nil)
	streamLock.of(m.stream).Unlock()
	if unwanted {
		// If the removal fails, do not confirm the ack. The store itself records a disk error.
		if err := removeWithTombstone(m.Store(), seq, onlyAppends); err != nil {
			*ackReply.of(a.msg) = ""
		}
	}
	// The server confirms an in-progress notice, which has no other effect on a message that is no longer pending.
	*ackMsg.of(a.msg), *ackHeader.of(a.msg) = server.AckProgress, 0
}

// removeWithTombstone removes a message and makes sure that a tombstone records the removal. When the server removes
// the only message of a block, it just unlinks the file, which a power failure can undo. In that case it writes a
// tombstone only if the message has the stream's last sequence.
func removeWithTombstone(store server.StreamStore, seq uint64, onlyAppends bool) error {
	appender := OpenAppender(store)
	hasTombstone := onlyAppends || seq == appender.Extent().LastSeq ||
		appender.OnlyAppends(Change{Removes: []Removal{{Seq: seq}}})
	switch _, err := store.RemoveMsg(seq); {
	case IsAbsent(err):
		return nil
	case err != nil || hasTombstone:
		return err
	}
	return errors.Join(appender.Tombstone(seq), appender.Flush())
}

// recordAck applies an ack to the leader's memory and store. It does nothing and returns false unless this replica
// leads an unreplicated consumer, the message is pending, and ack sampling is off.
func (l Ledger) recordAck(seq uint64) bool {
	leadsUnreplicated := consumerLeader.of(l.c).Load() && !l.replicated()
	if !leadsUnreplicated || l.Pending()[seq] == nil || l.Config().SampleFrequency != "" {
		return false
	}
	l.AckHere(l.Forget(seq).ConsumerSeq, seq)
	*consumerLastAck.of(l.c) = time.Now()
	return true
}
