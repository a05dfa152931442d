package seam

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// An Intake takes publishes from a stream's inbound queue in place of the server, so that the caller can store several
// of them in one [Deferral].
//
// A push wakes the queue's reader only if the queue was empty. So the Intake keeps the server asleep by leaving a plug
// at the head of the queue: a message without a subject, which the stream would reject silently. If the server reads
// the queue anyway, it discards the plug and stores the other messages as usual.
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

// unfinishedIn is like queueLayout.unfinished, but does not count the plug.
func unfinishedIn(queue *ipQueue[*inMsg]) int {
	n := inQueue.unfinished(queue)
	if _, plugged := waitingIn(queue); plugged {
		n--
	}
	return n
}

// isPlain reports whether [Taken.Store] does everything that the server would do with a message, which is the case
// unless the message is traced or part of a batch.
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
		*inHeader.of(plug) = []byte(dropHeader)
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

// Taken is a publish that [Intake.Next] has removed from the queue. The caller must call Store.
type Taken struct {
	Subject      string
	Header, Body []byte

	reply string
	from  Intake
}

// Next removes the next message from the queue. It returns false if the queue is empty or not claimed, if the next
// message is traced or part of a batch, or if an earlier message is still being processed. The caller must hold
// [Machine.Writes].
func (in Intake) Next() (Taken, bool) {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	waiting, plugged := waitingIn(in.queue)
	inProgress := inQueue.inProgress.of(in.queue)
	canTake := plugged && atomic.LoadInt64(inProgress) == 0
	if !canTake || len(waiting) == 0 || !isPlain(waiting[0]) {
		return Taken{}, false
	}
	m, items, size := waiting[0], inQueue.items.of(in.queue), inQueue.size.of(in.queue)
	p := Taken{*inSubject.of(m), *inHeader.of(m), *inBody.of(m), *inReply.of(m), in}
	atomic.AddInt64(inProgress, 1)
	if len(waiting) == 1 {
		waiting[0], *items, *size = nil, (*items)[:1], 0
		return p, true
	}
	// Move the plug into the slot of the message that we took.
	waiting[0], *items = (*items)[0], waiting
	*size -= min(*size, uint64(len(p.Subject)+len(p.Header)+len(p.Body)+len(p.reply))) //nolint:gosec // lengths
	return p, true
}

// Store validates and stores the message and responds to the client, as a stream without a Raft log does.
func (p Taken) Store() {
	defer atomic.AddInt64(inQueue.inProgress.of(p.from.queue), -1)
	// The server reports any error itself.
	_ = processMsg(p.from.stream, p.Subject, p.reply, p.Header, p.Body, 0, 0, nil, false, true)
}
