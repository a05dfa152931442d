package faults

import (
	"context"
	"encoding/json"
	"fmt"
)

type backupParams struct {
	Consumers bool `json:"consumers" doc:"include the consumers"`
	Check     bool `json:"check" doc:"let the server check all messages first"`
}

func defineBackupStream() Definition {
	return defineAction(Definition{
		Name: "backup-stream", On: OnStream, Doc: "takes a snapshot of a stream, for a later restore-stream",
		Mechanism: byJetStreamAPI + "the snapshot must arrive whole, and reach as far as the stream did",
	}, backupParams{Consumers: true}, func(p backupParams, c *console) (operation, error) {
		return &backupStream{console: c, backupParams: p}, nil
	})
}

// backup is a snapshot of a stream.
type backup struct {
	at      int64 // when it began, in the record
	stream  info
	state   json.RawMessage // of the stream, with all that the server has put there
	archive []byte
}

// backupKey names the target's stream.
func (c *console) backupKey() string {
	return Target{Account: c.Target.Account, Domain: c.Target.Domain, Stream: c.Target.Stream}.String()
}

func (c *console) lastBackup() *backup {
	c.Operator.mu.Lock()
	defer c.Operator.mu.Unlock()
	return c.Operator.backups[c.backupKey()]
}

type backupStream struct {
	*console
	backupParams

	before  info
	earlier *backup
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
	return b.await(ctx, 0, b.probe)
}

func (b *backupStream) download(ctx context.Context) error {
	conn, err := b.conn(ctx, b.user())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, copyBound)
	defer cancel()
	taken := &backup{at: b.Operator.Recorder.Now()}
	var answer json.RawMessage
	taken.archive, err = conn.Download(ctx, func(subject string) error {
		return b.ask(ctx, b.api("STREAM.SNAPSHOT",
			map[string]any{"deliver_subject": subject, "no_consumers": !b.Consumers, "jsck": b.Check}, &answer))
	})
	if err != nil {
		return err
	}
	if err := taken.describe(answer); err != nil {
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

func (b *backup) describe(answer []byte) error {
	var whole struct{ State json.RawMessage }
	if err := json.Unmarshal(answer, &whole); err != nil {
		return err
	}
	b.state = whole.State
	return decodeExactly(answer, &b.stream)
}

func (b *backupStream) probe(context.Context) (Observation, error) {
	now := b.lastBackup()
	if now == b.earlier {
		return observed(false, "%s has no new backup, and its last sequence is %d", b.object(), b.before.State.Last)
	}
	s := now.stream.State
	return observed(len(now.archive) > 0 && s.Last >= b.before.State.Last,
		"the backup of %s has %d bytes, and %d messages up to sequence %d", b.object(), len(now.archive), s.Messages, s.Last)
}
