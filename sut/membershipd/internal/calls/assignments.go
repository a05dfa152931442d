package calls

import (
	"context"
	"maps"
	"math/bits"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// retryLooks is the longest pause between two attempts to mend an asset.
const retryLooks = 16

// mender finds the assignments that have failed on this node. The server keeps them, and never tries again.
//
//	look ──> diagnose (diagnosis.go) ──> remedies (remedies.go) ──> amend, at the meta leader
type mender struct {
	*Guard

	js     *seam.Assigner
	raft   *seam.Raft
	sys    *nats.Conn
	self   string
	failed map[string]uint // by Raft group: in how many looks in a row
}

// current is false while the assignments may be old, or half applied.
func (m *mender) current() bool {
	meta := m.js.Meta()
	return meta.Running && !meta.Catching && meta.Processed >= meta.Commit && !meta.Node.Leaderless()
}

// look takes each stream and consumer of the cluster through the workarounds that need its assignment.
func (m *mender) look(ctx context.Context) {
	if !m.current() {
		return
	}
	failedBefore, here := m.failed, map[streamName]bool{}
	m.failed = map[string]uint{}
	for _, a := range m.js.Assets() {
		name, member := streamName{a.Account, a.Stream}, slices.Contains(a.Peers, m.self)
		s := m.watch(name)
		if a.Consumer == nil && (!member || runsUnreplicated(s)) {
			m.forgetRestore(a)
		}
		if a.Consumer != nil && s != nil && m.set.On(workaround.InterestMoved) && m.overlooked(a) {
			m.followConsumer(m.js, name, s, a.ConsumerName)
		}
		if member {
			here[name] = true
			m.admit(ctx, a)
			m.startAfresh(ctx, a)
			m.mendIfFailed(ctx, a, s, failedBefore[a.Group])
		}
	}
	m.unwatchAllBut(here)
}

// runsUnreplicated reports whether a stream has accepted its assignment, and has no Raft group. It takes nil.
func runsUnreplicated(s *stream) bool {
	return s != nil && s.replica.Group() == nil && !s.replica.Unassigned("")
}

// forgetRestore takes a restore that this node will not receive out of its copy of the assignment.
func (m *mender) forgetRestore(a seam.Asset) {
	if !m.set.On(workaround.FailedAssignment) {
		return
	}
	m.js.With(a.Account, a.Stream, func(now seam.Assignment) {
		if now.Group == a.Group {
			now.ForgetRestore()
		}
	})
}

// unwatchAllBut drops the streams that are neither assigned to this node nor run on it.
func (m *mender) unwatchAllBut(assigned map[streamName]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.streams, func(name streamName, _ *stream) bool {
		if assigned[name] {
			return false
		}
		_, exists := seam.MachineOf(m.srv, name.Account, name.Stream)
		return !exists
	})
}

// mendIfFailed takes an asset of this node, which had a diagnosis in so many looks before this one.
func (m *mender) mendIfFailed(ctx context.Context, a seam.Asset, s *stream, looks uint) {
	if !m.set.On(workaround.FailedAssignment) {
		return
	}
	m.closeRestore(a)
	d := m.diagnose(a, s)
	if d == healthy {
		return
	}
	looks++
	m.failed[a.Group] = looks
	confirmed := looks > 1 || a.Err != nil // without an error, the replica may only be starting
	due := bits.OnesCount(looks) == 1 || looks%retryLooks == 0
	if !confirmed || !due {
		return
	}
	if err := m.mend(ctx, a, s, d); err != nil {
		m.log.Warn("cannot mend a failed assignment yet", "account", a.Account, "stream", a.Stream,
			"consumer", a.ConsumerName, "diagnosis", d, "error", err)
	}
}

// closeRestore drops the notes about the restore of a replica once that runs.
func (m *mender) closeRestore(a seam.Asset) {
	if a.Consumer != nil || !m.js.Replica(a).Running {
		return
	}
	if a.Err == nil && len(a.Peers) > 1 {
		m.endWait(a.Group)
	}
	name := streamName{a.Account, a.Stream}
	if _, restored := m.restoring.LoadAndDelete(name); restored {
		m.releaseLog(name)
	}
	m.unrestored.Delete(a.Group)
}

// noteFailedRestore is needed because the server notes the failure in the restore's own assignment. A client may have
// replaced that by creating or editing the stream.
func (g *Guard) noteFailedRestore(name streamName) {
	if js := g.assigner.Load(); js != nil {
		go js.With(name.Account, name.Stream, func(a seam.Assignment) {
			if a.LogDeleted() {
				g.unrestored.Store(a.Group, true)
			}
		})
	}
}
