package calls

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Most remedies end with a new assignment, which makes the server try again.
var remedies = map[diagnosis]func(failure, context.Context) error{
	restoreMissed:    failure.abandonRestore,
	restoreFailed:    failure.undoRestore,
	restoreAwaited:   failure.assignAgain, // the next assignment announces none
	logUnapplied:     failure.detachLog,
	strayVoter:       failure.evictStrays,
	consumerOutdated: failure.replaceConsumer,
	consumerAbsent:   failure.assignAgain,
	settingsRefused:  failure.correctSettings,
	mirrorAtGap:      failure.discardLog,
}

// A failure is an asset with a diagnosis.
type failure struct {
	m        *mender
	asset    seam.Asset
	stream   *stream         // nil if this node does not run it
	assigned seam.Assignment // of that stream
}

// mend applies the remedy of a diagnosis, unless the assignment has changed since.
func (m *mender) mend(ctx context.Context, a seam.Asset, s *stream, d diagnosis) error {
	assigned := m.assignmentOf(a)
	deleted := assigned.Config == nil
	replaced := a.Consumer == nil && (a.Group != assigned.Group || !errors.Is(assigned.Err, a.Err))
	if deleted || replaced {
		return nil
	}
	return remedies[d](failure{m, a, s, assigned}, ctx)
}

// assign asks the meta leader for a new assignment. Without settings it withdraws the stream.
func (f failure) assign(ctx context.Context, settings *server.StreamConfig) error {
	return f.m.amend(ctx, amendment{streamName: streamName{f.asset.Account, f.asset.Stream}, Group: f.assigned.Group,
		From: f.assigned.Config, To: settings, Consumer: f.asset.ConsumerName})
}

func (f failure) assignAgain(ctx context.Context) error { return f.assign(ctx, f.assigned.Config) }

func (f failure) abandonRestore(ctx context.Context) error {
	f.m.set.Count(workaround.RestoreReceiver)
	stopGroup(f.m.js, f.asset)
	return f.withdrawUnlessUsed(ctx)
}

func (f failure) undoRestore(ctx context.Context) error {
	if f.stream != nil {
		if err := f.stream.replica.Discard(); err != nil {
			return err
		}
	}
	return f.withdrawUnlessUsed(ctx)
}

// withdrawUnlessUsed removes the stream of a restore. But a client may have created it too, or the other replicas may
// have elected a leader. Then the stream stays, without any of the backup.
func (f failure) withdrawUnlessUsed(ctx context.Context) error {
	reports := f.m.poll(ctx, f.assigned.Asset)
	allAnswer := len(reports) >= len(f.assigned.Peers)
	inUse := slices.ContainsFunc(reports, func(r report) bool { return r.InUse })
	if byRestore(f.assigned) && allAnswer && !inUse {
		return f.assign(ctx, nil)
	}
	return f.assignAgain(ctx)
}

func (f failure) detachLog(ctx context.Context) error {
	f.m.js.Detach(f.asset)
	return f.assignAgain(ctx)
}

func (f failure) evictStrays(ctx context.Context) error {
	if strays := f.m.strayVoters(f.asset); len(strays) > 0 {
		return f.m.evict(ctx, f.asset, strays)
	}
	return nil
}

func (f failure) replaceConsumer(ctx context.Context) error {
	if err := f.m.js.DiscardPredecessor(f.stream.replica, f.asset); err != nil {
		return err
	}
	return f.assignAgain(ctx)
}

// discardLog lets the mirror catch up from its leader.
func (f failure) discardLog(context.Context) error {
	f.m.set.Count(workaround.FailedAssignment)
	f.stream.replica.DiscardLog(server.ErrSequenceMismatch)
	return nil
}

func (f failure) correctSettings(ctx context.Context) error {
	settings, err := afterEdit(f.assigned, f.m.poll(ctx, f.asset), f.stream != nil)
	if err != nil {
		return err
	}
	return f.assign(ctx, settings)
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
