package backup

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file prepares a saved stream for its upload.
//
// Uploading the saved snapshot unchanged is not enough. It may not say which messages have
// exhausted max_deliver, so a work queue or interest stream could drop them, and it does not
// reliably say how far each source had been copied, so the stream could copy messages a second
// time. A restore therefore first works out what the stream must contain (see [streamContents]),
// and then rewrites consumer states and message headers during the upload. The backup file is not
// modified.

// prepareUpload returns s with the configuration and the edit function for its upload, and the contents against which
// to verify the result. The configuration has a fence, a subject prefix that keeps publishers away until the stream is
// verified (fence.go). batch lists the streams that are restored together with s.
func (r *restoration) prepareUpload(ctx context.Context, s Stream, batch []Stream) (Stream, *streamContents, error) {
	contents, err := s.loadContents()
	if err != nil {
		return s, nil, err
	}
	if s.mirroredUpTo > s.Last {
		contents.note("continues at sequence %d, because its saved mirror has %s", s.mirroredUpTo+1,
			english.Plural(int(s.mirroredUpTo-s.Last), "later message", ""))
		if s, err = s.continuedAfter(s.mirroredUpTo); err != nil {
			return s, nil, err
		}
		contents.state = s.state
	}
	contents.dropSiteConsumers()
	if err := contents.findFailedJobs(ctx); err != nil { // the messages that have exhausted max_deliver
		return s, nil, err
	}
	// Decide where each source resumes. s.extras holds what the backup saved in addition to the server's snapshot.
	origins := originContext{client: r.client, positions: s.extras.Positions, batch: batch, saved: r.b.Streams,
		savedAt: r.b.savedAt}
	if err := contents.planSources(ctx, origins); err != nil {
		return s, nil, err
	}
	s.meta.Config, err = contents.withStartSeqs(s.meta.Config)
	if err != nil {
		return s, nil, err
	}
	fenceStamp := r.stamp(fence.Restoring)
	fenceStamp.LastUploadedSeq = s.Last
	s.meta.Config, err = withRestoreFence(s.meta.Config, fenceStamp)
	if err != nil {
		return s, nil, err
	}

	// Rewritten headers can make a message larger. s.maxMsgSize must allow for that, because it
	// determines how far max_msg_size is raised during the upload.
	s.maxMsgSize += contents.maxHeaderGrowth()
	s.edit = func(e entry, add func(entry) error) error {
		switch {
		case e.isState():
			return r.addStateAndConsumers(e, s.sequenceRange(), contents.consumers, add)
		case e.isConsumer():
			return nil // added with the state
		}
		return add(contents.rewriteHeaders(e))
	}
	return s, contents, nil
}

// addStateAndConsumers adds a snapshot's state entry, followed by the consumers in the form in which they are uploaded.
func (r *restoration) addStateAndConsumers(state entry, changes fields, consumers []*consumerInfo,
	add func(entry) error) (err error) {
	changes["consumer_count"] = len(consumers)
	if state.content, err = changes.set(state.content); err != nil {
		return err
	}
	if err := add(state); err != nil {
		return err
	}
	for _, c := range consumers {
		config, err := c.pauseChanges(r.target).set(c.RawConfig)
		if err != nil {
			return err
		}
		e, err := c.snapshotEntry(config)
		if err != nil {
			return err
		}
		if err := add(e); err != nil {
			return err
		}
	}
	return nil
}

// loadContents reads the consumers from the saved snapshot of s. The messages are not kept in
// memory; the result reads them from the backup on demand.
func (s Stream) loadContents() (*streamContents, error) {
	contents := &streamContents{config: s.config, state: s.state, collectedAt: time.Now()}
	contents.forEachStored = func(ctx context.Context, do func(entry) error) error {
		return readMessages(ctx, s.snapshotReader(), do)
	}
	for in := newEntryReader(s.snapshotReader()); len(contents.consumers) < s.consumerCount; {
		e, err := in.next()
		if err != nil {
			return nil, err
		}
		if !e.isConsumer() {
			continue
		}
		var saved savedConsumer
		var state server.ConsumerState
		c := &consumerInfo{Name: strings.TrimPrefix(e.Name, consumerEntry), NumRedelivered: unknownCount}
		if err := json.Unmarshal(e.content, &saved); err != nil {
			return nil, err
		}
		if err := errors.Join(json.Unmarshal(saved.Config, &c.config), json.Unmarshal(saved.State, &state)); err != nil {
			return nil, err
		}
		c.RawConfig = saved.Config
		c.Delivered = state.Delivered
		c.AckFloor = state.AckFloor
		c.pending = slices.Sorted(maps.Keys(state.Pending))
		c.redeliveredSeqs = slices.Sorted(maps.Keys(state.Redelivered))
		if n, known := s.extras.Redelivered[c.Name]; known {
			c.NumRedelivered = n
		}
		// When nats-server takes a snapshot, it caps each consumer's position at the stream's last
		// sequence. Undo that for a consumer that is still waiting for a later opt_start_seq, or it
		// would deliver messages from before its start.
		if start := c.config.OptStartSeq; start > s.Last+1 && c.Delivered.Consumer == 0 { // no deliveries yet
			c.Delivered.Stream, c.AckFloor.Stream = start-1, start-1
		}
		c.pinStart() // or the server could apply the deliver policy again, and skip the restored messages
		contents.consumers = append(contents.consumers, c)
	}
	return contents, nil
}

// writeSnapshot writes the snapshot to upload: the saved snapshot, with s.edit applied to each
// entry if s.edit is set.
func (s Stream) writeSnapshot(w io.Writer) error {
	saved := func(w io.Writer) error {
		_, err := io.CopyBuffer(w, s.snapshotReader(), make([]byte, chunkSize))
		return err
	}
	if s.edit == nil {
		return saved(w)
	}
	return edited(saved, s.edit)(w)
}
