package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// A move transfers streams from a source cluster (r.From) to a target cluster (r.To). It first makes a plan, with one
// transfer for each stream. This file implements the steps that change a stream's stage: fence, commit and open, and
// their rollback. See [Move] for the order.
//
// A fence is a prefix on a stream's subjects that keeps publishers away, and a stamp in the description names the
// stage and the run (fence.go). At the source cluster, a stream goes from Serving (no fence) to Leaving, and to Left
// at the commit. Its copy at the target cluster is Arriving until it is opened.
//
// Another move, or a client of plain nats-server, can overwrite a fence. So the steps fetch the stream again and check
// its stamp, rather than rely on what the plan found (t.atSource and t.atTarget).

var errFenceChanged = errors.New("its fence was changed: stop clients that update the stream, and other moves")

// notDeletedAdvice is appended to errors about a stream at the target that holds messages which exist
// nowhere else.
const notDeletedAdvice = "save them and delete the stream at the target, or leave it out with --skip"

// errTargetFenceLifted wraps errNotDeleted, the refusal to delete messages that may exist nowhere else.
var errTargetFenceLifted = fmt.Errorf("a client has lifted the fence of its copy at the target: %w; %s", errNotDeleted,
	notDeletedAdvice)

func (r *moveRun) stamp(s fence.Stage) fence.Stamp {
	return fence.Stamp{Stage: s, RunID: r.id, Since: r.fencedAt, Frozen: true}
}

// fence stops publishing at the source. An interrupt does not cancel the update, because it might
// then take effect after the rollback.
func (r *moveRun) fence(ctx context.Context, t *transfer) error {
	uncancelled := context.WithoutCancel(ctx)
	err := retryFor(ctx, responseTimeout, func() error {
		if err := r.setFence(uncancelled, t); err != nil || !t.needsGuard() {
			return err
		}
		switch err := createGuard(uncancelled, r.From, t.atSource); {
		case hasCode(err, server.JSStreamSubjectOverlapErr): // a client has declared the stream since the update
			return retryableError{err}
		case err != nil:
			return fmt.Errorf("create stream %s, which keeps clients from reopening it: %w", guardName(t.name()), err)
		}
		// A 2.10 cluster checks a declaration only against the streams that it has finished creating, so one may have
		// slipped past the guard. This update is applied after it.
		return r.setFence(uncancelled, t)
	})
	if err != nil {
		return fmt.Errorf("fence it: %w", err)
	}
	if t.fenceEnforced {
		r.publishes.watch(t.atSource, rejectPublishes)
	} else {
		r.publishes.watch(t.atSource, onlyCount)
	}
	r.reportStep(t.name(), "fenced")
	return nil
}

func (r *moveRun) setFence(ctx context.Context, t *transfer) error {
	s, err := getStream(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	if !s.inStage(fence.Serving) && !r.ownsFence(s, t.atSource) {
		return errFenceChanged
	}
	if err := s.update(ctx, r.From, s.fenceChanges(r.stamp(fence.Leaving))); err != nil {
		return err
	}
	t.atSource = s
	return nil
}

// settle waits until the source has stored the publishes that it accepted before the fence. Plain nats-server cannot
// confirm that, so there it waits until the stream stops growing. That only saves a second copy: checkSourceUnchanged
// decides whether the copy is complete.
func (r *moveRun) settle(ctx context.Context, t *transfer) error {
	if t.fenceEnforced {
		return awaitSettled(ctx, r.From, t.name())
	}
	last := t.atSource.State.Last
	for began := time.Now(); time.Since(began) < rejectionGrace; await.Sleep(ctx, pollInterval) {
		s, err := getStreamWithRetry(ctx, r.From, t.name())
		if err != nil || s.State.Last == last {
			return err
		}
		last = s.State.Last
	}
	return nil
}

// pause stops deliveries at the source, if its nats-server can pause consumers.
func (r *moveRun) pause(ctx context.Context, t *transfer) error {
	if !r.from.versionAtLeast(versionConsumerPause) {
		return nil
	}
	return pauseConsumers(ctx, r.From, t.name())
}

// awaitAcks returns a step that waits until the stream's consumers have no pending acks, or until
// the deadline. Reaching the deadline is not an error: the target redelivers the pending messages.
func (r *moveRun) awaitAcks(deadline time.Time) transferStep {
	return func(ctx context.Context, t *transfer) error {
		for time.Now().Before(deadline) && await.Sleep(ctx, ackPollInterval) {
			consumers, err := listConsumerInfos(ctx, r.From, t.name())
			if err != nil || !slices.ContainsFunc(consumers, func(c *consumerInfo) bool { return c.NumAckPending > 0 }) {
				return err
			}
		}
		return ctx.Err()
	}
}

// serverGenerated reports whether the server created the message rather than a publisher: it is a
// sourced message, a delete marker or a scheduled message. A copy of the stream generates these as
// well.
func (e entry) serverGenerated() bool {
	return slices.ContainsFunc([]string{server.JSStreamSource, server.JSMarkerReason, server.JSScheduler}, e.hasHeader)
}

// ownsFence reports whether the stream is fenced with this run's stamp, or with the stamp that the plan
// found. planned may be nil.
func (r *moveRun) ownsFence(current, planned *streamDetails) bool {
	if current.inStage(fence.Serving) {
		return false
	}
	return current.stamp.RunID == r.id || (planned != nil && current.stamp == planned.stamp)
}

// commit marks the stream at the source as "left". It keeps the run ID in the stamp, by which a
// later run matches the stream with its verified copy.
func (r *moveRun) commit(ctx context.Context, t *transfer) error {
	current, err := getStreamWithRetry(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	if !r.ownsFence(current, t.atSource) || current.fenceLifted {
		return errFenceChanged
	}
	current.stamp.Stage = fence.Left
	if err := current.update(ctx, r.From, current.fenceChanges(current.stamp)); err != nil {
		return err
	}
	r.reportStep(t.name(), "committed")
	return nil
}

// openAtTarget resumes the consumers at the target and lifts the fence. The stamp is removed last, so that
// a later run can tell that the stream is unfinished.
func (r *moveRun) openAtTarget(ctx context.Context, t *transfer) error {
	s, err := getStreamWithRetry(ctx, r.To, t.name())
	if err != nil {
		return err
	}
	if err := resumeConsumers(ctx, r.To, t.name()); err != nil {
		return err
	}
	if err := deleteGuard(ctx, r.To, t.name()); err != nil { // of the move that took the stream away from there
		return err
	}
	changes := s.fenceChanges(fence.Stamp{})     // the zero stamp lifts the fence
	changes["sealed"] = t.atSource.config.Sealed // an earlier release uploaded the copy without its seal
	if err := s.update(ctx, r.To, changes); err != nil {
		return err
	}
	r.reportStep(t.name(), "open at the target")
	return nil
}

// unfence resumes the consumers at the source, deletes the guard and lifts the fence.
func (r *moveRun) unfence(ctx context.Context, t *transfer) error {
	s, err := getStreamWithRetry(ctx, r.From, t.name())
	switch {
	case notFound(err): // a client has deleted it
		return deleteGuard(ctx, r.From, t.name())
	case err != nil:
		return err
	case !s.inStage(fence.Serving) && !r.ownsFence(s, t.atSource): // another run has taken over
		return errFenceChanged
	}
	if err := resumeConsumers(ctx, r.From, t.name()); err != nil {
		return err
	}
	r.publishes.unwatch(s.config)
	if err := deleteGuard(ctx, r.From, t.name()); err != nil || s.inStage(fence.Serving) {
		return err
	}
	return s.update(ctx, r.From, s.fenceChanges(fence.Stamp{}))
}

// errNotOurs marks a stream at the target that the move has no reason to delete.
var errNotOurs = fmt.Errorf("it is not a copy of this move: %w", errNotDeleted)

// deleteTargetCopy deletes the unfinished copy at the target and, with Replace, the fenced stream that an
// earlier move left there. It leaves any other stream of that name alone.
func (r *moveRun) deleteTargetCopy(ctx context.Context, t *transfer) error {
	// An earlier run that left the source fenced (t.killedRunID) may have been killed in the middle of an upload, which a
	// cluster needs time to give up on.
	killedUpload := t.killedRunID != "" && !t.atTarget.inStage(fence.Left) && r.To.Conn().ConnectedClusterName() != ""
	if killedUpload {
		names, err := StreamNames(ctx, r.To)
		if err == nil && slices.Contains(names, t.name()) {
			err = awaitUploadAbandoned(ctx, r.startedAt)
		}
		if err != nil {
			return err
		}
	}
	err := streamDeletion{
		client:            r.To,
		name:              t.name(),
		check:             func(s *streamDetails) (savedExtent, error) { return r.checkDiscard(t, s) },
		mayBeFailedUpload: t.uploaded || killedUpload,
		fenceSubject:      t.atSource.config.fenceSubject(fence.Arriving),
	}.run(ctx)
	switch {
	case errors.Is(err, errNotOurs):
		return nil
	case errors.Is(err, errNotDeleted) && !errors.Is(err, errTargetFenceLifted):
		return fmt.Errorf("at the target: %w; %s", err, notDeletedAdvice)
	}
	return err
}

// checkDiscard decides whether the move may delete s, the stream as the target has it now. If so, it
// returns up to where the messages of s also exist at the source.
func (r *moveRun) checkDiscard(t *transfer, s *streamDetails) (savedExtent, error) {
	ours := r.ownsFence(s, t.atTarget) || s.stamp.RunID == t.killedRunID
	switch {
	// What an earlier move left behind is deleted only with Replace, and only if the plan has seen it.
	case s.inStage(fence.Left) && (!r.Replace || !ours || t.atTarget == nil):
		return savedExtent{}, errNotOurs
	// Publishers can reach the stream, so it may have new messages.
	case s.fenceLifted, s.inStage(fence.Serving) && t.uploaded:
		return savedExtent{}, errTargetFenceLifted
	case s.inStage(fence.Left):
		return savedExtent{lastSeq: t.atTarget.State.Last}, nil // checkReplaced has checked these messages
	case !s.inStage(fence.Arriving) || !ours:
		return savedExtent{}, errNotOurs
	case t.spool != nil && t.spool.state.Last > t.atSource.State.Last: // it was read after a client had lifted the fence
		return savedExtent{lastSeq: t.spool.state.Last, lastTime: t.spool.state.LastTime}, nil
	}
	return savedExtent{lastSeq: t.atSource.State.Last, lastTime: t.atSource.State.LastTime}, nil
}
