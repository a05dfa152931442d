package seam

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// An Intake takes publishes from the queue of a stream, in place of the server.
//
// A queue wakes its reader only when it was empty. So the Intake keeps a plug at its head: a message without a
// subject, which the stream would refuse in silence. If the server reads the queue anyway, it stores all as usual.
type Intake struct {
	stream *stream
	queue  *ipQueue[*inMsg]
}

// Intake changes nothing yet. One goroutine may use it.
func (m Machine) Intake() Intake { return Intake{m.stream, *streamIn.of(m.stream)} }

// OnArrivals calls f for each message. f must not block, nor use the Intake.
func (in Intake) OnArrivals(f func()) { inQueue.onPush(in.queue, func(*inMsg, uint64) { f() }) }

// waitingIn returns the messages of a locked queue, without its plug.
func waitingIn(queue *ipQueue[*inMsg]) (waiting []*inMsg, plugged bool) {
	all := *inQueue.items.of(queue)
	if len(all) > 0 && *inSubject.of(all[0]) == "" {
		return all[1:], true
	}
	return all, false
}

// unfinishedIn counts the unfinished messages of a locked queue, without its plug.
func unfinishedIn(queue *ipQueue[*inMsg]) int {
	n := inQueue.unfinished(queue)
	if _, plugged := waitingIn(queue); plugged {
		n--
	}
	return n
}

// plain reports whether the server would do no more with a message than [Taken.Store] does.
func plain(m *inMsg) bool {
	header := *inHeader.of(m)
	importedFastBatch := bytes.Contains(header, []byte(server.FastBatchSuffix)) // a header has its reply subject
	return !inBatch(header, *inReply.of(m)) && !importedFastBatch && *inTrace.of(m) == nil
}

// Claim takes the queue over, and returns how many messages wait. If the first one is part of a batch or is traced,
// it leaves them all to the server.
func (in Intake) Claim() int {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	waiting, plugged := waitingIn(in.queue)
	if len(waiting) > 0 && !plain(waiting[0]) {
		in.unplug()
		return 0
	}
	if !plugged {
		plug := newInMsg()
		*inHeader.of(plug) = []byte(forNoStream)
		*inQueue.items.of(in.queue) = slices.Insert(waiting, 0, plug)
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

// Taken is a publish that has left the queue. The caller must store it.
type Taken struct {
	Subject      string
	Header, Body []byte

	reply string
	from  Intake
}

// Next returns false unless a plain message is next, and the server has finished all before it. The caller holds
// [Machine.Writes].
func (in Intake) Next() (Taken, bool) {
	inQueue.lock.of(in.queue).Lock()
	defer inQueue.lock.of(in.queue).Unlock()
	waiting, plugged := waitingIn(in.queue)
	inProgress := inQueue.inProgress.of(in.queue)
	ours := plugged && atomic.LoadInt64(inProgress) == 0
	if !ours || len(waiting) == 0 || !plain(waiting[0]) {
		return Taken{}, false
	}
	m, items, size := waiting[0], inQueue.items.of(in.queue), inQueue.size.of(in.queue)
	p := Taken{*inSubject.of(m), *inHeader.of(m), *inBody.of(m), *inReply.of(m), in}
	atomic.AddInt64(inProgress, 1)
	if len(waiting) == 1 {
		waiting[0], *items, *size = nil, (*items)[:1], 0
		return p, true
	}
	waiting[0], *items = (*items)[0], waiting                                          // the plug moves up
	*size -= min(*size, uint64(len(p.Subject)+len(p.Header)+len(p.Body)+len(p.reply))) //nolint:gosec // lengths
	return p, true
}

// Store checks, stores and answers the message, as a stream without a Raft log does.
func (p Taken) Store() {
	defer atomic.AddInt64(inQueue.inProgress.of(p.from.queue), -1)
	_ = processMsg(p.from.stream, p.Subject, p.reply, p.Header, p.Body, 0, 0, nil, false, true) // it has told of it
}
