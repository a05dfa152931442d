package backup

import (
	"context"
	"crypto/sha256"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file keeps a restored stream from skipping messages of an origin that has gone back in time.
//
// For example, stream A had copied its origin O up to 10 when it was saved, but O was saved at 8. Once O is restored,
// it gives the sequences 9 and 10 to new messages. A must therefore resume after 8. That holds whether O is restored
// before A, with A or after A, and whether A sources O itself or a mirror of O, which has O's sequences.

// lastOldSeq returns the highest sequence up to which a source's origin has, or will have, the messages that existed
// when c was saved. It follows mirrors to the stream that assigns the sequences.
func (c *streamContents) lastOldSeq(ctx context.Context, origins originContext,
	s *sourceState) (last uint64, _ error) {
	name := s.Name
	var inSavedMirrors uint64 // a restored origin continues after these
	for seen := map[string]bool{}; !seen[name]; {
		seen[name] = true
		var mirror *origin
		live, err := getStreamWithRetry(ctx, origins.client, name)
		saved := indexOf(origins.saved, name)
		switch {
		case indexOf(origins.batch, name) >= 0, notFound(err) && saved >= 0:
			inSavedMirrors = max(inSavedMirrors, origins.saved[saved].Last)
			last, mirror = inSavedMirrors, origins.saved[saved].config.Mirror
		case notFound(err):
			return last, nil
		case err != nil:
			return 0, err
		case !c.predates(origins, live): // it is the stream that c has copied
			return math.MaxUint64, nil
		default:
			if last, err = c.lastOldSeqIn(ctx, origins, live, s.last); err != nil {
				return 0, err
			}
			last, mirror = max(last, inSavedMirrors), live.config.Mirror
		}
		if mirror == nil {
			break
		}
		if mirror.isExternal() {
			return math.MaxUint64, nil // no restore on this cluster takes that stream back
		}
		name = mirror.Name
	}
	return last, nil
}

// predates reports whether c was saved before the live stream was created, so that c cannot have copied that stream.
// The time of c's last message is not enough, because an upload resets it to the time of the last remaining message.
func (c *streamContents) predates(origins originContext, live *streamDetails) bool {
	return live.Created.After(c.state.LastTime) && live.Created.After(origins.savedAt)
}

// lastOldSeqIn returns the sequence before the first message that is new to c, in a live stream that c predates. The
// stream's creation is not enough to tell: a stream that was restored twice got new messages between the two restores.
func (c *streamContents) lastOldSeqIn(ctx context.Context, origins originContext, live *streamDetails,
	lastCopy sourcedMsg) (uint64, error) {
	newSince := slices.MaxFunc([]time.Time{c.state.LastTime, origins.savedAt}, time.Time.Compare)
	// A clock that is ahead makes copied messages look new. Allow for that only if the stream still has the last message
	// that c has copied, because a duplicate is better than a gap.
	if lastCopy.originSeq > 0 {
		original, err := getMessage(ctx, origins.client, live.config.Name, fields{"seq": lastCopy.originSeq})
		if err != nil {
			return 0, err
		}
		if original.Sequence > 0 && sha256.Sum256(original.Data) == lastCopy.payloadSum {
			newSince = newSince.Add(clockSlack)
		}
	}
	if live.Created.Before(newSince) {
		newSince = live.Created
	}
	return lastSeqBefore(ctx, origins.client, live, newSince)
}

// lastSeqBefore returns the sequence before the stream's first message from the given time on, or else its last one.
func lastSeqBefore(ctx context.Context, c *control.Client, s *streamDetails, since time.Time) (uint64, error) {
	// Without a filter, the server finds no message if the sequence for that time has been removed.
	const allSubjects = ">"
	first, err := getMessage(ctx, c, s.config.Name, fields{"start_time": since, "next_by_subj": allSubjects})
	if err != nil || first.Sequence == 0 {
		return s.State.Last, err
	}
	return first.Sequence - 1, nil
}
