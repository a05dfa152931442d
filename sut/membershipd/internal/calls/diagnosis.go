package calls

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file finds out why a stream or consumer that the meta group has assigned to this node does not work here. The
// assignment monitor (assignments.go) calls diagnose at each scan, and then applies a remedy (remedies.go).
//
// There are two sources of evidence. A seam.Asset is the assignment: Consumer is nil for a stream, and Err says why
// this node could not create its replica. m.js.Replica(a) is the replica's status: Running says that the server applies
// its Raft log, and Err is a write error. In a restore, the client uploads a backup to one node, the receiver, which is
// the assignment's preferred leader.

// diagnosis names the reason why an asset (a stream or a consumer) does not work on a node to which it
// is assigned.
type diagnosis string

// Every diagnosis except healthy has an entry in [remedies].
const (
	healthy diagnosis = ""

	restoreMissed      diagnosis = "restore-missed"  // this node was to receive a restore, but did not become the leader
	restoreFailed      diagnosis = "restore-failed"  // the backup did not arrive completely
	restoreReannounced diagnosis = "restore-awaited" // the replica runs, but its assignment announces the restore again

	logUnapplied diagnosis = "log-unapplied" // the Raft node runs, but the server does not apply its entries
	strayVoter   diagnosis = "stray-voter"   // the Raft group has a voter that has no replica

	consumerOutdated diagnosis = "consumer-outdated" // an earlier consumer of the same name runs instead
	consumerAbsent   diagnosis = "consumer-absent"   // the stream runs, but the consumer has not started

	configRejected diagnosis = "settings-refused" // the replica failed to start or rejected an update
	mirrorAtGap    diagnosis = "mirror-at-gap"    // an empty mirror stopped at a sequence gap from an earlier leader
)

// diagnose returns what is wrong with the local replica of an asset, without changing anything. s is
// the asset's stream, or nil if this node does not run that stream.
func (m *assignmentMonitor) diagnose(a seam.Asset, s *stream) diagnosis {
	switch {
	case m.missedRestore(a):
		return restoreMissed
	case m.hasUnappliedLog(a):
		return logUnapplied
	case len(m.strayVoters(a)) > 0:
		return strayVoter
	case a.Consumer != nil:
		return m.diagnoseConsumer(a, s)
	case m.hasFailedRestore(a, s):
		return restoreFailed
	case m.awaitsRestoreAgain(a):
		return restoreReannounced
	case a.Err != nil:
		return configRejected
	case m.stoppedAtGap(a, s):
		return mirrorAtGap
	}
	return healthy
}

func (m *assignmentMonitor) diagnoseConsumer(a seam.Asset, s *stream) diagnosis {
	switch {
	case s == nil: // the stream must be repaired first
	case a.Err != nil && !server.IsNatsErr(a.Err, server.JSStreamNotFoundErr): // a retry would fail too
	case s.replica.Unassigned(a.ConsumerName): // a consumer of this name exists, but has not accepted the assignment
		return consumerOutdated
	case !m.js.Replica(a).Exists:
		return consumerAbsent
	}
	return healthy
}

// hasUnappliedLog reports whether the server does not apply a replica's Raft log, although it has
// recorded no error for the replica.
func (m *assignmentMonitor) hasUnappliedLog(a seam.Asset) bool {
	if _, restoring := m.restoring.Load(streamName{a.Account, a.Stream}); restoring && a.Consumer == nil {
		return false // during a restore the server does apply the log, but records that only at the end
	}
	r := m.js.Replica(a)
	if a.Err != nil || r.Err != nil {
		return false
	}
	return r.Node != nil && !r.Running && !r.Node.IsDeleted()
}

// hasFailedRestore reports whether a restore of the stream failed on this node. Either
// noteFailedRestore has recorded the failure, or this node was the restore's receiver and the
// assignment has an error.
func (m *assignmentMonitor) hasFailedRestore(a seam.Asset, s *stream) bool {
	if _, noted := m.failedRestores.Load(a.Group); noted && !m.js.Replica(a).Running {
		return true
	}
	if a.Err == nil {
		return false
	}
	assigned := m.assignmentOf(a)
	wasReceiver := assignedByRestore(assigned) && assigned.Preferred == m.self
	return wasReceiver && (s == nil || !s.hasAssignment())
}

// assignedByRestore reports whether the stream's latest assignment comes from a restore request, which
// means that no client has created or updated the stream since.
func assignedByRestore(a seam.Assignment) bool {
	return a.Subject == fmt.Sprintf(server.JSApiStreamRestoreT, a.Stream)
}

// stoppedAtGap reports whether s is an empty mirror that stopped with a sequence mismatch. See mirror.go.
func (m *assignmentMonitor) stoppedAtGap(a seam.Asset, s *stream) bool {
	if s == nil || s.replica.Config().Mirror == nil {
		return false
	}
	return errors.Is(m.js.Replica(a).Err, server.ErrSequenceMismatch) && s.state().Msgs == 0
}

// assignmentOf returns the current assignment of an asset's stream, or the zero value if the stream is gone.
func (m *assignmentMonitor) assignmentOf(a seam.Asset) (assigned seam.Assignment) {
	m.js.WithAssignment(a.Account, a.Stream, func(now seam.Assignment) { assigned = now })
	return assigned
}
