package backup

import (
	"context"
	"fmt"
	"time"
)

// This file checks the stream that an earlier move left at the target, before Replace deletes it.
//
// That stream can have gained messages since it was copied: a client may have lifted its fence for
// a while, or it may have drained an origin. The moved stream has meanwhile given the same sequences
// to other messages. A copy preserves timestamps, so a message was copied if the source has a message
// with the same sequence and timestamp. All earlier messages were then copied too.

// checkReplaced fails if the stream that Replace would delete has a message that the source never
// had, and that the server cannot generate again. It goes backwards through the stream, a batch at
// a time, until it reaches the messages that were copied.
func (r *moveRun) checkReplaced(ctx context.Context, t *transfer) error {
	left := t.target
	if !left.is(stageLeft) {
		return nil
	}
	drained, err := left.config.drainedOrigins(ctx, r.To)
	if err != nil || len(left.config.Subjects) == 0 && len(drained) == 0 {
		return err
	}
	reachedCopied := false
	check := func(e entry) error {
		m, err := getMessage(ctx, r.From, t.name(), fields{"seq": e.Sequence})
		if err != nil {
			return err
		}
		storedAt := time.Unix(0, e.Timestamp)
		isNew := !m.Time.Equal(storedAt)
		if m.Sequence == 0 {
			// The source has removed the sequence, or has not reached it. A message that is newer
			// than the source stream was not in the upload that created that stream.
			isNew = e.Sequence > t.source.State.Last || storedAt.After(t.source.Created.Add(clockSlack))
		}
		if !isNew {
			// If the source has removed everything, only the time of the fence ends the search.
			reachedCopied = reachedCopied || m.Sequence > 0 || storedAt.Before(left.stamp.since.Add(-clockSlack))
			return nil
		}
		switch from := left.config.drainedFrom(e, drained); {
		case from != "":
			return fmt.Errorf("its copy at the target has taken message %d out of %s: %w; %s", e.Sequence, from,
				errKept, keptAdvice)
		case !e.serverGenerated():
			return errTargetFenceLifted
		}
		return nil
	}
	// The batches double in size, so that a long run of deleted messages takes few requests.
	for last, size := left.State.Last, uint64(1); !reachedCopied && last >= max(left.State.First, 1); size *= 2 {
		first := last - min(size, last) + 1
		if err := fetchMessages(ctx, r.To, t.name(), first, last, check); err != nil {
			return err
		}
		last = first - 1
	}
	return nil
}
