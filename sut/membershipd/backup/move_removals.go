package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file keeps a move from undoing a deletion or a purge that plain nats-server has confirmed.
//
// Plain nats-server cannot refuse those requests for a while: deny_delete, deny_purge and a seal are all permanent, and
// a failed move must leave the source as it was. So the move compares the source's message count with the count at the
// time of the copy. If it differs, the move lists the messages in both clusters, and removes from the target what the
// source no longer has. It repeats that until the count stays the same during a comparison.
//
// This runs before the commit, and again after the target is open, so that it covers the whole command.

var errStillRemoving = errors.New("clients keep deleting its messages at the source: stop them")

// carryRemovals removes the messages from the target that the source has removed since they were copied.
func (r *moveRun) carryRemovals(ctx context.Context, t *transfer) error {
	if t.fenceEnforced {
		return nil
	}
	for round := 0; ; round++ {
		source, err := getStreamWithRetry(ctx, r.From, t.name())
		if err != nil {
			return err
		}
		if source.State.Last < t.copiedLast { // its messages were lost rather than deleted
			return fmt.Errorf("it now ends at %d at the source, instead of %d", source.State.Last, t.copiedLast)
		}
		if source.State.Messages == t.compared.Messages && source.State.Last == t.compared.Last {
			return nil
		}
		if expired, err := r.onlyExpired(ctx, source); expired || err != nil {
			return err
		}
		switch {
		case round > 0 && source.changesByItself(): // its count need never stay the same
			return nil
		case round == copyAttempts:
			return errStillRemoving
		}
		if err := r.removeAtTarget(ctx, t, source); err != nil {
			return fmt.Errorf("repeat the source's deletions at the target: %w", err)
		}
		t.compared = source.State
	}
}

// changesByItself reports whether expiry, acks, schedules or sources can change a fenced stream's message count.
func (s *streamDetails) changesByItself() bool {
	c := s.config
	expires := c.MaxAge > 0 || c.AllowTTL
	return expires || c.Retention != "limits" || s.extraConfig.AllowSchedules || len(c.allOrigins()) > 0
}

// onlyExpired reports whether the source has no gaps, and every message before its first has outlived max_age. That is
// the usual case for a stream with max_age, and spares it a comparison.
func (r *moveRun) onlyExpired(ctx context.Context, source *streamDetails) (bool, error) {
	c, now := source.config, source.State
	if hasGaps := now.Messages != now.Last+1-now.First; hasGaps || c.MaxAge == 0 || c.AllowTTL || now.First <= 1 {
		return false, nil
	}
	newest, err := getMessage(ctx, r.To, c.Name, fields{"seq": now.First - 1})
	if err != nil || newest.Sequence > 0 {
		return time.Since(newest.Time) > c.MaxAge-time.Second, err
	}
	target, err := getStreamWithRetry(ctx, r.To, c.Name)
	return err == nil && target.State.First >= now.First, err
}

// removeAtTarget makes one comparison, and removes the copied messages that the source lacks.
func (r *moveRun) removeAtTarget(ctx context.Context, t *transfer, source *streamDetails) error {
	consumers, err := listConsumerInfos(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	target, err := getStreamWithRetry(ctx, r.To, t.name())
	if err != nil {
		return err
	}
	var atSource []uint64
	if err := new(spool).scan(ctx, r.from, t.name(), noProgress, func(e entry) error {
		atSource = append(atSource, e.Sequence)
		return nil
	}); err != nil {
		return err
	}
	feeds := newConsumerIndex(slices.DeleteFunc(consumers, func(c *consumerInfo) bool { return !c.feedsStream() }))
	removals := newRemovals(source)
	if err := new(spool).scan(ctx, r.to, t.name(), noProgress, func(e entry) error {
		isNew := e.Sequence > t.copiedLast || e.serverGenerated() && e.Timestamp >= target.Created.UnixNano()
		// What the source has made of these messages is not in the copy, so the target must make it again.
		drained := source.config.Retention != "limits" && len(feeds.selecting(e.Name)) > 0
		if isNew || drained || e.isDueSchedule() || containsSeq(atSource, e) {
			removals.keep(e)
		} else {
			removals.remove(e)
		}
		return nil
	}); err != nil {
		return err
	}
	if removals.count > 0 {
		t.note("%d messages were removed at the source during the move, and so at the target too", removals.count)
	}
	return removals.apply(ctx, r.To)
}

// removals collects the requests that remove a set of messages from a stream. It must be given all of the stream's
// messages, in order. It prefers purges, because one purge removes many messages, and a bucket allows no deletions.
type removals struct {
	stream *streamDetails
	count  int

	keptSubjects       map[string]bool
	purgeBefore        uint64            // all messages before this sequence are removed
	purgeSubjectBefore map[string]uint64 // the same for single subjects
	deletions          []uint64
}

func newRemovals(s *streamDetails) *removals {
	return &removals{stream: s, keptSubjects: map[string]bool{}, purgeSubjectBefore: map[string]uint64{}}
}

func (r *removals) keep(e entry) { r.keptSubjects[e.Name] = true }

func (r *removals) remove(e entry) {
	mayPurge, mayDelete := !r.stream.extraConfig.DenyPurge, !r.stream.extraConfig.DenyDelete
	switch {
	case mayPurge && len(r.keptSubjects) == 0:
		r.purgeBefore = e.Sequence + 1
	case mayPurge && !r.keptSubjects[e.Name] && server.IsValidLiteralSubject(e.Name):
		r.purgeSubjectBefore[e.Name] = e.Sequence + 1
	case mayDelete:
		r.deletions = append(r.deletions, e.Sequence)
	default:
		return // no client can have removed it either, so it has expired or was acknowledged
	}
	r.count++
}

func (r *removals) apply(ctx context.Context, c *control.Client) error {
	name := r.stream.config.Name
	if r.purgeBefore > 0 {
		r.purgeSubjectBefore[""] = r.purgeBefore // an empty filter selects all subjects
	}
	if err := inParallel(slices.Collect(maps.Keys(r.purgeSubjectBefore)), func(subject string) error {
		purge := server.JSApiStreamPurgeRequest{Subject: subject, Sequence: r.purgeSubjectBefore[subject]}
		return callWithRetry(ctx, c, "STREAM.PURGE."+name, purge, nil)
	}); err != nil {
		return err
	}
	return inParallel(r.deletions, func(seq uint64) error {
		return retryFor(ctx, responseTimeout, func() error {
			err := callWithin(ctx, attemptTimeout, c, "STREAM.MSG.DELETE."+name, server.JSApiMsgDeleteRequest{Seq: seq}, nil)
			if !refused(err) {
				return err
			}
			// The errors for a message that is already gone differ between releases, so look for the message.
			if m, getErr := getMessage(ctx, c, name, fields{"seq": seq}); getErr != nil || m.Sequence > 0 {
				return err
			}
			return nil
		})
	})
}
