package edits

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file makes all replicas expire the same messages before an edit raises or removes max_age.
//
// Each replica expires messages on its own timer. Normally a replica that is late catches up a moment later, but after
// such an edit it never does. Suppose that the leader has just expired message 1, and the followers get the higher
// max_age first. A source or consumer that reads from the leader skips the message. The followers then outvote the
// leader, whose resync brings back a message that those readers will never receive.
//
// So the round (round.go) has the replicas agree on the moment until which the old max_age applies:
//
//	hold:       each replica suspends expiry, and reports its clock
//	checkpoint: each replica removes the messages that had expired at the latest of those times
//	release:    expiry resumes, with the new max_age
//
// A replica that misses the round keeps those messages until it is compared with the others, which have removed them.

// maxClockSkew is how far a replica's clock may be ahead of the slowest clock in a round, and still count. A clock that
// is further ahead may be wrong, and must not expire messages on the other replicas.
const maxClockSkew = time.Second

// An expiryCutoff is the part of a request that tells a replica how long the old max_age applies. It is zero unless the
// round raises max_age. Earlier releases ignore it.
type expiryCutoff struct {
	// MaxAge is the meta leader's value before the edit. A replica's own value may be outdated.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// At is the time in Unix nanoseconds up to which messages expire. Only stepCheckpoint has it.
	At int64 `json:"expire_at,omitempty"`
}

// raisesMaxAge reports whether a request is a stream update after which messages live longer. It is false for a stream
// with delete markers, whose messages expire through the Raft log.
func raisesMaxAge(old seam.Assignment, request []byte) bool {
	var next server.StreamConfig
	if json.Unmarshal(request, &next) != nil || next.Name != old.Config.Name { // a consumer request has no name
		return false
	}
	addImpliedSettings(&next)
	expiresLocally := old.Config.MaxAge > 0 && old.Config.SubjectDeleteMarkerTTL == 0
	return expiresLocally && (next.MaxAge == 0 || next.MaxAge > old.Config.MaxAge)
}

// latestSuspension returns the latest time at which one of the replicas has suspended expiry, or 0 if none has. It
// leaves out the clocks that are ahead of another replica's, or of now, by more than maxClockSkew.
func latestSuspension(holds []answer, now time.Time) (latest int64) {
	slowest := now.UnixNano()
	for _, a := range holds {
		if a.SuspendedAt != 0 {
			slowest = min(slowest, a.SuspendedAt)
		}
	}
	for _, a := range holds {
		if a.SuspendedAt <= slowest+int64(maxClockSkew) {
			latest = max(latest, a.SuspendedAt)
		}
	}
	return latest
}

// suspendExpiry keeps a replica from expiring messages until ctx ends, and returns the time in Unix nanoseconds.
func suspendExpiry(ctx context.Context, replica seam.Machine) int64 {
	expiry := replica.Expiry()
	expiry.Suspend()
	context.AfterFunc(ctx, expiry.Resume)
	return time.Now().UnixNano()
}

// expire removes the messages that had reached c.MaxAge at c.At, unless ctx ends first. Like nats-server's expireMsgs,
// it keeps messages with "Nats-TTL: never", and stops at the first message that is young enough.
func (c expiryCutoff) expire(ctx context.Context, messages server.StreamStore) error {
	if c.MaxAge <= 0 || c.At == 0 {
		return nil
	}
	const hasWildcard = true
	for seq := uint64(0); ctx.Err() == nil; {
		stored, _, err := messages.LoadNextMsg(">", hasWildcard, seq, nil)
		m, err := seam.ReadIfPresent(stored, err)
		if err != nil || m == nil || m.Time > c.At-int64(c.MaxAge) {
			return err
		}
		if m.TTL() >= 0 {
			if _, err := messages.RemoveMsg(m.Seq); err != nil && !seam.IsAbsent(err) {
				return err
			}
		}
		seq = m.Seq + 1
	}
	return ctx.Err()
}
