package faults

import (
	"context"
	"encoding/json"
	"fmt"
)

// This file defines the operator action backup-stream, which downloads a stream's snapshot so that a later
// restore-stream step can upload it. The snapshot is kept in memory, in the Operator that all actions of a run share.
// Like every action (op.go), it reads the initial state in prepare, acts in perform, and verifies the result in probe.

type backupParams struct {
	Consumers bool `json:"consumers" doc:"include the consumers"`
	Check     bool `json:"check" doc:"let the server check all messages first"`
}

func defineBackupStream() Definition {
	return defineAction(Definition{
		Name: "backup-stream", On: OnStream, Doc: "takes a snapshot of a stream, for a later restore-stream",
		Mechanism: jetStreamMechanism + "the snapshot must arrive whole, and reach as far as the stream did",
	}, backupParams{Consumers: true}, func(p backupParams, c *console) (operation, error) {
		return &backupStream{console: c, backupParams: p}, nil
	})
}

// backup is a snapshot of a stream.
type backup struct {
	startedAt int64 // when the backup began, on the history's clock
	stream    jetStreamInfo
	state     json.RawMessage // the stream state, verbatim, for the restore request
	archive   []byte
}

// backupKey returns the key of the target stream in Operator.backups.
func (c *console) backupKey() string {
	return Target{Account: c.Target.Account, Domain: c.Target.Domain, Stream: c.Target.Stream}.String()
}

func (c *console) lastBackup() *backup {
	c.Operator.mu.Lock()
	defer c.Operator.mu.Unlock()
	return c.Operator.backups[c.backupKey()]
}

type backupStream struct {
	*console // has the step's target, and sends requests to the cluster
	backupParams

	before  jetStreamInfo // the stream's info before the backup
	earlier *backup       // the latest backup before this action, or nil
}

func (b *backupStream) prepare(ctx context.Context) (err error) {
	b.earlier = b.lastBackup()
	b.before, err = b.read(ctx)
	return err
}

func (b *backupStream) perform(ctx context.Context) error {
	if err := b.retry(ctx, func() error { return b.download(ctx) }); err != nil {
		return err
	}
	return b.awaitEffect(ctx, 0, b.probe) // probe once: the download has finished
}

// download makes one attempt to take a snapshot, and stores it in the Operator for restore-stream.
func (b *backupStream) download(ctx context.Context) error {
	conn, err := b.conn(ctx, b.userLogin())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	taken := &backup{startedAt: b.Operator.Recorder.Now()}
	var response json.RawMessage
	// Download receives the snapshot's chunks on subject. jsck makes the server verify the messages' checksums first.
	taken.archive, err = conn.Download(ctx, func(subject string) error {
		return b.requestOnce(ctx, b.apiRequest("STREAM.SNAPSHOT",
			map[string]any{"deliver_subject": subject, "no_consumers": !b.Consumers, "jsck": b.Check}, &response))
	})
	if err != nil {
		return err
	}
	if err := taken.decodeResponse(response); err != nil {
		return fmt.Errorf("read the description of the snapshot: %w", err)
	}
	o := b.Operator
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.backups == nil {
		o.backups = map[string]*backup{}
	}
	o.backups[b.backupKey()] = taken
	return nil
}

// decodeResponse fills in the stream's configuration and state from the snapshot API's response.
func (b *backup) decodeResponse(response []byte) error {
	var whole struct{ State json.RawMessage }
	if err := json.Unmarshal(response, &whole); err != nil {
		return err
	}
	b.state = whole.State
	return decodeWithNumbers(response, &b.stream)
}

// probe checks that there is a new backup, and that it reaches the sequence that prepare saw.
func (b *backupStream) probe(context.Context) (Observation, error) {
	latest := b.lastBackup()
	if latest == b.earlier {
		return probeResult(false, "%s has no new backup, and its last sequence is %d", b.targetName(), b.before.State.Last)
	}
	state := latest.stream.State
	return probeResult(len(latest.archive) > 0 && state.Last >= b.before.State.Last,
		"the backup of %s has %d bytes, and %d messages up to sequence %d",
		b.targetName(), len(latest.archive), state.Messages, state.Last)
}
