package backup

import (
	"context"
	"math"
	"time"
)

// This file keeps a restored stream from skipping messages of an origin that has gone back in time.
//
// For example, stream A had copied its origin O up to 10 when it was saved, but O was saved at 8. Once O is restored,
// it gives the sequences 9 and 10 to new messages. A must therefore resume after 8. That holds whether O is restored
// together with A or was restored earlier, and whether A sources O itself or a mirror of O, which has O's sequences.

// lastOldSeq returns the highest sequence up to which the named origin has, or will have, the messages that existed
// when c was saved. It follows mirrors to the stream that assigns the sequences.
func (c *streamContents) lastOldSeq(ctx context.Context, origins originContext, name string) (last uint64, _ error) {
	for seen := map[string]bool{}; !seen[name]; {
		seen[name] = true
		var mirror *origin
		if i := indexOf(origins.batch, name); i >= 0 {
			last = max(last, origins.batch[i].Last)
			mirror = origins.batch[i].config.Mirror
		} else {
			live, err := getStreamWithRetry(ctx, origins.client, name)
			if notFound(err) {
				return last, nil
			} else if err != nil {
				return 0, err
			}
			liveLast, err := c.lastOldSeqIn(ctx, origins, live)
			if err != nil {
				return 0, err
			}
			last = max(last, liveLast)
			mirror = live.config.Mirror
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

// lastOldSeqIn returns the sequence before the first message of a live stream that c cannot have copied.
func (c *streamContents) lastOldSeqIn(ctx context.Context, origins originContext, live *streamDetails) (uint64, error) {
	if !live.Created.After(c.state.LastTime) { // it is the stream that c has copied
		return math.MaxUint64, nil
	}
	// A message is new if it was published after the live stream was restored, or clearly after c's last message. The
	// second rule covers a stream that was restored more than once, and a mirror that was restored after its origin.
	newSince := live.Created
	afterLast := c.state.LastTime.Add(clockSlack)
	if knowsLastTime := c.state.LastTime.After(time.Unix(0, 0)); knowsLastTime && afterLast.Before(newSince) {
		newSince = afterLast
	}
	first, err := getMessage(ctx, origins.client, live.config.Name, fields{"start_time": newSince})
	if err != nil || first.Sequence == 0 {
		return live.State.Last, err
	}
	return first.Sequence - 1, nil
}
