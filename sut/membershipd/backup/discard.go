package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file has the only way in which a restore or a move deletes a user's stream.
//
// JetStream has no conditional delete, so a stream could acknowledge a message between a check and
// the deletion. Both commands therefore delete only fenced streams, which no publisher reaches. But
// a client can lift a fence at any time by updating the stream, as many applications do when they
// start. So the stream is also sealed, which no client can undo, and checked once more:
//
//	pause draining -> check -> seal -> check -> delete
//
// The second check decides. The first check keeps a stream that is in use from being sealed, and the
// pause (see drain.go) keeps the stream's own sources from adding a message between the checks.

var (
	// errKept is the reason for every refusal to delete a stream.
	errKept        = errors.New("it is not deleted, because it may have messages that exist nowhere else")
	errFenceLifted = fmt.Errorf("a client has created it or lifted its fence: %w", errKept)
)

// abandonAfter is the time by which nats-server has given up an upload whose client is gone.
const abandonAfter = stall + time.Second

// A disposal deletes one fenced stream.
type disposal struct {
	client *control.Client
	name   string
	// check returns an error that wraps errKept unless the stream is the fenced one that is meant.
	// Otherwise it returns the sequence up to which the stream's messages also exist elsewhere.
	check func(*site) (saved uint64, err error)

	// original means that the stream is the user's, and no copy. It is not sealed while it may be draining.
	original bool
	// uploaded means that the name may be held by a failed upload, for which no node answers.
	uploaded bool
	// fenceSubject is a subject of that upload, or "" if the stream has no subjects.
	fenceSubject string
}

// run returns nil once the stream is gone. Every retry starts with the checks: a delete request that
// got no answer may have succeeded, and a client may have created a new stream since.
func (d disposal) run(ctx context.Context) error {
	began := time.Now()
	return insist(ctx, func() error {
		s, err := glimpse(ctx, d.client, d.name)
		switch {
		case err == nil:
			err = d.sealAndDelete(ctx, s)
		case d.uploaded && !denied(err):
			err = d.deleteFailedUpload(ctx, err, began)
		}
		if notFound(err) {
			return nil
		}
		return err
	})
}

func (d disposal) sealAndDelete(ctx context.Context, s *site) (err error) {
	saved, err := d.check(s)
	if err != nil {
		return err
	}
	saved = min(saved, s.State.Last) // a partial copy would give a new message a lower sequence
	drained, err := s.config.drainedOrigins(ctx, d.client)
	if err != nil {
		return err
	}
	if len(s.config.Subjects) == 0 && len(drained) == 0 {
		return deleteStream(ctx, d.client, d.name) // it can only have copies of its origins' messages
	}
	stopped := s.config.pauseDraining(ctx, d.client, drained)
	if len(drained) > 0 {
		if !d.original { // a restore has paused an original before saving it, and resumes it at the end
			defer func(c config) { err = errors.Join(err, c.resumeDraining(ctx, d.client, drained)) }(s.config)
		}
		if s, err = visit(ctx, d.client, d.name); err != nil {
			return err
		}
		if _, err := d.check(s); err != nil {
			return err
		}
	}
	if err := d.checkMessages(ctx, s, saved, drained); err != nil {
		return err
	}
	onlyCopies := len(s.config.Subjects) == 0
	if stopped && onlyCopies || !stopped && d.original {
		return deleteStream(ctx, d.client, d.name)
	}
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave the stream sealed
	if err := s.seal(ctx, d.client); err != nil {
		return fmt.Errorf("seal it: %w", err)
	}
	sealed, err := visit(ctx, d.client, d.name)
	if err != nil {
		return err
	}
	if sealed.stamp != s.stamp || sealed.exposed {
		return errFenceLifted
	}
	if err := d.checkMessages(ctx, sealed, saved, drained); err != nil {
		if sealed.config.Sealed && !s.config.Sealed {
			err = fmt.Errorf("%w, and it is now sealed", err)
		}
		return err
	}
	return deleteStream(ctx, d.client, d.name)
}

// checkMessages fails if the stream has a message after the saved ones that the server cannot make again.
func (d disposal) checkMessages(ctx context.Context, s *site, saved uint64, drained []origin) error {
	return fetch(ctx, d.client, d.name, saved+1, s.State.Last, func(e entry) error {
		from := s.config.drainedFrom(e, drained)
		switch {
		case from != "" && d.original:
			return fmt.Errorf("message %d has come from %s, whose publishers must stop first: %w", e.Sequence, from,
				errKept)
		case from == "" && e.derived():
			return nil
		}
		return fmt.Errorf("message %d is new: %w", e.Sequence, errKept)
	})
}

// seal makes the stream refuse every message for good. nats-server cannot seal a stream that allows
// schedules or counters, so such a stream has only its fence.
func (s *site) seal(ctx context.Context, c *control.Client) error {
	if s.config.Sealed || s.more.AllowSchedules || s.more.AllowCounter {
		return nil
	}
	changes := fields{"sealed": true}
	if s.more.MarkerTTL > 0 { // delete markers need rollups, which a seal forbids
		changes["subject_delete_marker_ttl"] = 0
	}
	config, err := changes.set(s.Raw)
	if err != nil {
		return err
	}
	// No retry here: by then the request could seal another stream of the same name.
	return callWithin(ctx, glance, c, "STREAM.UPDATE."+s.config.Name, config, nil)
}

// deleteFailedUpload frees a name for which the request for the stream's info has failed with infoErr.
// A cluster keeps the assignment of a failed upload, although no node may have the stream. membershipd
// usually removes that assignment by itself, after which a client can take the name. So it gets time
// to do that first.
func (d disposal) deleteFailedUpload(ctx context.Context, infoErr error, began time.Time) error {
	assigned, err := assignedWith(ctx, d.client, d.name, d.fenceSubject)
	switch {
	case err != nil:
		return err
	case !assigned:
		return infoErr
	case time.Since(began) < abandonAfter:
		return again{infoErr}
	}
	return deleteStream(ctx, d.client, d.name)
}

// assignedWith reports whether the stream is configured with that fence subject or, if the subject is
// "", whether the stream exists. The meta leader answers, so the stream needs no leader.
func assignedWith(ctx context.Context, c *control.Client, name, fenceSubject string) (bool, error) {
	names, err := streamsWith(ctx, c, fenceSubject)
	if err != nil || !slices.Contains(names, name) {
		return false, err
	}
	if fenceSubject == "" {
		return true, nil
	}
	names, err = streamsWith(ctx, c, "_"+fenceSubject) // a wildcard of an unfenced stream matches this, too
	return err == nil && !slices.Contains(names, name), err
}

// awaitAbandoned waits until nats-server has given up the upload of a run that was killed before the
// given time. If the stream is deleted sooner, the receiving node finds its files missing, and restarts.
func awaitAbandoned(ctx context.Context, killedBefore time.Time) error {
	await.Sleep(ctx, time.Until(killedBefore.Add(abandonAfter)))
	return ctx.Err()
}
