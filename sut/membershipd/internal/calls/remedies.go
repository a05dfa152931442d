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

// This file repairs an asset, that is, a stream or consumer, that is assigned to this node but does not work here. The
// assignment monitor (assignments.go) calls repair with a diagnosis from diagnosis.go.
//
// An assignment is the meta group's record of an asset. nats-server never retries an assignment that has failed, so
// without a repair the replica would stay down. In a restore, a client uploads a backup to one node, and a failure can
// leave an assignment for a stream that has no data.

// remedies maps each diagnosis to its repair. Most repairs end by asking the meta leader to assign the
// asset again, because a new assignment makes the server retry starting the replica.
var remedies = map[diagnosis]func(failedAsset, context.Context) error{
	restoreMissed:      failedAsset.abandonRestore,
	restoreFailed:      failedAsset.undoRestore,
	restoreReannounced: failedAsset.assignAgain, // the new assignment has no pending restore
	logUnapplied:       failedAsset.detachLog,
	strayVoter:         failedAsset.evictStrays,
	consumerOutdated:   failedAsset.replaceConsumer,
	consumerAbsent:     failedAsset.assignAgain,
	configRejected:     failedAsset.correctConfig,
	mirrorAtGap:        failedAsset.discardLog,
}

// failedAsset is an asset for which diagnose has found a problem.
type failedAsset struct {
	monitor  *assignmentMonitor
	asset    seam.Asset
	stream   *stream         // the asset's stream; nil if this node does not run it
	assigned seam.Assignment // the stream's current assignment
}

// repair applies the remedy for a diagnosis, unless the stream was deleted or reassigned in the meantime.
func (m *assignmentMonitor) repair(ctx context.Context, a seam.Asset, s *stream, d diagnosis) error {
	assigned := m.assignmentOf(a)
	deleted := assigned.Config == nil
	// Err says why this node could not create or update its replica. Another group or error means a new assignment.
	replaced := a.Consumer == nil && (a.Group != assigned.Group || !errors.Is(assigned.Err, a.Err))
	if deleted || replaced {
		return nil
	}
	return remedies[d](failedAsset{monitor: m, asset: a, stream: s, assigned: assigned}, ctx)
}

// assign asks the meta leader to assign the asset again, with the given stream configuration. A nil
// configuration deletes the stream.
func (f failedAsset) assign(ctx context.Context, config *server.StreamConfig) error {
	return f.monitor.requestAmendment(ctx, amendment{streamName: streamName{f.asset.Account, f.asset.Stream},
		Group: f.assigned.Group, From: f.assigned.Config, To: config, Consumer: f.asset.ConsumerName})
}

func (f failedAsset) assignAgain(ctx context.Context) error { return f.assign(ctx, f.assigned.Config) }

// abandonRestore gives up a restore that this node will never receive.
func (f failedAsset) abandonRestore(ctx context.Context) error {
	f.monitor.workarounds.Count(workaround.RestoreReceiver)
	stopGroup(f.monitor.js, f.asset)
	return f.deleteUnlessUsed(ctx)
}

// undoRestore deletes what a failed restore has left on this node.
func (f failedAsset) undoRestore(ctx context.Context) error {
	if f.stream != nil {
		if err := f.stream.replica.Discard(); err != nil {
			return err
		}
	}
	return f.deleteUnlessUsed(ctx)
}

// deleteUnlessUsed deletes the stream of a failed restore, so that the client can retry. That is
// unsafe if a client has created or updated the stream since, if a replica does not respond, or if a
// replica is in use: it leads, has consumers or has stored a message. In those cases the stream is
// assigned again and stays, without any data from the backup.
func (f failedAsset) deleteUnlessUsed(ctx context.Context) error {
	reports := f.monitor.collectReports(ctx, f.assigned.Asset)
	allResponded := len(reports) >= len(f.assigned.Peers)
	inUse := slices.ContainsFunc(reports, func(r replicaReport) bool { return r.InUse })
	if assignedByRestore(f.assigned) && allResponded && !inUse {
		return f.assign(ctx, nil)
	}
	return f.assignAgain(ctx)
}

// detachLog makes the server apply the Raft log again. A new assignment has that effect only if the
// old Raft node was detached first.
func (f failedAsset) detachLog(ctx context.Context) error {
	f.monitor.js.DetachRaftNode(f.asset)
	return f.assignAgain(ctx)
}

// evictStrays removes the voters that count towards the quorum but are not in the assignment.
func (f failedAsset) evictStrays(ctx context.Context) error {
	if strays := f.monitor.strayVoters(f.asset); len(strays) > 0 {
		return f.monitor.evictStrayVoters(ctx, f.asset, strays)
	}
	return nil
}

// replaceConsumer deletes the replica of an earlier consumer of the same name, so that the assigned one can start.
func (f failedAsset) replaceConsumer(ctx context.Context) error {
	if err := f.monitor.js.DiscardPredecessor(f.stream.replica, f.asset); err != nil {
		return err
	}
	return f.assignAgain(ctx)
}

// discardLog restarts a mirror's replica with an empty Raft log, so that it catches up from its leader. The replica is
// empty, and has stopped at a sequence gap that an earlier leader left in the log.
func (f failedAsset) discardLog(context.Context) error {
	f.monitor.workarounds.Count(workaround.FailedAssignment)
	f.stream.replica.DiscardLog(server.ErrSequenceMismatch)
	return nil
}

// correctConfig assigns the stream again with a configuration that its replicas can run.
func (f failedAsset) correctConfig(ctx context.Context) error {
	reports := f.monitor.collectReports(ctx, f.asset)
	runsHere := f.stream != nil
	config, err := workingConfig(f.assigned, reports, runsHere)
	if err != nil {
		return err
	}
	return f.assign(ctx, config)
}

// workingConfig returns a configuration with which a stream can run after a replica has rejected assignment a. In each
// report, Config is the configuration with which that replica last ran, which is the previous one if it has rejected
// the update. runsHere says whether this node runs the stream.
//
// The result is the first of these that applies: the new configuration without its delete markers, the new
// configuration unchanged, the previous configuration, or the new configuration without its seal.
func workingConfig(a seam.Assignment, reports []replicaReport, runsHere bool) (*server.StreamConfig, error) {
	config := *a.Config
	invalidSeal := checkSeal(a.Config) != nil // sealed with schedules or counters, which no replica accepts
	// Sealing conflicts with subject delete markers. Keep the seal, and turn the markers off.
	if !invalidSeal && sealedWithMarkers(&config) {
		config.SubjectDeleteMarkerTTL = 0
		return &config, nil
	}
	mayPassOnRetry := server.IsNatsErr(a.Err, server.JSStorageResourcesExceededErr,
		server.JSMemoryResourcesExceededErr, server.JSStreamSubjectOverlapErr)
	if !invalidSeal && !runsHere && mayPassOnRetry {
		// Retry unchanged. A replica that starts is not checked against the storage limits, and a
		// stream whose subjects overlapped has applied its own update by now.
		return &config, nil
	}
	// Look for a previous configuration on which a majority of the replicas, all of them failed, agree.
	for _, r := range reports {
		agreeing := countFailedWith(reports, r.Config)
		if agreeing <= len(a.Peers)/2 {
			continue
		}
		// Go back only if no replica can have accepted the update. On a replica that has, the previous limits could
		// delete messages.
		allRejected := invalidSeal || (runsHere && agreeing == len(a.Peers))
		switch {
		case r.Config != nil && allRejected:
			// Keep the new replica count and placement, which the Raft group already has.
			r.Config.Replicas, r.Config.Placement = config.Replicas, config.Placement
			return r.Config, nil //nolint:nilerr // this configuration resolves a.Err
		case invalidSeal: // the replicas were in memory and know no previous configuration
			config.Sealed, config.Discard = false, server.DiscardOld // sealing had forced "discard: new"
			return &config, nil                                      //nolint:nilerr // this configuration resolves a.Err
		}
	}
	return nil, fmt.Errorf("%d of %d replicas responded, without agreement on a previous configuration: %w", len(reports),
		len(a.Peers), a.Err)
}

// countFailedWith returns the number of replicas that have failed, and last ran with the given configuration.
func countFailedWith(reports []replicaReport, config *server.StreamConfig) (n int) {
	for _, r := range reports {
		if r.Failed && sameConfig(config, r.Config) {
			n++
		}
	}
	return n
}
