package calls

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// retryLooks is the longest pause between two attempts to mend an asset.
const retryLooks = 16

// mender finds the assignments that have failed on this node. The server keeps them, and never tries again.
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

func (m *mender) look(ctx context.Context) {
	if !m.current() {
		return
	}
	before, here := m.failed, map[streamName]bool{}
	m.failed = map[string]uint{}
	mends := m.set.On(workaround.FailedAssignment)
	for _, a := range m.js.Assets() {
		name, member := streamName{a.Account, a.Stream}, slices.Contains(a.Peers, m.self)
		s := m.watch(name)
		here[name] = here[name] || member
		if mends && a.Consumer == nil && (!member || runsUnreplicated(s)) {
			m.js.With(a.Account, a.Stream, func(now seam.Assignment) {
				if now.Group == a.Group {
					now.ForgetRestore()
				}
			})
		}
		if a.Consumer != nil && s != nil && m.set.On(workaround.InterestMoved) && m.overlooked(a) {
			m.followConsumer(m.js, name, s, a.ConsumerName)
		}
		if member {
			m.admit(ctx, a)
			m.startAfresh(ctx, a)
		}
		if !mends || !member {
			continue
		}
		if !m.hasFailed(a, s) {
			continue
		}
		n := before[a.Group] + 1
		m.failed[a.Group] = n
		if (n > 1 || a.Err != nil) && (bits.OnesCount(n) == 1 || n%retryLooks == 0) {
			if err := m.mend(ctx, a, s); err != nil {
				m.log.Warn("cannot mend a failed assignment yet", "account", a.Account, "stream", a.Stream,
					"consumer", a.ConsumerName, "error", err)
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.streams, func(name streamName, _ *stream) bool {
		if here[name] {
			return false
		}
		_, exists := seam.MachineOf(m.srv, name.Account, name.Stream)
		return !exists
	})
}

// runsUnreplicated reports whether a stream has accepted its assignment, and has no Raft group. It takes nil.
func runsUnreplicated(s *stream) bool {
	return s != nil && s.replica.Group() == nil && !s.replica.Unassigned("")
}

// hasFailed takes nil for a stream that this node does not run. Once a replica runs, missedRestore, idle and
// restoreFailed also drop the notes about its restore.
func (m *mender) hasFailed(a seam.Asset, s *stream) bool {
	switch {
	case m.missedRestore(a):
		return true
	case m.idle(a):
		return true
	case len(m.strayVoters(a)) > 0:
		return true
	case a.Consumer == nil:
		return m.streamFailed(a, s)
	case s == nil, a.Err != nil && !server.IsNatsErr(a.Err, server.JSStreamNotFoundErr):
		return false
	}
	return s.replica.Unassigned(a.ConsumerName) || !m.js.Replica(a).Exists
}

// streamFailed has the reasons that do not apply to a consumer.
func (m *mender) streamFailed(a seam.Asset, s *stream) bool {
	switch {
	case a.Err != nil:
		return true
	case m.restoreFailed(a):
		return true
	case m.awaitsRestoreAgain(a):
		return true
	}
	return s != nil && m.missedStart(a, s)
}

// idle reports whether a replica has a Raft log that the server does not apply, and no error that explains it.
func (m *mender) idle(a seam.Asset) bool {
	r, name := m.js.Replica(a), streamName{a.Account, a.Stream}
	if _, restoring := m.restoring.Load(name); restoring && a.Consumer == nil {
		if r.Running {
			m.restoring.Delete(name)
			m.releaseLog(name)
		}
		return false // the server applies the log of a restore, but notes that only at its end
	}
	return a.Err == nil && r.Err == nil && r.Node != nil && !r.Running && !r.Node.IsDeleted()
}

func (m *mender) restoreFailed(a seam.Asset) bool {
	_, failed := m.unrestored.Load(a.Group)
	if failed && m.js.Replica(a).Running {
		m.unrestored.Delete(a.Group)
		return false
	}
	return failed
}

// byRestore reports whether no other call has assigned the stream since its restore.
func byRestore(a seam.Assignment) bool {
	return a.Subject == fmt.Sprintf(server.JSApiStreamRestoreT, a.Stream)
}

// owesRestore reports whether this node was to receive the restore of a stream, and has no assigned replica of it.
func (m *mender) owesRestore(a seam.Assignment, s *stream) bool {
	receives := byRestore(a) && a.Preferred == m.self
	return receives && (s == nil || s.replica.Unassigned(""))
}

// missedStart reports whether a mirror has stopped at a gap from a leader of an earlier release.
func (m *mender) missedStart(a seam.Asset, s *stream) bool {
	return s.replica.Config().Mirror != nil && errors.Is(m.js.Replica(a).Err, server.ErrSequenceMismatch) &&
		s.state().Msgs == 0
}

func (m *mender) mend(ctx context.Context, a seam.Asset, s *stream) error {
	var assigned seam.Assignment
	m.js.With(a.Account, a.Stream, func(now seam.Assignment) { assigned = now })
	change := amendment{streamName: streamName{a.Account, a.Stream}, Group: assigned.Group, From: assigned.Config,
		To: assigned.Config, Consumer: a.ConsumerName}
	strays := m.strayVoters(a)
	var err error
	switch {
	case assigned.Config == nil, a.Consumer == nil && (a.Group != assigned.Group || !errors.Is(assigned.Err, a.Err)):
		return nil // it has changed meanwhile
	case m.missedRestore(a):
		m.set.Count(workaround.RestoreReceiver)
		stopGroup(m.js, a)
		change.To, err = m.afterRestore(ctx, assigned, nil)
	case m.idle(a):
		m.js.Detach(a)
	case len(strays) > 0:
		return m.evict(ctx, a, strays)
	case a.Consumer != nil:
		if s != nil && s.replica.Unassigned(a.ConsumerName) {
			err = m.js.DiscardPredecessor(s.replica, a)
		}
	case m.restoreFailed(a):
		change.To, err = m.afterRestore(ctx, assigned, s)
	case a.Err != nil && m.owesRestore(assigned, s):
		change.To, err = m.afterRestore(ctx, assigned, s)
	case m.awaitsRestoreAgain(a): // the next assignment has none
	case a.Err == nil:
		if s != nil && m.missedStart(a, s) {
			m.set.Count(workaround.FailedAssignment)
			s.replica.DiscardLog(server.ErrSequenceMismatch)
		}
		return nil
	default:
		change.To, err = afterEdit(assigned, m.poll(ctx, a), s != nil)
	}
	if err != nil {
		return err
	}
	return m.amend(ctx, change)
}

// afterRestore returns nil to withdraw the stream of a failed restore. But a client may have created it too,
// or the other replicas may have elected a leader. Then the stream stays, without any of the backup.
func (m *mender) afterRestore(ctx context.Context, a seam.Assignment, s *stream) (*server.StreamConfig, error) {
	if s != nil {
		if err := s.replica.Discard(); err != nil {
			return nil, err
		}
	}
	reports := m.poll(ctx, a.Asset)
	if !byRestore(a) || len(reports) < len(a.Peers) ||
		slices.ContainsFunc(reports, func(r report) bool { return r.InUse }) {
		return a.Config, nil
	}
	return nil, nil //nolint:nilnil // no settings
}

// afterEdit returns the settings with which a stream can run. It reverts only an edit that no replica has
// accepted: the earlier limits would delete messages there.
func afterEdit(a seam.Assignment, reports []report, runs bool) (*server.StreamConfig, error) {
	config, impossible := *a.Config, checkSeal(a.Config) != nil
	if !impossible && sealsMarkers(&config) {
		config.SubjectDeleteMarkerTTL = 0
		return &config, nil
	}
	if !impossible && !runs && server.IsNatsErr(a.Err, server.JSStorageResourcesExceededErr,
		server.JSMemoryResourcesExceededErr, server.JSStreamSubjectOverlapErr) {
		return &config, nil // a replica that starts is not checked for room, and the other stream has its edit by now
	}
	for _, r := range reports {
		same := len(slices.DeleteFunc(slices.Clone(reports), func(other report) bool {
			return !other.Failed || !sameSettings(r.Config, other.Config)
		}))
		switch {
		case same <= len(a.Peers)/2:
		case r.Config != nil && (impossible || runs && same == len(a.Peers)):
			r.Config.Replicas, r.Config.Placement = config.Replicas, config.Placement // the group has them already
			return r.Config, nil                                                      //nolint:nilerr // it is mended
		case impossible: // it was in memory
			config.Sealed, config.Discard = false, server.DiscardOld
			return &config, nil //nolint:nilerr // it is mended
		}
	}
	return nil, fmt.Errorf("%d of %d replicas answer, and have no common settings to return to: %w", len(reports),
		len(a.Peers), a.Err)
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
