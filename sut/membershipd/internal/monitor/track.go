package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	// lagGrace is how old the state of a replica may be. A busy follower lacks the last entries.
	lagGrace = 4 * time.Second
	// startGrace is for a new stream or consumer to elect a leader. It has nothing to copy yet.
	startGrace = 5 * time.Second
)

// verdict is the state of a replica.
type verdict int

const (
	absent verdict = iota // assigned, but it does not run
	failed
	copying
	leaderless
	behind
	whole
)

// track follows one replica from look to look. The health check of nats-server is not enough. It
// passes a replica that has no vote yet, one that has had no leader for a minute, and one that fell
// behind after it first caught up in a term.
type track struct {
	verdict verdict
	wholeAt time.Time // the replica has all that was committed then; zero for never
	// mark was committed at markAt. Once it is applied, the replica is whole as of that time.
	mark   uint64
	markAt time.Time
	size   uint64 // of the stream that is being copied; 0 if unknown
}

// judge gives no grace to a replica that was never seen whole.
func (t *track) judge(r seam.ReplicaStatus, replicated bool, now time.Time) verdict {
	t.verdict = state(r, replicated)
	if t.verdict == whole {
		t.advance(r, now)
		t.verdict = behind // unless it was whole lately
	} else {
		t.markAt = time.Time{}
	}
	if t.verdict != copying {
		t.size = 0
	}
	switch {
	case t.verdict == failed || t.verdict == copying:
		t.wholeAt = time.Time{}
	case !t.wholeAt.IsZero() && now.Sub(t.wholeAt) <= lagGrace:
		t.verdict = whole
	}
	return t.verdict
}

func (t *track) advance(r seam.ReplicaStatus, now time.Time) {
	switch {
	case r.Processed >= r.Commit:
		t.wholeAt, t.markAt = now, time.Time{}
	case t.markAt.IsZero():
		t.mark, t.markAt = r.Commit, now
	case r.Processed >= t.mark:
		t.wholeAt, t.mark, t.markAt = t.markAt, r.Commit, now
	}
}

// state returns what one look shows, apart from the lag behind the commit index.
func state(r seam.ReplicaStatus, replicated bool) verdict {
	switch {
	case r.Err != nil:
		return failed
	case !r.Exists:
		return absent
	case r.InStreamCatchUp:
		return copying
	case !replicated && (r.Node == nil || !r.Node.Leaderless()): // a single replica has a group while it is scaled
		return whole
	case r.Node == nil || !r.Running:
		return absent
	case r.Node.Leaderless():
		return leaderless
	case r.InRaftCatchUp, !r.Node.Leader() && r.Processed < r.CatchUpIndex: // Healthy would log this at each look
		return behind
	case !r.Node.Healthy(), !slices.Contains(r.Node.VotingPeerNames(), r.Node.ID()):
		return behind
	}
	return whole
}

// describe says why a replica is not whole.
func (t *track) describe(r seam.ReplicaStatus) string {
	switch t.verdict {
	case failed:
		return "this node's replica has failed: " + r.Err.Error()
	case absent:
		return "this node's replica has not started"
	case leaderless:
		return "no leader to compare this node's replica with"
	case copying:
		if t.size == 0 {
			t.size = r.SnapshotBytes()
		}
		has := r.Bytes()
		if has >= t.size {
			return "being copied, " + health.Size(has) + " so far"
		}
		return fmt.Sprintf("being copied, %s of %s", health.Size(has), health.Size(t.size))
	default:
		if goal := max(r.CatchUpIndex, r.Commit); goal > r.Processed {
			return fmt.Sprintf("catching up, at entry %d of %d", r.Processed, goal)
		}
		return "this node's replica is not confirmed by its leader yet"
	}
}
