package calls

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A diagnosis says why a stream or a consumer does not work on a node that it is assigned to.
type diagnosis string

// Each has a row in [remedies], but for the first.
const (
	healthy diagnosis = ""

	restoreMissed  diagnosis = "restore-missed"  // this node waits in vain to lead the stream and receive its backup
	restoreFailed  diagnosis = "restore-failed"  // the backup did not arrive whole
	restoreAwaited diagnosis = "restore-awaited" // the replica runs, but its assignment announces the backup again

	logUnapplied diagnosis = "log-unapplied" // the Raft node runs, and the server does not apply its entries
	strayVoter   diagnosis = "stray-voter"   // the Raft group counts a node that has no replica

	consumerOutdated diagnosis = "consumer-outdated" // an earlier consumer of that name runs in its place
	consumerAbsent   diagnosis = "consumer-absent"   // its stream runs, and it has not started

	settingsRefused diagnosis = "settings-refused" // the replica has refused to start or to take an edit
	mirrorAtGap     diagnosis = "mirror-at-gap"    // an empty mirror has stopped at a gap from an older leader
)

// diagnose changes nothing. s is nil for a stream that this node does not run.
func (m *mender) diagnose(a seam.Asset, s *stream) diagnosis {
	switch {
	case m.missedRestore(a):
		return restoreMissed
	case m.ignoresLog(a):
		return logUnapplied
	case len(m.strayVoters(a)) > 0:
		return strayVoter
	case a.Consumer != nil:
		return m.diagnoseConsumer(a, s)
	case m.hasFailedRestore(a, s):
		return restoreFailed
	case m.awaitsRestoreAgain(a):
		return restoreAwaited
	case a.Err != nil:
		return settingsRefused
	case m.stoppedAtGap(a, s):
		return mirrorAtGap
	}
	return healthy
}

func (m *mender) diagnoseConsumer(a seam.Asset, s *stream) diagnosis {
	switch {
	case s == nil: // its stream comes first
	case a.Err != nil && !server.IsNatsErr(a.Err, server.JSStreamNotFoundErr): // another attempt would fail too
	case s.replica.Unassigned(a.ConsumerName):
		return consumerOutdated
	case !m.js.Replica(a).Exists:
		return consumerAbsent
	}
	return healthy
}

// ignoresLog reports whether a replica has a Raft log that the server does not apply, and no error that explains it.
func (m *mender) ignoresLog(a seam.Asset) bool {
	if _, restoring := m.restoring.Load(streamName{a.Account, a.Stream}); restoring && a.Consumer == nil {
		return false // the server applies the log of a restore, but notes that only at its end
	}
	r := m.js.Replica(a)
	return a.Err == nil && r.Err == nil && r.Node != nil && !r.Running && !r.Node.IsDeleted()
}

// hasFailedRestore goes by this node's own note, or by an error where it was to receive the backup.
func (m *mender) hasFailedRestore(a seam.Asset, s *stream) bool {
	if _, noted := m.unrestored.Load(a.Group); noted && !m.js.Replica(a).Running {
		return true
	}
	if a.Err == nil {
		return false
	}
	assigned := m.assignmentOf(a)
	wasReceiver := byRestore(assigned) && assigned.Preferred == m.self
	return wasReceiver && (s == nil || s.replica.Unassigned(""))
}

// byRestore reports whether no other call has assigned the stream since its restore.
func byRestore(a seam.Assignment) bool {
	return a.Subject == fmt.Sprintf(server.JSApiStreamRestoreT, a.Stream)
}

func (m *mender) stoppedAtGap(a seam.Asset, s *stream) bool {
	if s == nil || s.replica.Config().Mirror == nil {
		return false
	}
	return errors.Is(m.js.Replica(a).Err, server.ErrSequenceMismatch) && s.state().Msgs == 0
}

// assignmentOf returns the present one of an asset's stream. It is zero if the stream is gone.
func (m *mender) assignmentOf(a seam.Asset) (assigned seam.Assignment) {
	m.js.With(a.Account, a.Stream, func(now seam.Assignment) { assigned = now })
	return assigned
}
