package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// restoreStreams uploads one stream at a time, and verifies and opens each stream while the next ones
// are uploaded. After an error it begins no further stream.
func (r *restoration) restoreStreams(ctx context.Context) error {
	pass := r.beginPass(ctx, r.streams)
	var g errgroup.Group
	g.SetLimit(moveWidth)
	var failed atomic.Bool
	var running []Stream
	find := r.configFinder(ctx)
	for i, s := range r.streams {
		// A source would copy an origin twice if the origin had to be uploaded again. And nats-server may
		// refuse the update that opens a stream, once a related stream exists.
		if slices.ContainsFunc(running, func(o Stream) bool { return s.config.relatedTo(o.config, find) }) {
			_ = g.Wait() // the last Wait returns the error again
			running = nil
		}
		if failed.Load() {
			break
		}
		running = append(running, s)
		turnOver := make(chan struct{})
		endTurn := sync.OnceFunc(func() { close(turnOver) })
		g.Go(func() error {
			defer endTurn()
			if err := r.restoreStream(ctx, s, r.streams[i+1:], pass, endTurn); err != nil {
				failed.Store(true)
				return fmt.Errorf("stream %s: %w", s.Name, err)
			}
			return nil
		})
		<-turnOver
	}
	return g.Wait()
}

// configFinder returns a function that tells the settings that a stream has after the restore, or false if
// the stream does not answer. It asks the cluster once per stream. A missing stream has empty settings.
func (r *restoration) configFinder(ctx context.Context) func(name string) (config, bool) {
	configs := map[string]*config{}
	for _, s := range r.streams {
		configs[s.Name] = &s.config
	}
	return func(name string) (config, bool) {
		c, asked := configs[name]
		if !asked {
			if s, err := glimpse(ctx, r.c, name); err == nil {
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

// beginPass returns a Progress that is safe for concurrent use.
func (r *restoration) beginPass(ctx context.Context, streams []Stream) Progress {
	pass := beginPass(ctx, "restoring", sizeOf(streams), r.progress)
	var mu sync.Mutex
	return func(stream string, copied int64) {
		mu.Lock()
		defer mu.Unlock()
		pass(stream, copied)
	}
}

// restoreStream takes one stream of the backup from its upload to its opening.
func (r *restoration) restoreStream(ctx context.Context, s Stream, later []Stream, pass Progress,
	uploaded func()) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := r.makeRoom(ctx, s, later); err != nil {
		return err
	}
	created, err := r.install(ctx, s, slices.Concat(r.streams, r.earlier), pass, uploaded)
	if err != nil {
		return err
	}
	// The entry comes first, so that a kill leaves no open stream that the journal lacks. A backup on a
	// read-only disk can be restored all the same.
	entry, journalErr := r.journal.add(journalEntry{Stream: s.Name, Digest: s.digest, Created: created,
		Command: r.choice.command()})
	if err := r.setFence(ctx, s.Name, stamp{}); err != nil {
		return fmt.Errorf("open it: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restored[s.Name] = true
	r.entries = append(r.entries, entry)
	if journalErr != nil {
		r.journalErr = journalErr
	}
	return nil
}

// makeRoom deletes the stream that s replaces. It also deletes the replaced streams that come later
// but would hinder s, or would take messages out of s.
func (r *restoration) makeRoom(ctx context.Context, s Stream, later []Stream) error {
	for _, next := range slices.Concat(later, []Stream{s}) {
		old, exists := r.existing[next.Name]
		drains := s.config.Retention != "limits" && old.Config.copies(s.config)
		inTheWay := next.Name == s.Name || s.config.hinderedBy(old.Config) || drains
		if !exists || !inTheWay {
			continue
		}
		if err := r.discardReplaced(ctx, next.Name); err != nil {
			return fmt.Errorf("delete the present stream %s: %w", next.Name, err)
		}
	}
	return nil
}

// install uploads a stream with a fence, and verifies it. It returns the creation times that the stream's
// leaders have reported. along are the streams that are restored with it.
func (r *restoration) install(ctx context.Context, s Stream, along []Stream, pass Progress,
	uploaded func()) ([]time.Time, error) {
	s, c, err := r.prepare(ctx, s, along)
	if err != nil {
		return nil, err
	}
	var copied *site
	for attempt := 1; ; attempt++ { // a leader that fails too soon takes the messages along
		if copied, err = r.upload(ctx, s, pass); err != nil {
			return nil, err
		}
		uploaded()
		if _, err = c.verify(ctx, r.to, time.Now().Add(spreadSoon), func(int64) {}); err == nil {
			break
		}
		if attempt == copyAttempts || ctx.Err() != nil {
			return nil, err
		}
	}
	now, err := visit(ctx, r.c, s.Name)
	if err != nil {
		return nil, err
	}
	// A client may have replaced the stamp with its own settings. That is still the uploaded stream.
	updated := !now.stamp.stage.ofRestore() && !now.Created.After(copied.Created)
	if !updated && (!now.is(restoring) || now.stamp != copied.stamp) {
		return nil, errors.New("another client has created a stream of this name in its place")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, c.notes...)
	return append(c.created, copied.Created), nil
}

// upload creates the fenced stream, in place of an earlier copy. An earlier copy that has taken new
// messages stays instead, and is good enough if it passes the verification.
func (r *restoration) upload(ctx context.Context, s Stream, pass Progress) (*site, error) {
	discard := func() error { return r.discardCopy(ctx, s) }
	if _, exists := r.copies.Load(s.Name); exists {
		err := discard()
		if errors.Is(err, errKept) {
			return r.adopt(ctx, s, err)
		}
		if err != nil {
			return nil, fmt.Errorf("delete its unfinished copy: %w", err)
		}
		r.copies.Delete(s.Name)
	}
	err := s.bringBack(ctx, r.c, discard, pass)
	if !errors.As(err, new(notBegun)) {
		r.copies.Store(s.Name, nil)
	}
	if err != nil {
		return nil, err
	}
	return visit(ctx, r.c, s.Name)
}

// adopt returns the copy that could not be deleted, if it can still become the restored stream.
// Otherwise it returns keptErr.
func (r *restoration) adopt(ctx context.Context, s Stream, keptErr error) (*site, error) {
	now, err := visit(ctx, r.c, s.Name)
	if err != nil {
		return nil, err
	}
	if !now.is(restoring) || now.config.Sealed != s.config.Sealed {
		return nil, keptErr
	}
	return now, insistFor(ctx, silence, func() error { return s.lower(ctx, r.c) })
}
