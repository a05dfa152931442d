package faults

import (
	"cmp"
	"context"
	"errors"

	"github.com/unibus/unibus/reports/history"
)

// This file defines the operator action delete-message, which deletes one message from a stream during a test and
// records that in the history, so that the checkers do not report the message as lost. It implements the operation
// interface (op.go): prepare reads the initial state, perform makes the change, and probe reports whether the goal
// holds.

type deleteMessageParams struct {
	Seq     int  `json:"seq" doc:"the message's sequence; 0 for the last one"`
	NoErase bool `json:"no_erase" doc:"do not overwrite the message in its file"`
}

func defineDeleteMessage() Definition {
	return defineAction(Definition{
		Name: "delete-message", On: OnStream, Doc: "removes one message from a stream",
		Mechanism: jetStreamMechanism + "the stream's leader must then not find the message",
	}, deleteMessageParams{}, func(p deleteMessageParams, c *console) (operation, error) {
		if p.Seq < 0 {
			return nil, errors.New("seq must not be negative")
		}
		return &deleteMessage{console: c, deleteMessageParams: p}, nil
	})
}

type deleteMessage struct {
	*console // the action's access to the cluster and to the target stream
	deleteMessageParams
	seq uint64 // the sequence to delete, with the default resolved
}

func (d *deleteMessage) prepare(ctx context.Context) error {
	streamInfo, err := d.read(ctx)
	d.seq = cmp.Or(uint64(d.Seq), streamInfo.State.Last, 1) // 1 if the stream never had a message
	return err
}

// perform sends the deletion, waits until probe sees its effect, and records it as a purge of one sequence. A purge
// may have removed FirstSeq to LastSeq, and has certainly removed up to SureSeq; here all three are the same.
func (d *deleteMessage) perform(ctx context.Context) error {
	return d.apply(ctx, d.apiRequest("STREAM.MSG.DELETE", map[string]any{"seq": d.seq, "no_erase": d.NoErase}, nil),
		d.probe, &history.Change{Kind: history.ChangePurged, FirstSeq: d.seq, LastSeq: d.seq, SureSeq: d.seq})
}

func (d *deleteMessage) probe(ctx context.Context) (Observation, error) {
	err := d.requestOnce(ctx, d.apiRequest("STREAM.MSG.GET", map[string]any{"seq": d.seq}, nil))
	switch {
	case hasCode(err, codeNoMessage):
		return probeResult(true, "%s has no message %d", d.targetName(), d.seq)
	case err != nil:
		return Observation{}, err
	}
	return probeResult(false, "%s has message %d", d.targetName(), d.seq)
}
