package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file takes each stream of a restore through these steps:
//
//	delete the stream that it replaces -> upload, fenced -> verify -> write the journal entry -> open
//
// Applications may be running, and a retry must never delete a message that was acknowledged to them. So
// until it is opened, the uploaded copy is fenced (see package fence) and its consumers are paused. No
// client can change it, so a failed attempt can delete it and start again.
// Once open, the stream is never deleted.
//
// The journal records finished streams, so that a rerun can skip them. See [restoration] for the whole run.

// restoreStreams uploads one stream at a time, and verifies and opens each stream while the next
// ones are uploaded. After an error it starts no further stream.
func (r *restoration) restoreStreams(ctx context.Context) error {
	progress := r.beginPass(ctx, r.streams)
	var g errgroup.Group
	g.SetLimit(maxParallel)
	var failed atomic.Bool
	var inProgress []Stream
	findConfig := r.configFinder(ctx)
	for i, s := range r.streams {
		// Streams that mirror or source one another must not overlap. A source would copy its
		// origin twice if the origin had to be uploaded again. And nats-server may reject the
		// update that opens a stream once a related stream exists.
		if slices.ContainsFunc(inProgress, func(o Stream) bool { return s.config.relatedTo(o.config, findConfig) }) {
			_ = g.Wait() // the last Wait returns the error again
			inProgress = nil
		}
		if failed.Load() {
			break
		}
		inProgress = append(inProgress, s)
		uploadDone := make(chan struct{})
		signalUploadDone := sync.OnceFunc(func() { close(uploadDone) })
		g.Go(func() error {
			defer signalUploadDone()
			if err := r.restoreStream(ctx, s, r.streams[i+1:], progress, signalUploadDone); err != nil {
				failed.Store(true)
				return fmt.Errorf("stream %s: %w", s.Name, err)
			}
			return nil
		})
		// Only one upload runs at a time, so wait before starting the next stream.
		<-uploadDone
	}
	return g.Wait()
}

// configFinder returns a function that looks up the configuration that a stream will have after the
// restore. The function reports false if the stream does not respond, and returns an empty
// configuration if it does not exist. It asks the cluster at most once per stream.
func (r *restoration) configFinder(ctx context.Context) func(name string) (config, bool) {
	configs := map[string]*config{}
	for _, s := range r.streams {
		configs[s.Name] = &s.config
	}
	return func(name string) (config, bool) {
		c, asked := configs[name]
		if !asked {
			if s, err := getStream(ctx, r.client, name); err == nil {
				c = &s.config
			} else if notFound(err) {
				c = &config{}
			}
			configs[name] = c
		}
		if c == nil {
			return config{}, false
		}
		return *c, true
	}
}

// beginPass starts the "restoring" pass, and returns a Progress that is safe for concurrent use.
func (r *restoration) beginPass(ctx context.Context, streams []Stream) Progress {
	pass := beginPass(ctx, "restoring", sizeOf(streams), r.progress)
	var mu sync.Mutex
	return func(stream string, copied int64) {
		mu.Lock()
		defer mu.Unlock()
		pass(stream, copied)
	}
}

// restoreStream restores and opens s. later lists the streams that will be restored after s.
// onUploaded is called after each successful upload.
func (r *restoration) restoreStream(ctx context.Context, s Stream, later []Stream, progress Progress,
	onUploaded func()) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.config.addPlaceholders(ctx, r.client); err != nil {
		return err
	}
	if err := r.deleteConflicting(ctx, s, later); err != nil {
		return err
	}
	creationTimes, err := r.uploadAndVerify(ctx, s, slices.Concat(r.streams, r.restoredEarlier), progress, onUploaded)
	if err != nil {
		return err
	}
	// Write the entry before opening the stream, so that a kill cannot leave an open stream that
	// the journal lacks. A write error is not fatal, because the backup may be on a read-only disk.
	entryPath, journalErr := r.journal.add(journalEntry{Stream: s.Name, Digest: s.digest, Created: creationTimes,
		Command: r.options.commandDigest()})
	r.mu.Lock()
	r.verified[s.Name] = true
	r.journalPaths = append(r.journalPaths, entryPath)
	r.journalErr = cmp.Or(journalErr, r.journalErr)
	r.mu.Unlock()
	if err := r.open(ctx, s); err != nil {
		return fmt.Errorf("open it: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restored[s.Name] = true
	return nil
}

// deleteConflicting deletes the stream that s replaces. It also deletes streams that are due to be replaced
// later, if they could make nats-server reject s or would drain messages from s.
func (r *restoration) deleteConflicting(ctx context.Context, s Stream, later []Stream) error {
	for _, next := range slices.Concat(later, []Stream{s}) {
		old, exists := r.toReplace[next.Name]
		replacedByS := next.Name == s.Name
		// A work queue or interest stream drops each message that another stream copies from it.
		wouldDrainS := s.config.Retention != "limits" && old.Config.copiesFrom(s.config)
		conflicts := replacedByS || s.config.conflictsWith(old.Config) || wouldDrainS
		if !exists || !conflicts {
			continue
		}
		if err := old.Config.addPlaceholders(ctx, r.client); err != nil {
			return fmt.Errorf("the present stream %s: %w", next.Name, err)
		}
		if err := r.discardReplaced(ctx, next.Name); err != nil {
			return fmt.Errorf("delete the present stream %s: %w", next.Name, err)
		}
	}
	return nil
}

// uploadAndVerify uploads s with a fence and verifies it, but does not open it. It returns the
// creation times that the stream's leaders have reported. batch lists the streams that are restored
// together with s.
func (r *restoration) uploadAndVerify(ctx context.Context, s Stream, batch []Stream, progress Progress,
	onUploaded func()) ([]time.Time, error) {
	s, contents, err := r.prepareUpload(ctx, s, batch)
	if err != nil {
		return nil, err
	}
	var uploaded *streamDetails
	// At first only the stream leader has the uploaded messages. If it fails before they are
	// replicated, verification fails and we upload again.
	for attempt := 1; ; attempt++ {
		if uploaded, err = r.upload(ctx, s, progress); err != nil {
			return nil, err
		}
		onUploaded()
		// verify reads the stream back from a new leader. The old one may step down at once, because membershipd
		// confirms an upload only after the followers have begun to catch up.
		if _, err = contents.verify(ctx, r.target, time.Now(), noProgress); err == nil {
			break
		}
		if attempt == copyAttempts || ctx.Err() != nil {
			return nil, err
		}
	}
	current, err := getStreamWithRetry(ctx, r.client, s.Name)
	if err != nil {
		return nil, err
	}
	if !current.inStage(fence.Restoring) || current.stamp != uploaded.stamp {
		return nil, errors.New("a client or another restore has put another stream in its place")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, contents.notes...)
	return append(contents.creationTimes, uploaded.Created), nil
}

// upload creates the fenced stream, after deleting any earlier copy. If the earlier copy cannot be
// deleted because it may have new messages, upload returns that copy instead, which is good enough
// if it passes verification.
func (r *restoration) upload(ctx context.Context, s Stream, progress Progress) (*streamDetails, error) {
	discard := func() error { return r.discardCopy(ctx, s) }
	if _, mayExist := r.mayHaveCopy.Load(s.Name); mayExist {
		err := discard()
		if errors.Is(err, errNotDeleted) { // it may have new messages
			return r.reuseCopy(ctx, s, err)
		}
		if err != nil {
			return nil, fmt.Errorf("delete its unfinished copy: %w", err)
		}
		r.mayHaveCopy.Delete(s.Name)
	}
	// discard is called before each retry.
	err := s.uploadWithRetry(ctx, r.client, discard, progress)
	if !errors.As(err, new(notStartedError)) {
		r.mayHaveCopy.Store(s.Name, nil)
	}
	if err != nil {
		return nil, err
	}
	return getStreamWithRetry(ctx, r.client, s.Name)
}

// reuseCopy returns the earlier copy that could not be deleted, after resetting the limits that were
// raised for its upload. It returns notDeletedErr if the copy has lost its stamp or was sealed, and so
// cannot become the restored stream.
func (r *restoration) reuseCopy(ctx context.Context, s Stream, notDeletedErr error) (*streamDetails, error) {
	current, err := getStreamWithRetry(ctx, r.client, s.Name)
	if err != nil {
		return nil, err
	}
	if !current.inStage(fence.Restoring) || current.config.Sealed != s.config.Sealed {
		return nil, notDeletedErr
	}
	return current, retryFor(ctx, responseTimeout, func() error { return s.resetLimits(ctx, r.client) })
}
