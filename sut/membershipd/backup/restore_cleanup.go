package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// UnfinishedError is the error of a restore that has begun to change the cluster.
type UnfinishedError struct {
	Restored    []string // the streams that are back and serve, including those of an earlier run
	NotRestored []string // the other chosen streams

	cause error
	notes []string // the state of what is not restored, and what to do
}

// Error implements the error interface.
func (e *UnfinishedError) Error() string {
	parts := []string{e.cause.Error()}
	if len(e.Restored) > 0 {
		parts = append(parts, "restored: "+strings.Join(e.Restored, ", "))
	}
	if len(e.NotRestored) > 0 {
		parts = append(parts, "not restored: "+strings.Join(e.NotRestored, ", "))
	}
	return strings.Join(append(parts, e.notes...), "; ")
}

// Unwrap returns the error that ended the restore.
func (e *UnfinishedError) Unwrap() error { return e.cause }

// fail cleans up after an error, and describes the result. It does not touch the restored streams.
func (r *restoration) fail(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		cause = fmt.Errorf("interrupted: %w", ctx.Err())
	}
	ctx = context.WithoutCancel(ctx)
	e := &UnfinishedError{Restored: slices.Sorted(maps.Keys(r.restored)), cause: cause}
	note := func(format string, args ...any) { e.notes = append(e.notes, fmt.Sprintf(format, args...)) }

	var deleted []string
	for _, s := range r.streams {
		if r.restored[s.Name] {
			continue
		}
		e.NotRestored = append(e.NotRestored, s.Name)
		err := r.cleanUp(ctx, s)
		switch {
		case errors.Is(err, errLeftSealed):
			note("the previous stream %s %v", s.Name, err)
		case errors.Is(err, errKept):
			note("a stream %s exists%s, and may be incomplete: %v; if the next run refuses it too, back it up and "+
				"delete it", s.Name, r.stillFenced(ctx, s.Name), err)
		case err != nil:
			note("stream %s may be left fenced: %v", s.Name, err)
		}
		switch _, displaced := r.displaced.Load(s.Name); {
		case displaced && err == nil:
			deleted = append(deleted, s.Name)
		case displaced:
			note("the previous stream %s may be deleted, and was not put back", s.Name)
		}
	}
	slices.Sort(e.NotRestored)
	if r.saved != nil {
		r.putBack(ctx, deleted, note)
		note("the streams from before --replace are saved in %s", r.choice.Replaced)
	}

	switch {
	case r.accessBegun:
		note("users, roles, rooms and settings may be partly restored")
	case r.choice.Access:
		note("users, roles, rooms and settings are not restored")
	}
	switch {
	case r.journalErr != nil:
		note("the restored streams could not be recorded (%v): choose the rest with --stream and --access", r.journalErr)
	case len(e.Restored) > 0:
		note("run the same command again to continue; it skips the streams recorded in %s", r.journal.dir)
	default:
		note("run the same command again to continue")
	}
	return e
}

// stillFenced returns words for an error about a stream that stays fenced, or "".
func (r *restoration) stillFenced(ctx context.Context, name string) string {
	if now, err := glimpse(ctx, r.c, name); err == nil && now.stamp.stage.ofRestore() && !now.exposed {
		return ", is still fenced"
	}
	return ""
}

var errLeftSealed = errors.New("has all its messages, but is sealed and accepts no more")

// cleanUp deletes the unfinished copy of s. It lifts the fence of the stream that s was to replace, or
// completes that stream's deletion.
func (r *restoration) cleanUp(ctx context.Context, s Stream) error {
	if _, exists := r.copies.LoadAndDelete(s.Name); exists {
		return r.discardCopy(ctx, s)
	}
	old, replaces := r.existing[s.Name]
	if !replaces {
		return nil
	}
	now, err := visit(ctx, r.c, s.Name)
	_, displaced := r.displaced.Load(s.Name)
	var outcome error
	switch {
	case notFound(err):
		return nil
	case err != nil:
		return err
	case displaced && now.config.Sealed && !old.Config.Sealed:
		if err := r.discardReplaced(ctx, s.Name); !errors.Is(err, errKept) {
			return err
		}
		outcome = errLeftSealed
	case displaced && !now.is(replacing) && len(now.config.Subjects) > 0 && !now.Created.Equal(old.Created):
		return errFenceLifted
	}
	r.displaced.Delete(s.Name)
	if err := r.setFence(ctx, s.Name, stamp{}); err != nil {
		return err
	}
	return outcome
}

// putBack restores the replaced streams that were deleted for a stream that then failed.
func (r *restoration) putBack(ctx context.Context, names []string, note func(format string, args ...any)) {
	streams := slices.DeleteFunc(inOrder(r.saved.Streams), func(s Stream) bool { return !slices.Contains(names, s.Name) })
	pass := r.beginPass(ctx, streams)
	for _, s := range streams {
		_, err := r.install(ctx, s, streams, pass, func() {})
		if err == nil {
			err = r.setFence(ctx, s.Name, stamp{})
		}
		if err != nil {
			note("the previous stream %s was deleted, and could not be put back: %v", s.Name, err)
		} else {
			note("the previous stream %s was put back", s.Name)
		}
	}
}
