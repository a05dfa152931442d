package seam

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets group commit take publishes out of a stream's inbound queue, so that several of them can share one
// fsync. nats-server's stream.internalLoop would otherwise pop them and store them one at a time.
//
// The queue is the server's private ipQueue. X.of(v) returns a pointer to the private field X of v (layout.go).

// An Intake takes publishes from a stream's inbound queue in place of the server, so that the caller can store several
// of them in one [GroupCommit].
//
// The server's ipQueue.push wakes the queue's reader only if the queue was empty. So the Intake keeps the server asleep
// by leaving a plug at the head of the queue: a message without a subject, which the stream would reject silently. If
// the server reads the queue anyway, it discards the plug and stores the other messages as usual.
type Intake struct {
	stream *stream
	queue  *ipQueue[*inMsg]
}

// Intake returns the stream's Intake, which has no effect until [Intake.Claim]. Only one goroutine may use it.
func (m Machine) Intake() Intake { return Intake{m.stream, *streamIn.of(m.stream)} }

// OnArrivals calls f for each message that is pushed. f runs under the queue's lock, so it must not block or use the
// Intake.
func (in Intake) OnArrivals(f func()) { inQueue.onPush(in.queue, func(*inMsg, uint64) { f() }) }

// waitingIn returns the queued messages other than the plug, and whether there is a plug. The caller must hold the
// queue's lock.
func waitingIn(queue *ipQueue[*inMsg]) (waiting []*inMsg, plugged bool) {
	all := *inQueue.items.of(queue)
	if len(all) > 0 && *inSubject.of(all[0]) == "" {
		return all[1:], true
	}
	return all, false
}

// unfinishedIn returns the number of messages that are queued or being processed, without the plug.
func unfinishedIn(queue *ipQueue[*inMsg]) int {
	n := inQueue.unfinished(queue)
	if _, plugged := waitingIn(queue); plugged {
		n--
	}
	return n
}

// isPlain reports whether [TakenPublish.Store] does everything that the server would do with a message, which is the
// case unless the message is traced or part of a batch.
func isPlain(m *inMsg) bool {
	header := *inHeader.of(m)
	importedFastBatch := bytes.Contains(header, []byte(server.FastBatchSuffix)) // its reply subject is in a header
	return !inBatch(header, *inReply.of(m)) && !importedFastBatch && *inTrace.of(m) == nil
}

// Claim takes the queue over from the server, and returns the number of waiting messages. If the first message is
// traced or part of a batch, Claim instead leaves the queue to the server and returns 0.
func (in Intake) Claim() int {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	waiting, plugged := waitingIn(in.queue)
	if len(waiting) > 0 && !isPlain(waiting[0]) {
		in.unplug()
		return 0
	}
	if !plugged {
		plug := newInMsg()
		*inHeader.of(plug) = []byte(dropHeader) // expects an invalid stream name, so every stream rejects it
		*inQueue.items.of(in.queue) = slices.Insert(waiting, 0, plug)
		// Withdraw a wake-up that the server has not received yet.
		select {
		case <-*inQueue.wake.of(in.queue):
		default:
		}
	}
	return len(waiting)
}

// Release gives the queue back to the server.
func (in Intake) Release() {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	in.unplug()
}

func (in Intake) unplug() {
	if waiting, plugged := waitingIn(in.queue); plugged {
		*inQueue.items.of(in.queue) = waiting
		inQueue.signal(in.queue)
	}
}

// TakenPublish is a publish that [Intake.Next] has removed from the queue. The caller must call Store.
type TakenPublish struct {
	Subject      string
	Header, Body []byte

	reply string
	from  Intake
}

// Next removes the next message from the queue. It returns false if the queue is empty or not claimed, if the next
// message is traced or part of a batch, or if an earlier message is still being processed. The caller must hold
// [Machine.WriteLock].
func (in Intake) Next() (TakenPublish, bool) {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	waiting, plugged := waitingIn(in.queue)
	inProgress := inQueue.inProgress.of(in.queue)
	canTake := plugged && atomic.LoadInt64(inProgress) == 0
	if !canTake || len(waiting) == 0 || !isPlain(waiting[0]) {
		return TakenPublish{}, false
	}
	m := waiting[0]
	p := TakenPublish{
		Subject: *inSubject.of(m), Header: *inHeader.of(m), Body: *inBody.of(m), reply: *inReply.of(m), from: in,
	}
	// The message counts as being processed until Store has finished.
	atomic.AddInt64(inProgress, 1)
	items, queuedBytes := inQueue.items.of(in.queue), inQueue.size.of(in.queue)
	if len(waiting) == 1 { // only the plug remains
		waiting[0] = nil
		*items = (*items)[:1]
		*queuedBytes = 0
		return p, true
	}
	// Move the plug into the slot of the message that we took: [plug, m, rest...] becomes [plug, rest...].
	waiting[0] = (*items)[0]
	*items = waiting
	// The server limits the queue by its size in bytes, so subtract the message as a pop would.
	size := uint64(len(p.Subject) + len(p.Header) + len(p.Body) + len(p.reply)) //nolint:gosec // lengths
	*queuedBytes -= min(*queuedBytes, size)
	return p, true
}

// Store validates and stores the message and responds to the client, as a stream without a Raft log does.
func (p TakenPublish) Store() {
	defer atomic.AddInt64(inQueue.inProgress.of(p.from.queue), -1)
	const sourced = false // it comes from a client
	// The server reports any error itself.
	_ = storeUnreplicated(p.from.stream, p.Subject, p.reply, p.Header, p.Body, sourced)
}
