package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
)

var errUnfenced = errors.New("its fence was changed: stop clients that update the stream, and other moves")

// keptAdvice ends the errors about a stream at the target that is not deleted.
const keptAdvice = "save them and delete the stream at the target, or leave it out with --skip"

var errExposed = fmt.Errorf("a client has lifted the fence of its copy at the target: %w; %s", errKept, keptAdvice)

func (r *moving) stamp(s stage) stamp { return stamp{stage: s, id: r.id, since: r.fenced} }

// fence ends publishing at the source. An interrupt does not cut the update short, because it might
// then take effect after the move was taken back.
func (r *moving) fence(ctx context.Context, t *transfer) error {
	s, err := visit(ctx, r.From, t.name())
	if err == nil && s.stamp != t.source.stamp {
		err = errUnfenced
	}
	if err == nil {
		err = s.update(context.WithoutCancel(ctx), r.From, s.stamped(r.stamp(leaving)))
	}
	if err != nil {
		return fmt.Errorf("fence it: %w", err)
	}
	t.source = s
	r.step(t.name(), "fenced")
	return nil
}

// pause ends deliveries at the source.
func (r *moving) pause(ctx context.Context, t *transfer) error {
	if !r.from.runs(sincePause) {
		return nil
	}
	return pauseReaders(ctx, r.From, t.name())
}

// awaitAcks gives the clients a moment to acknowledge what they have.
func (r *moving) awaitAcks(until time.Time) transferStep {
	return func(ctx context.Context, t *transfer) error {
		for time.Now().Before(until) && await.Sleep(ctx, movePoll) {
			all, err := readersOf(ctx, r.From, t.name())
			if err != nil || !slices.ContainsFunc(all, func(c *reader) bool { return c.Unacknowledged > 0 }) {
				return err
			}
		}
		return ctx.Err()
	}
}

// checkFence makes sure that the source has nothing that the copy lacks. A message that was on its
// way at the time of the fence may have been stored late.
func (r *moving) checkFence(ctx context.Context, t *transfer) error {
	s, err := visit(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	if s.stamp.id != r.id || s.exposed {
		return errUnfenced
	}
	now, err := readersOf(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	for _, c := range now {
		switch copied := readerNamed(t.consumers, c.Name); {
		case copied == nil && c.config.Durable != "" && c.moves():
			return fmt.Errorf("consumer %s was created during the copy", c.Name)
		case copied != nil && c.Unacknowledged < copied.Unacknowledged:
			t.notes = append(t.notes, fmt.Sprintf("consumer %s/%s: gets acknowledged messages again: %d acks came "+
				"after --ack-wait", t.name(), c.Name, copied.Unacknowledged-c.Unacknowledged))
		}
	}
	if r.copiesInterest(t) && (s.State.Last > t.copy.state.Last || s.lags()) {
		return errors.New("it is still copying its origin")
	}
	if s.config.Mirror != nil {
		return nil
	}
	return fetch(ctx, r.From, t.name(), t.copy.state.Last+1, s.State.Last, func(e entry) error {
		if !e.derived() || t.alreadyCopied(e) {
			return fmt.Errorf("message %d arrived during the copy", e.Sequence)
		}
		return nil
	})
}

// copiesInterest reports whether the stream cannot catch up at the target: its origin drops there
// what it has kept for this stream alone.
func (r *moving) copiesInterest(t *transfer) bool {
	return slices.ContainsFunc(r.fresh, func(o *transfer) bool {
		return o.source.config.Retention == "interest" && t.source.config.copies(o.source.config)
	})
}

// derived reports whether the server has made the message from another one. The target does the same.
func (e entry) derived() bool {
	return slices.ContainsFunc([]string{server.JSStreamSource, server.JSMarkerReason, server.JSScheduler}, e.hasHeader)
}

// owns reports whether a stream has the stamp of this run, or the one that the plan found.
func (r *moving) owns(now, planned *site) bool {
	return !now.is(serving) && (now.stamp.id == r.id || planned != nil && now.stamp == planned.stamp)
}

func (r *moving) commit(ctx context.Context, t *transfer) error {
	s, err := visit(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	if !r.owns(s, t.source) || s.exposed {
		return errUnfenced
	}
	s.stamp.stage = left
	if err := s.update(ctx, r.From, s.stamped(s.stamp)); err != nil {
		return err
	}
	r.step(t.name(), "committed")
	return nil
}

// open lets the copy serve. The stamp goes last, so that another run finds what is unfinished.
func (r *moving) open(ctx context.Context, t *transfer) error {
	s, err := visit(ctx, r.To, t.name())
	if err != nil {
		return err
	}
	if err := resumeReaders(ctx, r.To, t.name()); err != nil {
		return err
	}
	changes := s.stamped(stamp{})
	changes["sealed"] = t.source.config.Sealed // an earlier release copied it without the seal
	if err := s.update(ctx, r.To, changes); err != nil {
		return err
	}
	r.step(t.name(), "open at the target")
	return nil
}

func (r *moving) unfence(ctx context.Context, t *transfer) error {
	s, err := visit(ctx, r.From, t.name())
	switch {
	case notFound(err):
		return nil
	case err != nil:
		return err
	case !s.is(serving) && !r.owns(s, t.source): // another run has taken over
		return errUnfenced
	}
	if err := resumeReaders(ctx, r.From, t.name()); err != nil || s.is(serving) {
		return err
	}
	return s.update(ctx, r.From, s.stamped(stamp{}))
}

// errNotOurs marks a stream at the target that the move has no reason to delete.
var errNotOurs = fmt.Errorf("it is not a copy of this move: %w", errKept)

// discard deletes the copy at the target and, with Replace, the stream that an earlier move has left there.
func (r *moving) discard(ctx context.Context, t *transfer) error {
	killedUpload := t.killed != "" && !t.target.is(left) && r.To.Conn().ConnectedClusterName() != ""
	if killedUpload {
		names, err := StreamNames(ctx, r.To)
		if err == nil && slices.Contains(names, t.name()) {
			err = awaitAbandoned(ctx, r.began)
		}
		if err != nil {
			return err
		}
	}
	err := disposal{client: r.To, name: t.name(), check: func(s *site) (uint64, error) { return r.checkDiscard(t, s) },
		uploaded: t.uploaded || killedUpload, fenceSubject: t.source.config.fenceSubject(arriving)}.run(ctx)
	switch {
	case errors.Is(err, errNotOurs):
		return nil
	case errors.Is(err, errKept) && !errors.Is(err, errExposed):
		return fmt.Errorf("at the target: %w; %s", err, keptAdvice)
	}
	return err
}

// checkDiscard is the check of the [disposal] of s, which is the stream at the target.
func (r *moving) checkDiscard(t *transfer, s *site) (saved uint64, _ error) {
	ours := r.owns(s, t.target) || s.stamp.id == t.killed
	switch {
	case s.is(left) && (!r.Replace || !ours || t.target == nil):
		return 0, errNotOurs
	case s.exposed, s.is(serving) && t.uploaded:
		return 0, errExposed
	case s.is(left):
		return t.target.State.Last, nil // the plan has compared that message with the source
	case !s.is(arriving) || !ours:
		return 0, errNotOurs
	case t.copy != nil:
		return max(t.copy.state.Last, t.source.State.Last), nil
	}
	return t.source.State.Last, nil
}
