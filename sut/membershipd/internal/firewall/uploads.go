package firewall

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file slows an object upload down to the speed at which the bucket stores it.
//
// nats.go sends up to 500 MiB of a Put without waiting for an ack, and nats-server has no flow control for publishes.
// A stream that syncs every write is slower than the network, so the backlog grows until the stream's queue refuses a
// chunk with 429, or the client times out. A larger queue would only trade the first failure for the second.
//
// The firewall therefore stops reading from a connection that has too many unacknowledged chunks, and TCP makes the
// client wait. Only the client's own node can do this: if the stream leader paused a route, it would stall all other
// clients of that node too.
//
// To keep this cheap, the firewall tracks only one chunk per checkpointBytes, and searches what the server writes
// for that chunk's reply subject. A missed or false match changes only the pace of the upload.

const (
	checkpointBytes = 2 << 20 // bytes of chunks
	maxCheckpoints  = 4       // unacknowledged; with one more, the connection pauses

	// checkpointTimeout ends the wait for an ack that may never come, for example after an election. It limits
	// one pause; a request behind many chunks on the same connection can meet several.
	checkpointTimeout = 2 * time.Second
)

// A checkpoint is a chunk whose ack has not been written to the client yet.
type checkpoint struct {
	reply    []byte // the reply subject, followed by a space as in a control line
	deadline time.Time
	passed   chan struct{} // closed when the checkpoint is removed
}

// An uploadWindow limits the unacknowledged chunks of one connection. The zero value is ready to use.
type uploadWindow struct {
	sinceCheckpoint int // bytes of chunks; only the reading goroutine uses it

	count       atomic.Int32 // len(checkpoints), so that connections without an upload take no lock
	mu          sync.Mutex
	checkpoints []checkpoint // oldest first
}

// add counts a message of the client, if it is a chunk that expects an ack.
func (w *uploadWindow) add(m message, size int) {
	if len(m.reply) == 0 || !isChunkSubject(m.subject) {
		return
	}
	w.sinceCheckpoint += size
	if w.sinceCheckpoint < checkpointBytes {
		return
	}
	w.sinceCheckpoint = 0
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checkpoints = append(w.checkpoints, checkpoint{
		reply:    slices.Concat(m.reply, []byte(" ")),
		deadline: time.Now().Add(checkpointTimeout),
		passed:   make(chan struct{}),
	})
	w.count.Add(1)
}

// isChunkSubject reports whether a subject has the form $O.BUCKET.C.NUID.
func isChunkSubject(subject []byte) bool {
	rest, ok := bytes.CutPrefix(subject, []byte("$O."))
	if !ok {
		return false
	}
	_, rest, _ = bytes.Cut(rest, []byte("."))
	return bytes.HasPrefix(rest, []byte("C."))
}

// findAcks removes the checkpoints that the server's output answers, with an ack or an error, and those that have
// timed out.
func (w *uploadWindow) findAcks(output []byte) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for i, c := range slices.Backward(w.checkpoints) {
		if !now.Before(c.deadline) || bytes.Contains(output, c.reply) {
			w.removeOldest(i + 1) // a stream answers in order, so an earlier ack was missed if it is still awaited
			return
		}
	}
}

// removeOldest requires w.mu.
func (w *uploadWindow) removeOldest(n int) {
	for _, c := range w.checkpoints[:n] {
		close(c.passed)
	}
	w.checkpoints = slices.Delete(w.checkpoints, 0, n)
	w.count.Store(int32(len(w.checkpoints)))
}

// wait blocks while the window is full. The server has already received the oldest checkpoint in full, because later
// chunks follow it, so its ack does not depend on reading more.
func (w *uploadWindow) wait() {
	if w.count.Load() <= maxCheckpoints {
		return
	}
	w.mu.Lock()
	if len(w.checkpoints) <= maxCheckpoints {
		w.mu.Unlock()
		return
	}
	oldest := w.checkpoints[0]
	w.mu.Unlock()
	select {
	case <-oldest.passed:
	case <-time.After(time.Until(oldest.deadline)):
		w.findAcks(nil)
	}
}
