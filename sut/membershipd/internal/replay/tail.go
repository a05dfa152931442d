package replay

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file reads a stream's Raft log without applying it, to learn which sequences each entry assigned and what it
// removed. It mirrors the sequence arithmetic of the server's applyStreamEntries and applyStreamMsgOp, where the number
// of failed publishes is called clfs.
//
// A publish entry does not carry its sequence directly. It carries the stream's last sequence plus the number
// of failed publishes so far, so the tail must count failures as the server does. The messages of an abandoned
// atomic batch count as failures.
//
// For example, the stream ends at 10 and two publishes have failed. The next publish then carries 12 in its field
// After, and gets the sequence 12 + 1 - 2 = 11.

// A raftLogTail is the part of a stream's Raft log after its snapshot.
type raftLogTail struct {
	log           store.Stream // the Raft log on disk, which has the file format of a stream
	snapshot      server.StreamReplicatedState
	snapshotEntry store.Entry // the last entry that the snapshot replaces
	singlePeer    bool        // the group had one peer when the snapshot was taken
	steps         []logStep   // one for each entry after the snapshot
	commitIndex   uint64      // the last index that the log itself shows to be committed
	crashed       bool        // the node's previous run did not stop cleanly
	rollups       []uint64    // sequences of the messages that replace earlier messages, in order

	payloads []loggedPayload // of the published messages, in order

	// The server's counters, as of the last entry read.
	lastSeq         uint64
	failedPublishes uint64       // the number of publishes that got no sequence
	batch           []seam.MsgID // the messages of an incomplete atomic batch
}

// A logStep is a log entry together with its effect on the stream.
type logStep struct {
	entry                    store.Entry
	lastSeq, failedPublishes uint64       // the tail's counters after this entry
	inBatch                  bool         // an atomic batch is incomplete after this entry
	timestamp                int64        // of message lastSeq, in Unix nanoseconds; 0 unless this entry published it
	ids                      []seam.MsgID // of the messages that this entry stored with a Nats-Msg-Id
	removals                 []removal
}

// readTail reads a log's snapshot and the entries after it. firstSeq is the stream's configured first sequence.
// On an error, it also returns the part that it has read.
func readTail(ctx context.Context, log store.Stream, firstSeq uint64) (*raftLogTail, error) {
	t := &raftLogTail{log: log, snapshot: server.StreamReplicatedState{LastSeq: max(firstSeq, 1) - 1}}
	snap, err := log.Snapshot()
	if err != nil {
		return t, err
	}
	if snap.Name != "" { // the log has a snapshot
		state, err := server.DecodeStreamState(snap.State())
		if err != nil {
			return t, fmt.Errorf("read %s: %w", snap.Name, err)
		}
		t.snapshot = *state
		t.snapshotEntry, t.singlePeer = snap.Alone()
	}
	t.lastSeq, t.failedPublishes = t.snapshot.LastSeq, t.snapshot.Failed
	return t, log.Entries(ctx, snap, t.add)
}

// add appends the step for one log entry.
func (t *raftLogTail) add(e store.Entry) error {
	var s logStep
	// An entry without commands, such as a leader's snapshot, ends an incomplete atomic batch.
	if len(e.Commands) == 0 {
		t.abandonBatch()
	}
	if e.State != nil { // a snapshot that the leader has sent
		sent, err := server.DecodeStreamState(e.State)
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
		t.lastSeq = max(t.lastSeq, sent.LastSeq)
		t.failedPublishes = sent.Failed
		s.removals = append(s.removals, removal{upTo: t.lastSeq, snapshot: sent})
	}
	for _, encoded := range e.Commands {
		c, err := seam.DecodeCommand(encoded)
		if err == nil {
			err = t.apply(c, &s)
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
	}
	e.Commands, e.State = nil, nil // large, and no longer needed
	s.entry = e
	s.lastSeq = t.lastSeq
	s.failedPublishes = t.failedPublishes
	s.inBatch = len(t.batch) > 0
	t.steps = append(t.steps, s)
	t.commitIndex = max(t.commitIndex, e.Committed)
	return nil
}

// apply updates the counters for one command, and records the command's effects in s.
func (t *raftLogTail) apply(c seam.Command, s *logStep) error {
	// BatchSeq is 0 outside an atomic batch, and 1 for a batch's first message. Only later messages continue a batch.
	if c.Publish == nil || c.Publish.BatchSeq <= 1 {
		t.abandonBatch()
	}
	switch {
	case c.Publish != nil:
		return t.publish(c.Publish, s)
	case c.Skip != nil && c.Skip.Num > 0:
		t.lastSeq = max(t.lastSeq, c.Skip.First+c.Skip.Num-1)
		s.timestamp = 0
	case c.Purge != nil, c.Delete != nil:
		s.removals = append(s.removals, removal{upTo: t.lastSeq, purge: c.Purge, delete: c.Delete})
	}
	if c.Purge != nil && isUnfiltered(c.Purge.Request.Subject) && c.Purge.Request.Sequence > t.lastSeq+1 {
		// A purge beyond the end advances the sequence.
		t.lastSeq = c.Purge.Request.Sequence - 1
		s.timestamp = 0
	}
	return nil
}

func (t *raftLogTail) abandonBatch() {
	t.failedPublishes += uint64(len(t.batch))
	t.batch = nil
}

// publish accounts for one message. A message outside an atomic batch is handled as a batch of one.
func (t *raftLogTail) publish(p *seam.Publish, s *logStep) error {
	seq := p.After + 1 - t.failedPublishes
	staged := uint64(len(t.batch))
	if p.BatchSeq > 1 && staged == 0 && seq <= t.lastSeq { // the snapshot already includes this batch
		return nil
	}
	outOfBatchOrder := p.BatchSeq > 0 && p.BatchSeq != staged+1
	leavesGap := seq > t.lastSeq+staged+1
	if outOfBatchOrder || leavesGap {
		return fmt.Errorf("message %d does not follow %d", seq, t.lastSeq)
	}
	t.batch = append(t.batch, seam.MsgID{ID: seam.Header(p.Header, server.JSMsgId), Seq: seq, Time: p.Time})
	t.payloads = append(t.payloads, loggedPayload{seq: seq, time: p.Time, length: p.BodyLen})
	// A message that a schedule has fired counts as a rollup, because the server may purge the schedule's subject when
	// it stores the message.
	if seam.Header(p.Header, server.JSMsgRollup) != "" || seam.Header(p.Header, server.JSScheduler) != "" {
		t.rollups = append(t.rollups, seq)
	}
	if p.Staged { // a later message commits the batch
		return nil
	}
	for _, m := range t.batch {
		if m.ID != "" {
			s.ids = append(s.ids, m)
		}
	}
	if seq > t.lastSeq {
		t.lastSeq = seq
		s.timestamp = p.Time
	}
	t.batch = t.batch[:0]
	return nil
}
