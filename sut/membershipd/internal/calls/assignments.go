package calls

import (
	"context"
	"maps"
	"math/bits"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file holds the periodic scan that repairs streams and consumers (assets) which failed to start on this node. An
// asset's assignment is the meta group's record of its configuration, Raft group and peers. A restore, the upload of a
// backup to one node, is also recorded in the assignment, and can leave it unusable.

// maxRetryScans is the largest number of scans between two attempts to repair an asset.
const maxRetryScans = 16

// assignmentMonitor finds and repairs the streams and consumers that are assigned to this node but do
// not work on it. nats-server keeps such an assignment and never retries it.
//
// Each scan diagnoses every local asset (diagnosis.go) and applies the matching remedy (remedies.go).
// Most remedies ask the meta leader for a new assignment (peers.go).
type assignmentMonitor struct {
	*Guard // the state that all of this package's workarounds share

	js          *seam.Assigner
	raft        *seam.Raft
	sys         *nats.Conn
	self        string          // this node's Raft peer ID
	failedScans map[string]uint // by Raft group: the number of consecutive scans that found a problem
}

// run scans the assignments until ctx is done: on every tick while the node is unhealthy or scans are forced, and
// otherwise every ticksPerIdleScan ticks.
func (m *assignmentMonitor) run(ctx context.Context, nodeHealthy func() bool) {
	for n := 0; tick.Wait(ctx, tickInterval); n++ {
		forced := m.forcedScans.Add(-1) >= 0 // the counter goes negative while no scans are forced
		if forced || n%ticksPerIdleScan == 0 || !nodeHealthy() {
			m.clearPreferredLeaders() // so that a group does not wait for a preferred leader that is partitioned
			m.scan(ctx)
		}
	}
}

// metaIsCurrent reports whether this node has a meta leader and has applied all committed meta
// entries. Otherwise its assignments may be outdated or partly applied.
func (m *assignmentMonitor) metaIsCurrent() bool {
	meta := m.js.Meta()
	return meta.Running && !meta.InRaftCatchUp && meta.Processed >= meta.Commit && !meta.Node.Leaderless()
}

// scan visits every stream and consumer in the cluster, and runs the workarounds that depend on assignments.
func (m *assignmentMonitor) scan(ctx context.Context) {
	if !m.metaIsCurrent() {
		return
	}
	failedBefore := m.failedScans
	localStreams := map[streamName]bool{}
	m.failedScans = map[string]uint{}
	for _, a := range m.js.Assets() {
		name := streamName{a.Account, a.Stream}
		assignedHere := slices.Contains(a.Peers, m.self)
		s := m.streamFor(name)
		// This node has no restore to wait for if it has no replica, or already runs the only one.
		if a.Consumer == nil && (!assignedHere || runsUnreplicated(s)) {
			m.forgetRestore(a)
		}
		// A stand-in is a hidden consumer that makes an interest stream keep another consumer's messages.
		if a.Consumer != nil && s != nil && m.workarounds.On(workaround.InterestMoved) && m.needsStandIn(a) {
			m.syncStandIn(m.js, name, s, a.ConsumerName)
		}
		if assignedHere {
			localStreams[name] = true
			m.admitJoiningPeer(ctx, a) // see voters.go
			m.resetIfStranded(ctx, a)  // see memory_reset.go
			m.repairIfFailed(ctx, a, s, failedBefore[a.Group])
		}
	}
	m.pruneStreams(localStreams)
}

// runsUnreplicated reports whether a stream has accepted its assignment and has no Raft group. s may be nil.
func runsUnreplicated(s *stream) bool {
	return s != nil && s.replica.Group() == nil && s.hasAssignment()
}

// forgetRestore clears the pending restore from this node's copy of an assignment, so that the server
// does not ask other nodes to receive the restore again.
func (m *assignmentMonitor) forgetRestore(a seam.Asset) {
	if !m.workarounds.On(workaround.FailedAssignment) {
		return
	}
	m.js.WithAssignment(a.Account, a.Stream, func(now seam.Assignment) {
		// The assignment may have been replaced since the scan listed it.
		if now.Group == a.Group {
			now.ForgetRestore()
		}
	})
}

// pruneStreams drops the Guard's state for streams that are neither assigned to this node nor running on it.
func (m *assignmentMonitor) pruneStreams(assigned map[streamName]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.streams, func(name streamName, _ *stream) bool {
		if assigned[name] {
			return false
		}
		_, exists := seam.FindStream(m.srv, name.Account, name.Stream)
		return !exists
	})
}

// repairIfFailed diagnoses a local asset and repairs it if an attempt is due. scans is the number of
// consecutive earlier scans that found a problem with the asset.
func (m *assignmentMonitor) repairIfFailed(ctx context.Context, a seam.Asset, s *stream, scans uint) {
	if !m.workarounds.On(workaround.FailedAssignment) {
		return
	}
	m.clearRestoreState(a)
	d := m.diagnose(a, s)
	if d == healthy {
		return
	}
	scans++
	m.failedScans[a.Group] = scans
	creationFailed := a.Err != nil
	confirmed := scans > 1 || creationFailed // without an error, the replica may only be starting
	// Back off exponentially: try at the 1st, 2nd, 4th and 8th scan, then at every 16th.
	isPowerOfTwo := bits.OnesCount(scans) == 1
	due := isPowerOfTwo || scans%maxRetryScans == 0
	if !confirmed || !due {
		return
	}
	if err := m.repair(ctx, a, s, d); err != nil {
		m.log.Warn("cannot repair a failed assignment yet; will retry", "account", a.Account, "stream", a.Stream,
			"consumer", a.ConsumerName, "diagnosis", d, "error", err)
	}
}

// clearRestoreState drops the Guard's state for a stream's restore once the replica is running.
func (m *assignmentMonitor) clearRestoreState(a seam.Asset) {
	if a.Consumer != nil || !m.js.Replica(a).Running {
		return
	}
	if a.Err == nil && len(a.Peers) > 1 {
		m.stopAwaitingRestore(a.Group)
	}
	name := streamName{a.Account, a.Stream}
	if _, restored := m.restoring.LoadAndDelete(name); restored {
		m.resumeLogApply(name) // lets the replica apply its Raft log again
	}
	m.failedRestores.Delete(a.Group)
}

// noteFailedRestore records that a restore failed on this node. The server records the failure only in
// the restore's assignment, which is lost if a client has created or updated the stream in the
// meantime.
func (g *Guard) noteFailedRestore(name streamName) {
	if js := g.assigner.Load(); js != nil {
		go js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) {
			// Only an assignment whose Raft log the server has deleted, and not created again, is marked as failed.
			if a.LogDeleted() {
				g.failedRestores.Store(a.Group, true)
			}
		})
	}
}
