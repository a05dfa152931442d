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
// A fence is a subject prefix that keeps publishers away from a stream (fence.go). A client can
// lift a fence, so a deletion first seals the stream, and then checks that it has no new messages
// (discard.go). If it may have some, the deletion is refused with errNotDeleted. A restore that
// fails between these steps leaves a sealed stream.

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
	for _, s := range r.streams {
		if r.restored[s.Name] {
			continue
		}
		e.NotRestored = append(e.NotRestored, s.Name)
		err := r.cleanUp(ctx, s)
		switch {
		case errors.Is(err, errLeftSealed):
			note("the previous stream %s %v", s.Name, err)
		case errors.Is(err, errNotDeleted): // it may have new messages
			note("a stream %s exists%s, and may be incomplete: %v; if the next run refuses it too, back it up and "+
				"delete it", s.Name, r.stillFencedClause(ctx, s.Name), err)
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

// stillFencedClause returns a clause for an error message if the stream is still fenced, and ""
// otherwise.
func (r *restoration) stillFencedClause(ctx context.Context, name string) string {
	current, err := getStream(ctx, r.client, name)
	if err == nil && current.stamp.Stage.IsRestore() && !current.fenceLifted {
		return ", is still fenced"
	}
	return ""
}

var errLeftSealed = errors.New("has all its messages, but is sealed and accepts no more")

// cleanUp deletes the unfinished copy of s, if there is one. Otherwise it lifts the fence of the
// stream that s was to replace, or completes that stream's deletion if it has already been sealed.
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
	_, deletionBegun := r.deletionBegun.Load(s.Name)
	sealedForDeletion := current.config.Sealed && !old.Config.Sealed
	reachable := !current.inStage(fence.Replacing) && len(current.config.Subjects) > 0 // by publishers
	recreated := reachable && !current.Created.Equal(old.Created)
	var leftSealed error
	switch {
	case deletionBegun && sealedForDeletion:
		// A seal cannot be undone. Only deleting the stream and putting it back lets it accept
		// messages again.
		if err := r.discardReplaced(ctx, s.Name); !errors.Is(err, errNotDeleted) {
			return err
		}
		leftSealed = errLeftSealed
	case deletionBegun && recreated:
		// The deletion succeeded, and a client has since created a stream of the same name. That stream must stay, which
		// errFenceLifted reports by wrapping errNotDeleted.
		return errFenceLifted
	}
	// The old stream stays, so it need not be put back.
	r.deletionBegun.Delete(s.Name)
	if err := r.setFence(ctx, s.Name, fence.Stamp{}); err != nil { // the zero stamp lifts the fence
		return err
	}
	return leftSealed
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
			err = r.setFence(ctx, s.Name, fence.Stamp{}) // lifts the fence
		}
		if err != nil {
			note("the previous stream %s was deleted, and could not be put back: %v", s.Name, err)
		} else {
			note("the previous stream %s was put back", s.Name)
		}
	}
}
