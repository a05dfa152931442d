package faults

import (
	"context"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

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
	*console
	set config

	backup *backup
	before info
	gone   bool // the original stream is known to be deleted
	change history.Change
}

func (r *restore) prepare(ctx context.Context) (err error) {
	if r.backup = r.lastBackup(); r.backup == nil {
		return refusef("%s has no backup: put backup-stream before this step", r.object())
	}
	r.before, err = r.read(ctx)
	if r.gone = isMissing(err); r.gone {
		return nil
	}
	return err
}

func (r *restore) perform(ctx context.Context) error {
	if !r.gone {
		if err := r.remove(ctx, r.before); err != nil {
			return err
		}
		r.gone = true
	}
	was := r.backup.stream
	return tryNewConfig(was.Config, r.set, func(cfg config) error {
		r.change = history.Change{Kind: history.ChangeRestored, After: cfg.String(), BackupAt: r.backup.at,
			FirstSeq: was.State.First, SureSeq: was.State.Last, LastSeq: was.State.Last}
		return r.applyFunc(ctx, &r.change, effectTimeout, r.probe, func() error {
			return r.retry(ctx, func() error { return r.upload(ctx, cfg) })
		})
	})
}

// upload makes one attempt to restore the backup. It requests a restore, sends the archive in
// chunks to the subject that the server returns, and ends the transfer with an empty message.
func (r *restore) upload(ctx context.Context, cfg config) error {
	if o, err := r.probe(ctx); err != nil || o.InForce { // an earlier attempt may have worked but lost its response
		return err
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	start := map[string]any{"config": cfg, "state": r.backup.state}
	if err := r.ask(ctx, r.api("STREAM.RESTORE", start, &to)); err != nil {
		return err
	}
	for chunk := range slices.Chunk(r.backup.archive, restoreChunkSize) {
		if err := r.ask(ctx, request{as: r.user(), subject: to.Subject, body: chunk}); err != nil {
			return err
		}
	}
	var restored info
	err := r.ask(ctx, request{as: r.user(), subject: to.Subject, response: &restored, timeout: retryTimeout})
	r.change.LastSeq = max(r.change.LastSeq, restored.State.Last)
	return err
}

func (r *restore) probe(ctx context.Context) (Observation, error) {
	now, err := r.info(ctx)
	switch {
	case isMissing(err):
		return observed(false, "%s does not exist", r.object())
	case err != nil:
		return Observation{}, err
	}
	r.change.After = now.Config.String()
	last := r.backup.stream.State.Last
	return observed(r.gone && now.State.Last >= last, "%s has %d messages up to sequence %d, and its backup ends at %d",
		r.object(), now.State.Messages, now.State.Last, last)
}
