package replay

import (
	"context"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// A tail is the part of a stream's Raft log after its snapshot.
type tail struct {
	log       store.Stream
	snapshot  server.StreamReplicatedState
	base      store.Entry // the last one that the snapshot replaces
	alone     bool        // the group had one member then
	steps     []step
	committed uint64   // the last index that the log itself shows to be committed
	crashed   bool     // the node
	rollups   []uint64 // the messages that replace earlier ones, in order

	// What the server counts while it applies entries:
	last   uint64       // sequence
	failed uint64       // publishes that got no sequence
	batch  []seam.MsgID // an atomic one that is not complete
}

// A step is an entry, and what it does to the stream.
type step struct {
	entry        store.Entry
	last, failed uint64 // after it
	inBatch      bool
	time         int64 // of the message with the sequence last; 0 if this entry did not publish it
	ids          []seam.MsgID
	removals     []removal
}

// readTail returns what it has understood, also with an error.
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
		t.base, t.alone = snap.Alone()
	}
	t.last, t.failed = t.snapshot.LastSeq, t.snapshot.Failed
	return t, log.Entries(ctx, snap, t.add)
}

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
		t.last, t.failed = max(t.last, sent.LastSeq), sent.Failed
		s.removals = append(s.removals, removal{upTo: t.last, snapshot: sent})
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
	e.Commands, e.State = nil, nil // they are large
	s.entry, s.last, s.failed, s.inBatch = e, t.last, t.failed, len(t.batch) > 0
	t.steps, t.committed = append(t.steps, s), max(t.committed, e.Committed)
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
		t.last, s.time = max(t.last, c.Skip.First+c.Skip.Num-1), 0
	case c.Purge != nil, c.Delete != nil:
		s.removals = append(s.removals, removal{upTo: t.last, purge: c.Purge, delete: c.Delete})
	}
	if c.Purge != nil && isUnfiltered(c.Purge.Request.Subject) && c.Purge.Request.Sequence > t.last+1 {
		t.last, s.time = c.Purge.Request.Sequence-1, 0 // the stream goes on from there
	}
	return nil
}

func (t *tail) abandonBatch() { t.failed, t.batch = t.failed+uint64(len(t.batch)), nil }

func (t *tail) publish(p *seam.Publish, s *step) error {
	seq, staged := p.After+1-t.failed, uint64(len(t.batch))
	if p.BatchSeq > 1 && staged == 0 && seq <= t.last { // the snapshot has this batch
		return nil
	}
	if p.BatchSeq > 0 && p.BatchSeq != staged+1 || seq > t.last+staged+1 {
		return fmt.Errorf("message %d does not follow %d", seq, t.last)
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
	if seq > t.last {
		t.last, s.time = seq, p.Time
	}
	t.batch = t.batch[:0]
	return nil
}
