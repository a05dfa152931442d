package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file protects messages when a stream is moved back to the cluster that it came from. The earlier move left the
// original stream behind there, fenced (with a subject prefix that keeps publishers away). The Replace option deletes
// that leftover, so it is first checked for messages that exist nowhere else.
//
// The leftover can have gained messages since it was copied: a client may have lifted its fence for a while, or it may
// have drained an origin, that is, consumed from a work queue or interest stream that it mirrors or sources. The moved
// stream, now the source of this move, has meanwhile given the same sequences to other messages. A copy preserves
// timestamps, so a message was copied if the source has a message with the same sequence and timestamp. All earlier
// messages were then copied too.

// checkReplaced fails if the stream that Replace would delete has a message that the source never
// had, and that the server cannot generate again. It goes backwards through the stream, a batch at
// a time, until it reaches the messages that were copied.
func (r *moveRun) checkReplaced(ctx context.Context, t *transfer) error {
	leftover := t.atTarget
	if !leftover.inStage(fence.Left) { // not the leftover of a committed move
		return nil
	}
	drained, err := leftover.config.drainedOrigins(ctx, r.To)
	if err != nil {
		return err
	}
	if len(leftover.config.Subjects) == 0 && len(drained) == 0 {
		return nil // it can only have copies of messages that its origins keep
	}
	reachedCopied := false
	check := func(leftoverMsg entry) error {
		sourceMsg, err := getMessage(ctx, r.From, t.name(), fields{"seq": leftoverMsg.Sequence})
		if err != nil {
			return err
		}
		storedAt := time.Unix(0, leftoverMsg.Timestamp)
		isNew := !sourceMsg.Time.Equal(storedAt)
		if sourceMsg.Sequence == 0 {
			// The source has removed the sequence, or has not reached it. A message that is newer
			// than the source stream was not in the upload that created that stream. clockSlack
			// allows for different clocks in the two clusters.
			isNew = leftoverMsg.Sequence > t.atSource.State.Last || storedAt.After(t.atSource.Created.Add(clockSlack))
		}
		if !isNew {
			// If the source has removed everything, only the time of the fence ends the search.
			fencedAt := leftover.stamp.Since
			reachedCopied = reachedCopied || sourceMsg.Sequence > 0 || storedAt.Before(fencedAt.Add(-clockSlack))
			return nil
		}
		switch from := leftover.config.drainedFrom(leftoverMsg, drained); {
		case from != "":
			return fmt.Errorf("its copy at the target has taken message %d out of %s: %w; %s", leftoverMsg.Sequence, from,
				errNotDeleted, notDeletedAdvice)
		case !leftoverMsg.serverGenerated(): // a client has published it
			return errTargetFenceLifted
		}
		return nil
	}
	// The batches double in size, so that a long run of deleted messages takes few requests.
	for last, size := leftover.State.Last, uint64(1); !reachedCopied && last >= max(leftover.State.First, 1); size *= 2 {
		first := last - min(size, last) + 1
		if err := fetchMessages(ctx, r.To, t.name(), first, last, check); err != nil {
			return err
		}
		last = first - 1
	}
	return nil
}
