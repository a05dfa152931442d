package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file implements the only way in which a restore or a move deletes a user's stream. Its job
// is to never delete a message that exists nowhere else.
//
// Both commands delete only fenced streams, and only after checking that the stream has no new
// messages. JetStream has no conditional delete, so the stream must not be able to acknowledge a
// message between that check and the deletion:
//
//   - A stream that "restore --replace" deletes is on membershipd, which enforces the fence and
//     refuses the deletion if the fence is gone. Such a stream is never sealed, so a failed restore
//     can always reopen it.
//   - An uploaded copy, or the stream that an earlier move has left behind, may be on plain
//     nats-server, where a client can lift the fence by updating the stream. It is therefore sealed,
//     which no client can undo, and checked once more.
//
// The steps are:
//
//	pause draining -> check -> [seal -> check] -> delete
//
// A stream drains a work queue or interest stream that it mirrors or sources (its origin), because
// the origin drops each message once it is copied. The pause keeps such a message from arriving
// after the check (see drain.go).
//
// A failed upload has no stream to check, and is deleted directly; see deleteFailedUpload.

var (
	// errNotDeleted is wrapped by every refusal to delete a stream.
	errNotDeleted  = errors.New("it is not deleted, because it may have messages that exist nowhere else")
	errFenceLifted = fmt.Errorf("a client has created it or lifted its fence: %w", errNotDeleted)
)

// uploadAbandonTimeout is the time after which nats-server has given up on an upload whose client
// is gone.
const uploadAbandonTimeout = chunkTimeout + time.Second

// A savedExtent says which messages of a stream also exist elsewhere.
type savedExtent struct {
	lastSeq uint64
	// lastTime is the timestamp of the last message in the upload that created the stream. It is
	// zero if it is unknown, or if the stream is not an uploaded copy.
	lastTime time.Time
}

// A streamDeletion deletes one fenced stream.
type streamDeletion struct {
	client *control.Client
	name   string
	// check returns an error that wraps errNotDeleted unless its argument is the fenced stream that the
	// caller means to delete. Otherwise it returns which of the stream's messages also exist
	// elsewhere.
	check func(*streamDetails) (savedExtent, error)

	// isOriginal is set if the stream is one that a restore replaces, rather than a copy.
	isOriginal bool
	// mayBeFailedUpload is set if the name may be held by a failed upload, for which no node
	// responds.
	mayBeFailedUpload bool
	// fenceSubject is one of that upload's fenced subjects, or "" if the stream has no subjects.
	fenceSubject string
}

// run deletes the stream, and returns nil once it is gone. Every retry starts with the checks: a
// delete request that got no response may have succeeded, and a client may have created a new
// stream since.
func (d streamDeletion) run(ctx context.Context) error {
	began := time.Now()
	return retry(ctx, func() error {
		s, err := getStream(ctx, d.client, d.name)
		switch {
		case err == nil:
			err = d.attempt(ctx, s)
		case d.mayBeFailedUpload && !denied(err):
			err = d.deleteFailedUpload(ctx, err, began)
		}
		if notFound(err) {
			return nil
		}
		return err
	})
}

// attempt goes once through the steps described at the top of this file. s is the stream as it was
// just fetched.
func (d streamDeletion) attempt(ctx context.Context, s *streamDetails) (err error) {
	extent, err := d.check(s)
	if err != nil {
		return err
	}
	drained, err := s.config.drainedOrigins(ctx, d.client)
	if err != nil {
		return err
	}
	if len(s.config.Subjects) == 0 && len(drained) == 0 {
		return d.delete(ctx) // it can only have copies of its origins' messages
	}
	savedSeq, err := d.lastSavedSeq(ctx, s, extent, drained)
	if err != nil {
		return err
	}
	drainingStopped := s.config.pauseDraining(ctx, d.client, drained)
	if len(drained) > 0 {
		// Undo the pause on return, but only for an uploaded copy. A restore has already paused an original before
		// saving it, and resumes it at the end of the run.
		if !d.isOriginal {
			defer func(c config) { err = errors.Join(err, c.resumeDraining(ctx, d.client, drained)) }(s.config)
		}
		// Fetch the stream again, to include the messages that arrived before the pause.
		if s, err = getStreamWithRetry(ctx, d.client, d.name); err != nil {
			return err
		}
		if _, err := d.check(s); err != nil {
			return err
		}
	}
	if err := d.checkNoNewMessages(ctx, s, savedSeq, drained); err != nil {
		return err
	}
	if unreachable := drainingStopped && len(s.config.Subjects) == 0; unreachable || d.isOriginal {
		return d.delete(ctx)
	}
	return d.sealAndDelete(ctx, s, savedSeq, drained)
}

func (d streamDeletion) delete(ctx context.Context) error {
	if d.isOriginal {
		return send(ctx, d.client, apiRequest("STREAM.DELETE."+d.name, fence.Replace, nil), nil)
	}
	return deleteStream(ctx, d.client, d.name)
}

// sealAndDelete seals s, makes the deciding check that it has no new messages after savedSeq, and
// deletes it.
func (d streamDeletion) sealAndDelete(ctx context.Context, s *streamDetails, savedSeq uint64, drained []origin) error {
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave the stream sealed
	if err := s.seal(ctx, d.client); err != nil {
		return fmt.Errorf("seal it: %w", err)
	}
	sealed, err := getStreamWithRetry(ctx, d.client, d.name)
	if err != nil {
		return err
	}
	// The stamp names the run that set the fence, so another stamp means that the fence is not ours.
	if sealed.stamp != s.stamp || sealed.fenceLifted {
		return errFenceLifted
	}
	if err := d.checkNoNewMessages(ctx, sealed, savedSeq, drained); err != nil {
		if sealed.config.Sealed && !s.config.Sealed {
			err = fmt.Errorf("%w, and it is now sealed", err)
		}
		return err
	}
	return d.delete(ctx)
}

// lastSavedSeq returns the sequence up to which the messages of s also exist elsewhere.
//
// That is less than extent.lastSeq if an upload broke off. nats-server activates the partial
// stream, whose new messages get the sequences of the messages that never arrived. For example, if
// 41 of 100 messages were uploaded, the first message drained from a work queue gets sequence 42.
// Only its timestamp tells it from an uploaded message.
func (d streamDeletion) lastSavedSeq(ctx context.Context, s *streamDetails, extent savedExtent,
	drained []origin) (uint64, error) {
	last := min(extent.lastSeq, s.State.Last)
	isCopy := s.inStage(fence.Restoring) || s.inStage(fence.Arriving) // uploaded by a restore or a move
	if !isCopy || len(drained) == 0 {
		return last, nil
	}
	// Neither time is enough by itself. A mirror keeps its origin's timestamps, so a new message
	// can be older than the copy. And lastTime may be unknown, or come from a clock that is ahead.
	uploadedUntil := s.Created
	if !extent.lastTime.IsZero() && extent.lastTime.Before(uploadedUntil) {
		uploadedUntil = extent.lastTime
	}
	return lastSeqUntil(ctx, d.client, d.name, last, uploadedUntil)
}

// lastSeqUntil returns the sequence of the stream's last message that is not newer than until, but
// at most last. It uses a binary search, because nats-server 2.10 cannot get a message by time.
func lastSeqUntil(ctx context.Context, c *control.Client, stream string, last uint64, until time.Time) (uint64, error) {
	for low := uint64(0); low < last; {
		middle := low + (last-low+1)/2
		m, err := getMessage(ctx, c, stream, fields{"seq": middle, "next_by_subj": ">"})
		if err != nil {
			return 0, err
		}
		// m is the first message at or after middle. Sequence 0 means that there is none.
		if m.Sequence == 0 || m.Time.After(until) {
			last = middle - 1
		} else {
			low = middle
		}
	}
	return last, nil
}

// checkNoNewMessages fails if s has a message after savedSeq that would be lost with the
// stream. Messages that the server can generate again do not count, unless they come from a drained
// origin.
func (d streamDeletion) checkNoNewMessages(ctx context.Context, s *streamDetails, savedSeq uint64,
	drained []origin,
) error {
	return fetchMessages(ctx, d.client, d.name, savedSeq+1, s.State.Last, func(e entry) error {
		drainedOrigin := s.config.drainedFrom(e, drained)
		switch {
		case drainedOrigin != "" && d.isOriginal:
			return fmt.Errorf("message %d has come from %s, whose publishers must stop first: %w", e.Sequence, drainedOrigin,
				errNotDeleted)
		case drainedOrigin == "" && e.serverGenerated():
			return nil
		}
		return fmt.Errorf("message %d is new: %w", e.Sequence, errNotDeleted)
	})
}

// seal makes the stream reject all messages permanently. It does nothing for a stream that allows
// schedules or counters, which nats-server cannot seal; only the fence protects such a stream.
func (s *streamDetails) seal(ctx context.Context, c *control.Client) error {
	if s.config.Sealed || s.extraConfig.AllowSchedules || s.extraConfig.AllowCounter {
		return nil
	}
	changes := fields{"sealed": true}
	if s.extraConfig.MarkerTTL > 0 { // delete markers need rollups, which a seal forbids
		changes["subject_delete_marker_ttl"] = 0
	}
	config, err := changes.set(s.RawConfig)
	if err != nil {
		return err
	}
	// No retry here: by then the request could seal another stream of the same name.
	return callWithin(ctx, attemptTimeout, c, "STREAM.UPDATE."+s.config.Name, config, nil)
}

// deleteFailedUpload frees a stream name after its info request has failed with infoErr.
//
// A cluster keeps the stream assignment of a failed upload, even if no node has the stream.
// membershipd usually removes that assignment by itself, after which a client can take the name. To
// avoid racing with that, deleteFailedUpload asks for a retry until uploadAbandonTimeout has passed
// since began.
func (d streamDeletion) deleteFailedUpload(ctx context.Context, infoErr error, began time.Time) error {
	assigned, err := isAssignedWithSubject(ctx, d.client, d.name, d.fenceSubject)
	switch {
	case err != nil:
		return err
	case !assigned:
		return infoErr
	case time.Since(began) < uploadAbandonTimeout:
		return retryableError{infoErr} // makes run retry
	}
	return deleteStream(ctx, d.client, d.name)
}

// isAssignedWithSubject reports whether the named stream is configured with fenceSubject or, if
// fenceSubject is "", whether it exists at all. It asks the meta leader, so the stream needs no
// leader.
func isAssignedWithSubject(ctx context.Context, c *control.Client, name, fenceSubject string) (bool, error) {
	names, err := streamsWith(ctx, c, fenceSubject)
	if err != nil || !slices.Contains(names, name) {
		return false, err
	}
	if fenceSubject == "" {
		return true, nil
	}
	// An unfenced stream can also match fenceSubject, through a wildcard. Unlike a fenced stream,
	// it then matches a different first token too.
	names, err = streamsWith(ctx, c, "_"+fenceSubject)
	return err == nil && !slices.Contains(names, name), err
}

// awaitUploadAbandoned waits until nats-server has given up on the upload of a run that was killed
// before the given time. If the stream were deleted sooner, the receiving node would find its files
// missing and restart.
func awaitUploadAbandoned(ctx context.Context, killedBefore time.Time) error {
	await.Sleep(ctx, time.Until(killedBefore.Add(uploadAbandonTimeout)))
	return ctx.Err()
}
