package faults

import (
	"context"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file defines the operator action restore-stream, which does what an administrator would to roll a stream back:
// it deletes the stream, and uploads the snapshot that an earlier backup-stream step took. As for every action
// (op.go), prepare reads the initial state, perform makes the change, and probe reports whether the goal has been
// reached.
//
// The recorded change tells the checkers that the stream again has the messages from FirstSeq to
// SureSeq, and possibly up to LastSeq.

// restoreChunkSize is the size of the messages that upload a snapshot. It is below a typical
// max_payload.
const restoreChunkSize = 64 << 10

type restoreParams struct {
	Set map[string]any `json:"set" doc:"settings that differ from those in the backup, such as num_replicas"`
}

func defineRestoreStream() Definition {
	return defineAction(Definition{
		Name: "restore-stream", On: OnStream, Doc: "deletes a stream if it exists, and restores its last backup",
		Mechanism: "requests to the JetStream API; the stream must be missing, then reach as far as the backup",
	}, restoreParams{}, func(p restoreParams, c *console) (operation, error) {
		set, err := streamSchema.read(p.Set)
		c.requires.Backup = true
		return &restore{console: c, set: set}, err
	})
}

type restore struct {
	*console        // talks to the cluster about the step's target stream; see op_console.go
	set      config // settings that override those in the backup

	backup *backup
	before jetStreamInfo // the stream before the action
	gone   bool          // the original stream is known to be deleted
	change history.Change
}

func (r *restore) prepare(ctx context.Context) (err error) {
	if r.backup = r.lastBackup(); r.backup == nil {
		return refusef("%s has no backup: put backup-stream before this step", r.targetName())
	}
	r.before, err = r.read(ctx)
	if r.gone = isMissing(err); r.gone {
		return nil
	}
	return err
}

func (r *restore) perform(ctx context.Context) error {
	if !r.gone {
		if err := r.deleteTarget(ctx, r.before); err != nil {
			return err
		}
		r.gone = true
	}
	was := r.backup.stream
	// If the server rejects r.set, tryNewConfig restores the stream with its saved settings, so that a mistake in the
	// test plan does not look like a lost stream.
	return tryNewConfig(was.Config, r.set, func(cfg config) error {
		r.change = history.Change{Kind: history.ChangeRestored, After: cfg.String(), BackupAt: r.backup.startedAt,
			FirstSeq: was.State.First, SureSeq: was.State.Last, LastSeq: was.State.Last}
		// Upload, wait until probe succeeds, and record the change in the history.
		return r.applyFunc(ctx, &r.change, effectTimeout, r.probe, func() error {
			return r.retry(ctx, func() error { return r.upload(ctx, cfg) })
		})
	})
}

// upload makes one attempt to restore the backup. It requests a restore, sends the archive in
// chunks to the subject that the server returns, and ends the transfer with an empty message.
func (r *restore) upload(ctx context.Context, cfg config) error {
	// Stop if the goal holds already (InForce): an earlier attempt may have worked but lost its response.
	if o, err := r.probe(ctx); err != nil || o.InForce {
		return err
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	start := map[string]any{"config": cfg, "state": r.backup.state}
	if err := r.requestOnce(ctx, r.apiRequest("STREAM.RESTORE", start, &to)); err != nil {
		return err
	}
	for chunk := range slices.Chunk(r.backup.archive, restoreChunkSize) {
		if err := r.requestOnce(ctx, request{as: r.userLogin(), subject: to.Subject, body: chunk}); err != nil {
			return err
		}
	}
	var restored jetStreamInfo
	err := r.requestOnce(ctx, request{as: r.userLogin(), subject: to.Subject, response: &restored, timeout: retryTimeout})
	// The restored stream may reach further than the state that was reported with the backup.
	r.change.LastSeq = max(r.change.LastSeq, restored.State.Last)
	return err
}

// probe checks that the stream reaches the end of the backup. The original stream may do so too, so
// the goal holds only after it has been deleted.
func (r *restore) probe(ctx context.Context) (Observation, error) {
	now, err := r.fetchInfo(ctx)
	switch {
	case isMissing(err):
		return probeResult(false, "%s does not exist", r.targetName())
	case err != nil:
		return Observation{}, err
	}
	r.change.After = now.Config.String()
	last := r.backup.stream.State.Last
	return probeResult(r.gone && now.State.Last >= last, "%s has %d messages up to sequence %d, and its backup ends at %d",
		r.targetName(), now.State.Messages, now.State.Last, last)
}
