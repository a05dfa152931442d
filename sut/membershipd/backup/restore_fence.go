package backup

import (
	"context"
	"encoding/json"
	"maps"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file sets and lifts the fences of a restore, and deletes the streams that it has fenced.
//
// A restore fences streams as a move does (see fence.go), but with its own stages and subject
// prefixes. The stream may already have a move's fence. The restore adds its own on top, and
// preserves the move's like any other setting.
//
// A fence is a subject prefix that keeps publishers away, and a stamp in the description names the stage and the run.
// An uploaded copy is in fence.Restoring, and an existing stream that --replace will delete is in fence.Replacing. The
// zero stamp has fence.Serving, which means no fence.

// withRestoreFence returns the stream configuration with the fence and stamp st, in place of any
// earlier restore fence. For the zero stamp, it returns the configuration without a restore fence.
func withRestoreFence(settings json.RawMessage, st fence.Stamp) (json.RawMessage, error) {
	s := &streamDetails{RawConfig: settings}
	if err := s.parse(); err != nil {
		return nil, err
	}
	hasRestoreFence := s.stamp.Stage.IsRestore()
	if !hasRestoreFence && st.Stage == fence.Serving {
		return settings, nil
	}
	// parse has removed the stamp and the subject prefix from s.config. Unless they are a restore's, they must stay, so
	// start again from the configuration as it is.
	if !hasRestoreFence {
		s = &streamDetails{RawConfig: settings}
		if err := s.parseSettings(); err != nil {
			return nil, err
		}
	}
	changes := s.fenceChanges(st)
	if _, inMetadata := s.config.Metadata[fence.MetadataKey]; inMetadata {
		delete(s.config.Metadata, fence.MetadataKey)
		changes["metadata"] = s.config.Metadata
	}
	// If the description has no room for the stamp, the stamp goes into the metadata.
	if len(s.config.Description+st.String()) > server.JSMaxDescriptionLen {
		metadata := map[string]string{}
		maps.Copy(metadata, s.config.Metadata)
		metadata[fence.MetadataKey] = st.String()
		changes["metadata"] = metadata
		changes["description"] = s.config.Description
	}
	return changes.set(settings)
}

// fenceSubject returns the stream's first subject with the prefix of that stage, or "" if it has no
// subjects.
func (c config) fenceSubject(st fence.Stage) string {
	if len(c.Subjects) == 0 {
		return ""
	}
	return st.Prefix() + c.Subjects[0]
}

func (r *restoration) stamp(st fence.Stage) fence.Stamp {
	return fence.Stamp{Stage: st, RunID: r.id, Since: r.began, Frozen: true}
}

// setFence fences the stream with st, or lifts a restore's fence if st is the zero stamp. An
// interrupt does not cancel the update, because it might then take effect after the cleanup.
func (r *restoration) setFence(ctx context.Context, name string, st fence.Stamp) error {
	ctx = context.WithoutCancel(ctx)
	return retry(ctx, func() error {
		s, err := getStream(ctx, r.client, name)
		if err != nil {
			return err
		}
		if st.Stage == fence.Serving && !s.stamp.Stage.IsRestore() {
			return nil // there is no fence to lift
		}
		settings, err := withRestoreFence(s.RawConfig, st)
		if err != nil {
			return err
		}
		return callWithin(ctx, attemptTimeout, r.client, "STREAM.UPDATE."+name, settings, nil)
	})
}

// fenceReplaced fences a stream that --replace names, and waits until it has applied the requests that were already
// queued. A snapshot from then on has every message that the stream will ever acknowledge.
func (r *restoration) fenceReplaced(ctx context.Context, name string) error {
	r.step(name, "is fenced now; if this command is killed, run it again to reopen the stream")
	if err := r.setFence(ctx, name, r.stamp(fence.Replacing)); err != nil {
		return err
	}
	s, err := getStreamWithRetry(ctx, r.client, name)
	if err != nil {
		return err
	}
	r.publishes.watch(s, rejectPublishes)
	return awaitSettled(ctx, r.client, name)
}

// open resumes the consumers of a fenced stream, and lifts its fence. The fence goes last, so that a later run can tell
// that the stream is unfinished.
func (r *restoration) open(ctx context.Context, s Stream) error {
	if _, saved := s.config.splitStamp(); saved.Stage == fence.Serving { // a move's fence stays, and so does its pause
		if err := resumeConsumers(ctx, r.client, s.Name); err != nil {
			return err
		}
	}
	return r.liftFence(ctx, s.config)
}

// liftFence lets publishers reach the stream with this configuration again.
func (r *restoration) liftFence(ctx context.Context, c config) error {
	r.publishes.unwatch(c)
	return r.setFence(ctx, c.Name, fence.Stamp{})
}

// discardCopy deletes the fenced stream that this run or an earlier run has uploaded for s. It fails with errNotDeleted
// if the fence was lifted, or if the stream has messages beyond the savedExtent, which is the part of a stream that
// also exists elsewhere (see discard.go).
func (r *restoration) discardCopy(ctx context.Context, s Stream) error {
	return streamDeletion{
		client:            r.client,
		name:              s.Name,
		mayBeFailedUpload: true,
		fenceSubject:      s.config.fenceSubject(fence.Restoring),
		check: func(current *streamDetails) (savedExtent, error) {
			if !current.inStage(fence.Restoring) || current.fenceLifted {
				return savedExtent{}, errFenceLifted
			}
			if uploaded := current.stamp.LastUploadedSeq; uploaded != s.Last { // an earlier run used another backup
				return savedExtent{lastSeq: uploaded}, nil
			}
			return savedExtent{lastSeq: s.Last, lastTime: s.state.LastTime}, nil
		},
	}.run(ctx)
}

// discardReplaced deletes a stream that --replace names, unless it has messages that r.replacedBackup lacks. It adds
// the stream to r.deletionBegun before the deletion can take effect, so that the cleanup knows to put it back.
func (r *restoration) discardReplaced(ctx context.Context, name string) error {
	saved := r.replacedBackup.Streams[indexOf(r.replacedBackup.Streams, name)]
	return streamDeletion{
		client:     r.client,
		name:       name,
		isOriginal: true,
		check: func(current *streamDetails) (savedExtent, error) {
			if !current.inStage(fence.Replacing) || current.stamp.RunID != r.id {
				return savedExtent{}, errFenceLifted
			}
			r.deletionBegun.Store(name, nil)
			return savedExtent{lastSeq: saved.Last}, nil
		},
	}.run(ctx)
}
