package backup

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file compares what an earlier run has copied with what the source has now. The source may have lost messages
// in between, and its clients may have deleted some (move_removals.go).

// checkKilledCopy fails if the copy that a killed run has left at the target has messages that the source may have
// lost. A rerun begins by deleting that copy.
func (r *moveRun) checkKilledCopy(ctx context.Context, t *transfer) error {
	if !t.atTarget.inStage(fence.Arriving) || t.atTarget.stamp.RunID != t.killedRunID {
		return nil
	}
	earlier := &transfer{atSource: t.atSource, senderID: t.atTarget.stamp.Sender,
		copiedLast: min(t.atSource.State.Last, t.atTarget.State.Last)}
	if t.atSource.hasAllMessagesFrom(t.atTarget.State.First) {
		return nil
	}
	removals, err := r.findRemovals(ctx, earlier, t.atSource)
	if err != nil || removals.unexplained == 0 {
		return err
	}
	return fmt.Errorf("the copy of an earlier run has %s missing at the source, whose leader may "+
		"have changed or restarted since: unless clients have deleted them, back that copy up at the target; then "+
		"--undo deletes it, and you can move the stream again",
		english.Plural(removals.unexplained, "message that is", "messages that are"))
}

// noteMissingAtSource adds a note if a stream that has already moved has messages that are gone at the source. The run
// that opened the stream may have been killed before it could repeat the last deletions.
func (r *moveRun) noteMissingAtSource(ctx context.Context, t *transfer) error {
	if t.fenceEnforced || t.atSource.hasAllMessagesFrom(t.atTarget.State.First) {
		return nil
	}
	t.copiedLast = t.atSource.State.Last
	removals, err := r.findRemovals(ctx, t, t.atSource)
	if err != nil { // that is no reason to keep other streams from moving
		r.note("stream %s: was not compared with the source: %s", t.name(), reason(err))
	} else if n := removals.count + removals.unexplained; n > 0 {
		r.note("stream %s: keeps %s that the source has lost or deleted since the move",
			t.name(), english.Plural(n, "message", ""))
	}
	return ctx.Err()
}

// hasAllMessagesFrom reports whether the stream is known to have every sequence from first to its own last.
func (s *streamDetails) hasAllMessagesFrom(first uint64) bool {
	if first > s.State.Last || s.State.Last == 0 {
		return true
	}
	return s.State.First <= first && s.State.Messages == s.State.Last+1-s.State.First
}
