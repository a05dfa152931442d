package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file keeps a move from undoing a deletion or a purge that plain nats-server has confirmed.
//
// Plain nats-server cannot refuse those requests for a while: deny_delete, deny_purge and a seal are all permanent, and
// a failed move must leave the source as it was. So the move compares the source's message count with the count at the
// time of the copy. If it differs, the move lists the messages in both clusters, and removes from the target what the
// source no longer has. It repeats that until the count stays the same during a comparison.
//
// A missing message is evidence of a deletion only if the server that sent the copy is known to be still running and
// leading. After an election or a restart, the replica may be damaged, and the target may have the only good copy.
//
// This runs before the commit, and again after the target is open, so that it covers the whole command.

var (
	errStillRemoving = errors.New("clients keep deleting its messages at the source: stop them")
	errLeadersDiffer = errors.New("messages are missing at the source, and its leader may have changed or restarted " +
		"since the copy: stop the clients that delete its messages, or repair that replica if there are none")
)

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
			return fmt.Errorf("apply the source's deletions at the target: %w", err)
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
	removals, err := r.findRemovals(ctx, t, source)
	if err != nil {
		return err
	}
	if removals.unexplained > 0 {
		return errLeadersDiffer
	}
	if t.removed += uint64(removals.count); removals.count > 0 {
		r.reportStep(t.name(), fmt.Sprintf("applies %s at the target", english.Plural(removals.count, "removal", "")))
	}
	return removals.apply(ctx, r.To)
}

// findRemovals compares the messages in both clusters, and changes nothing.
func (r *moveRun) findRemovals(ctx context.Context, t *transfer, source *streamDetails) (*removals, error) {
	target, err := getStreamWithRetry(ctx, r.To, t.name())
	if err != nil {
		return nil, err
	}
	list, err := r.listSource(ctx, t)
	if err != nil {
		return nil, err
	}
	var interested []*consumerInfo // at the target
	if source.config.Retention == "interest" {
		if interested, err = listConsumerInfos(ctx, r.To, t.name()); err != nil {
			return nil, err
		}
	}
	targetConsumers := newConsumerIndex(interested)
	removals := newRemovals(source)
	return removals, new(spool).scan(ctx, r.to, t.name(), noProgress, func(e entry) error {
		isNew := e.Sequence > t.copiedLast || e.serverGenerated() && e.Timestamp >= target.Created.UnixNano()
		firedInVain := isNew && list.hasCancelled(target.copiedScheduleOf(e))
		switch {
		case isNew && !firedInVain, !isNew && (containsSeq(list.sequences, e) || list.hasUsed(e)):
			removals.keep(e)
		case list.lacksOneOf(targetConsumers.selecting(e.Name), e):
			removals.keep(e)
		case list.sameLeader, e.expired(time.Now(), source.config):
			removals.remove(e)
		case list.mayBeAcked(e): // to deliver it again is harmless
			removals.keep(e)
		default:
			removals.keep(e)
			removals.unexplained++
		}
		return nil
	})
}

// copiedScheduleOf returns the subject of the copied schedule that has generated e in the stream at the target, or "".
// Once the stream is open, it may have other schedules. A message from an origin keeps the header of a schedule there.
func (s *streamDetails) copiedScheduleOf(e entry) string {
	if fromOrigin := s.config.Mirror != nil || e.hasHeader(server.JSStreamSource); fromOrigin {
		return ""
	}
	if !s.extraConfig.AllowSchedules || !s.inStage(fence.Arriving) {
		return ""
	}
	return e.header(server.JSScheduler)
}

// A sourceListing says what has become of a stream's copied messages at the source.
type sourceListing struct {
	sequences  []uint64
	schedules  map[string]bool // the subjects of the remaining schedules
	fired      map[string]bool // the subjects of the schedules that have fired since the copy
	consumers  consumerIndex   // none unless their acks remove messages
	ackFloors  map[string]uint64
	sameLeader bool // the process that sent the copy is known to have sent this listing
}

func (r *moveRun) listSource(ctx context.Context, t *transfer) (*sourceListing, error) {
	list := &sourceListing{schedules: map[string]bool{}, fired: map[string]bool{}, ackFloors: t.ackFloors}
	scanned := new(spool)
	if err := scanned.scan(ctx, r.from, t.name(), noProgress, func(e entry) error {
		list.sequences = append(list.sequences, e.Sequence)
		if e.hasHeader(server.JSSchedulePattern) {
			list.schedules[e.Name] = true
		}
		return nil
	}); err != nil {
		return nil, err
	}
	after, err := getStreamWithRetry(ctx, r.From, t.name())
	if err != nil {
		return nil, err
	}
	currentID := leaderID(ctx, r.From, after)
	list.sameLeader = t.wasCopiedFrom(scanned.before, currentID) && t.wasCopiedFrom(after, currentID)
	var consumers []*consumerInfo
	if after.config.Retention != "limits" {
		if consumers, err = listConsumerInfos(ctx, r.From, t.name()); err != nil {
			return nil, err
		}
	}
	if list.consumers = newConsumerIndex(consumers); !after.extraConfig.AllowSchedules {
		return list, nil
	}
	// A schedule disappears only after its message is stored, so this finds the message of each one that the scan missed.
	return list, fetchMessages(ctx, r.From, t.name(), t.copiedLast+1, after.State.Last, func(e entry) error {
		list.fired[e.header(server.JSScheduler)] = true
		return nil
	})
}

// hasUsed reports whether the source has made something of e that the copy lacks, so that the target must make it
// again: e is a schedule that has fired, or another stream may have drained e since the copy.
func (l *sourceListing) hasUsed(e entry) bool {
	wasWaiting := func(c *consumerInfo) bool { return c.feedsStream() && e.Sequence > l.ackFloors[c.Name] }
	return e.isDueSchedule() && l.fired[e.Name] || slices.ContainsFunc(l.consumers.selecting(e.Name), wasWaiting)
}

// lacksOneOf reports whether one of these consumers of the target no longer selects e at the source. An interest stream
// then drops e although nobody has deleted it, and the target's consumer still needs it.
func (l *sourceListing) lacksOneOf(atTarget []*consumerInfo, e entry) bool {
	return slices.ContainsFunc(atTarget, func(c *consumerInfo) bool {
		sameName := func(other *consumerInfo) bool { return other.Name == c.Name }
		return c.transferable() && !slices.ContainsFunc(l.consumers.selecting(e.Name), sameName)
	})
}

func (l *sourceListing) mayBeAcked(e entry) bool {
	return slices.ContainsFunc(l.consumers.selecting(e.Name), func(c *consumerInfo) bool {
		return c.Delivered.Stream >= e.Sequence
	})
}

// hasCancelled reports whether the schedule with this subject is gone without having fired.
func (l *sourceListing) hasCancelled(schedule string) bool {
	return schedule != "" && !l.schedules[schedule] && !l.fired[schedule]
}

// removals collects the requests that remove a set of messages from a stream. It must be given all of the stream's
// messages, in order. It prefers purges, because one purge removes many messages, and a bucket allows no deletions.
type removals struct {
	stream *streamDetails
	count  int
	// unexplained counts the messages that the source lacks, but that no client is known to have deleted.
	unexplained int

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
			request := server.JSApiMsgDeleteRequest{Seq: seq, NoErase: true} // erasing would rewrite a block each time
			err := callWithin(ctx, attemptTimeout, c, "STREAM.MSG.DELETE."+name, request, nil)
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
