package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file cleans up after a failed restore.
//
// A restore is not rolled back as a whole: a restored stream that is open to publishers may have
// acknowledged new messages, so it stays. For every other stream, the cleanup deletes the fenced
// copy that was uploaded. If that copy was to replace an existing stream, the cleanup lifts the
// fence of the existing stream or, if it is already deleted, restores it from the file to which it
// was saved.
//
// A copy that has taken messages out of a work queue or an interest stream is not deleted; the
// deletion fails with errNotDeleted (discard.go).

// UnfinishedError is returned by a restore that failed after it had begun to change the cluster.
type UnfinishedError struct {
	Restored    []string // streams that are restored and open, by this or an earlier run
	NotRestored []string // the other selected streams

	cause error
	notes []string // the state of whatever was not restored, and what to do next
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

// refuse ends a run that has changed nothing. It first reopens the streams that a killed run has fenced to replace
// them, because they would otherwise stay out of service for as long as the cause of the refusal lasts.
func (r *restoration) refuse(ctx context.Context, cause error) error {
	ctx = context.WithoutCancel(ctx)
	var reopened, fenced []string
	for _, c := range r.leftReplacing {
		if !r.options.DryRun && r.liftFence(ctx, c) == nil && r.resumeStream(ctx, c) == nil {
			reopened = append(reopened, c.Name)
		} else {
			fenced = append(fenced, c.Name)
		}
	}
	fenced = slices.AppendSeq(fenced, maps.Keys(r.unfinished))
	for _, s := range r.unopened {
		fenced = append(fenced, s.Name)
	}
	if len(reopened) > 0 {
		cause = fmt.Errorf("%w; these streams, which an earlier run had fenced, are open again as they were: %s", cause,
			strings.Join(reopened, ", "))
	}
	if len(fenced) > 0 {
		slices.Sort(fenced)
		cause = fmt.Errorf("%w; an earlier run has left these streams fenced until a rerun of this command succeeds: %s",
			cause, strings.Join(fenced, ", "))
	}
	return cause
}

// fail cleans up after cause has ended the restore, and returns an [*UnfinishedError] that
// describes the result. The cleanup runs even if ctx is canceled.
func (r *restoration) fail(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		cause = fmt.Errorf("interrupted: %w", ctx.Err())
	}
	ctx = context.WithoutCancel(ctx)
	e := &UnfinishedError{Restored: slices.Sorted(maps.Keys(r.restored)), cause: cause}
	note := func(format string, args ...any) { e.notes = append(e.notes, fmt.Sprintf(format, args...)) }

	var toPutBack []string
	for _, s := range slices.Concat(r.unopened, r.streams) {
		if r.restored[s.Name] {
			continue
		}
		e.NotRestored = append(e.NotRestored, s.Name)
		if r.verified[s.Name] { // clients may have used it, so it stays
			note("stream %s is verified, but may still be fenced", s.Name)
			continue
		}
		err := r.cleanUp(ctx, s)
		switch {
		case errors.Is(err, errNotDeleted): // it may have new messages
			note("a stream %s exists, and may be fenced or incomplete: %v; if the next run refuses it too, back it up "+
				"and delete it", s.Name, err)
		case err != nil:
			note("stream %s may be left fenced: %v", s.Name, err)
		}
		switch _, deletionBegun := r.deletionBegun.Load(s.Name); {
		case deletionBegun && err == nil:
			toPutBack = append(toPutBack, s.Name)
		case deletionBegun:
			note("the previous stream %s may be deleted, and was not put back", s.Name)
		}
	}
	slices.Sort(e.NotRestored)
	if r.replacedBackup != nil {
		r.restoreReplaced(ctx, toPutBack, note)
		note("the streams from before --replace are saved in %s", r.options.Replaced)
	}

	switch {
	case r.accessBegun: // "access" is the users, roles, rooms and settings
		note("users, roles, rooms and settings may be partly restored")
	case r.options.Access:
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

// cleanUp deletes the unfinished copy of s, if there is one. Otherwise it lifts the fence of the
// stream that s was to replace.
func (r *restoration) cleanUp(ctx context.Context, s Stream) error {
	if _, exists := r.mayHaveCopy.LoadAndDelete(s.Name); exists {
		return r.discardCopy(ctx, s)
	}
	old, replaces := r.toReplace[s.Name]
	if !replaces {
		return nil
	}
	current, err := getStreamWithRetry(ctx, r.client, s.Name)
	if notFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, begun := r.deletionBegun.Load(s.Name); begun && !current.inStage(fence.Replacing) {
		return errFenceLifted // the deletion has succeeded, and a client has created a stream of the same name
	}
	// A deletion that is still under way cannot follow the update, because it requires the fence.
	if err := r.liftFence(ctx, old.Config); !notFound(err) {
		r.deletionBegun.Delete(s.Name)
		return err
	}
	return nil
}

// restoreReplaced restores the named streams from the file to which they were saved before being replaced.
func (r *restoration) restoreReplaced(ctx context.Context, names []string, note func(format string, args ...any)) {
	streams := slices.DeleteFunc(inCreationOrder(r.replacedBackup.Streams),
		func(s Stream) bool { return !slices.Contains(names, s.Name) })
	pass := r.beginPass(ctx, streams)
	for _, s := range streams {
		onUploaded := func() {} // no other upload is waiting
		_, err := r.uploadAndVerify(ctx, s, streams, pass, onUploaded)
		if err == nil {
			err = r.open(ctx, s)
		}
		if err != nil {
			note("the previous stream %s was deleted, and could not be put back: %v", s.Name, err)
		} else {
			note("the previous stream %s was put back", s.Name)
		}
	}
}
