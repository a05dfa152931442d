package replay

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file reads a stream's Raft log without applying it. It mirrors the server's sequence arithmetic, to
// learn which sequences each entry assigned and what it removed.
//
// A publish entry does not carry its sequence directly. It carries the stream's last sequence plus the number
// of failed publishes so far, so the tail must count failures as the server does. The messages of an abandoned
// atomic batch count as failures.

// A tail is the part of a stream's Raft log after its snapshot.
type tail struct {
	log           store.Stream
	snapshot      server.StreamReplicatedState
	snapshotEntry store.Entry // the last entry that the snapshot replaces
	singlePeer    bool        // the group had one peer when the snapshot was taken
	steps         []step      // one for each entry after the snapshot
	commitIndex   uint64      // the last index that the log itself shows to be committed
	crashed       bool        // the node's previous run did not stop cleanly
	rollups       []uint64    // sequences of the messages that replace earlier messages, in order

	// The server's counters, as of the last entry read.
	lastSeq uint64
	failed  uint64       // the number of publishes that got no sequence
	batch   []seam.MsgID // the messages of an incomplete atomic batch
}

// A step is a log entry together with its effect on the stream.
type step struct {
	entry           store.Entry
	lastSeq, failed uint64       // the tail's counters after this entry
	inBatch         bool         // an atomic batch is incomplete after this entry
	timestamp       int64        // of the message lastSeq, in Unix nanoseconds; 0 if this entry did not publish it
	ids             []seam.MsgID // of the messages that this entry stored with a Nats-Msg-Id
	removals        []removal
}

// readTail reads a log's snapshot and the entries after it. firstSeq is the stream's configured first sequence.
// On an error, it also returns the part that it has read.
func readTail(ctx context.Context, log store.Stream, firstSeq uint64) (*tail, error) {
	t := &tail{log: log, snapshot: server.StreamReplicatedState{LastSeq: max(firstSeq, 1) - 1}}
	snap, err := log.Snapshot()
	if err != nil {
		return t, err
	}
	if snap.Name != "" {
		state, err := server.DecodeStreamState(snap.State())
		if err != nil {
			return t, fmt.Errorf("read %s: %w", snap.Name, err)
		}
		t.snapshot = *state
		t.snapshotEntry, t.singlePeer = snap.Alone()
	}
	t.lastSeq, t.failed = t.snapshot.LastSeq, t.snapshot.Failed
	return t, log.Entries(ctx, snap, t.add)
}

// add appends the step for one log entry.
func (t *tail) add(e store.Entry) error {
	var s step
	if len(e.Commands) == 0 {
		t.abandonBatch()
	}
	if e.State != nil {
		sent, err := server.DecodeStreamState(e.State)
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.Index, err)
		}
		t.lastSeq = max(t.lastSeq, sent.LastSeq)
		t.failed = sent.Failed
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
	s.failed = t.failed
	s.inBatch = len(t.batch) > 0
	t.steps = append(t.steps, s)
	t.commitIndex = max(t.commitIndex, e.Committed)
	return nil
}

func (t *tail) apply(c seam.Command, s *step) error {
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

func (t *tail) abandonBatch() { t.failed, t.batch = t.failed+uint64(len(t.batch)), nil }

// publish accounts for one message. A message outside an atomic batch is handled as a batch of one.
func (t *tail) publish(p *seam.Publish, s *step) error {
	seq := p.After + 1 - t.failed
	staged := uint64(len(t.batch))
	if p.BatchSeq > 1 && staged == 0 && seq <= t.lastSeq { // the snapshot already includes this batch
		return nil
	}
	if p.BatchSeq > 0 && p.BatchSeq != staged+1 || seq > t.lastSeq+staged+1 {
		return fmt.Errorf("message %d does not follow %d", seq, t.lastSeq)
	}
	t.batch = append(t.batch, seam.MsgID{ID: seam.Header(p.Header, server.JSMsgId), Seq: seq, Time: p.Time})
	if seam.Header(p.Header, server.JSMsgRollup) != "" || seam.Header(p.Header, server.JSScheduler) != "" {
		t.rollups = append(t.rollups, seq)
	}
	if p.Staged {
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
