package seam

import (
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// An Ack is what a worker says of a job: an ack, a nak or another word. It has not reached its consumer yet.
type Ack struct {
	to  *consumer
	msg *jsAckMsg
}

// DivertAcks offers take each Ack of a consumer with the policy explicit. If take returns true, it must later call
// [Ack.Finish] or [Ack.Pass]. It must not block, nor call the server. A second call does nothing.
func (l Ledger) DivertAcks(take func(Ack) bool) {
	if queue := *consumerAcks.of(l.c); l.Config().AckPolicy == server.AckExplicit && *ackQueue.limit.of(queue) == 0 {
		ackQueue.sieve(queue, func(msg *jsAckMsg) bool { return take(Ack{l.c, msg}) })
	}
}

// Job returns the sequence of the message that a plain ack is for, and 0 for any other word.
func (a Ack) Job() uint64 {
	said := (*ackMsg.of(a.msg))[max(*ackHeader.of(a.msg), 0):]
	if len(said) > 0 && !slices.Equal(said, server.AckAck) {
		return 0
	}
	seq, _, _, _, _ := ackReplyInfo(*ackSubject.of(a.msg))
	return seq
}

// Pass leaves it to the server.
func (a Ack) Pass() { ackQueue.deliver(*consumerAcks.of(a.to), a.msg) }

// Finish notes the ack and removes its job from a work queue without a Raft log, while the caller holds
// [Machine.Writes]. The server then only confirms it. seq is the result of [Ack.Job]. onlyAppends says that
// [Appender.OnlyAppends] has allowed this removal, within the present [Deferral].
func (a Ack) Finish(m Machine, seq uint64, onlyAppends bool) {
	defer a.Pass()
	noted := false
	Ledger{a.to}.Locked(func(l Ledger) { noted = l.noteAck(seq) })
	if !noted {
		return
	}
	streamLock.of(m.stream).Lock()
	unwanted := noInterest(m.stream, seq, nil)
	streamLock.of(m.stream).Unlock()
	if unwanted {
		if err := removeJob(m.Store(), seq, onlyAppends); err != nil { // the store keeps an error of its disk
			*ackReply.of(a.msg) = ""
		}
	}
	*ackMsg.of(a.msg), *ackHeader.of(a.msg) = server.AckProgress, 0 // which means nothing for a finished job
}

// removeJob leaves a tombstone in any case. For the only message of a block the server just unlinks the file, which
// a power failure can undo. It writes one only for the stream's last sequence.
func removeJob(store server.StreamStore, seq uint64, onlyAppends bool) error {
	end := OpenAppender(store)
	recorded := onlyAppends || seq == end.Extent().LastSeq || end.OnlyAppends(Change{Removes: []Removal{{Seq: seq}}})
	switch _, err := store.RemoveMsg(seq); {
	case IsAbsent(err):
		return nil
	case err != nil || recorded:
		return err
	}
	return errors.Join(end.Tombstone(seq), end.Flush())
}

// noteAck returns false if the server has more to do for this ack, or less.
func (l Ledger) noteAck(seq uint64) bool {
	leadsAlone := consumerLeader.of(l.c).Load() && !l.replicated()
	if !leadsAlone || l.Pending()[seq] == nil || l.Config().SampleFrequency != "" {
		return false
	}
	l.AckHere(l.Forget(seq).ConsumerSeq, seq)
	*consumerLastAck.of(l.c) = time.Now()
	return true
}
