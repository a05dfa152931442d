package faults

import (
	"cmp"
	"context"
	"errors"

	"github.com/unibus/unibus/reports/history"
)

type deleteMessageParams struct {
	Seq     int  `json:"seq" doc:"the message's sequence; 0 for the last one"`
	NoErase bool `json:"no_erase" doc:"do not overwrite the message in its file"`
}

func defineDeleteMessage() Definition {
	return defineAction(Definition{
		Name: "delete-message", On: OnStream, Doc: "removes one message from a stream",
		Mechanism: byJetStreamAPI + "the stream's leader must then not find the message",
	}, deleteMessageParams{}, func(p deleteMessageParams, c *console) (operation, error) {
		if p.Seq < 0 {
			return nil, errors.New("seq must not be negative")
		}
		return &deleteMessage{console: c, deleteMessageParams: p}, nil
	})
}

type deleteMessage struct {
	*console
	deleteMessageParams
	seq uint64 // the sequence to delete, with the default resolved
}

func (d *deleteMessage) prepare(ctx context.Context) error {
	before, err := d.read(ctx)
	d.seq = cmp.Or(uint64(d.Seq), before.State.Last, 1)
	return err
}

func (d *deleteMessage) perform(ctx context.Context) error {
	return d.apply(ctx, d.api("STREAM.MSG.DELETE", map[string]any{"seq": d.seq, "no_erase": d.NoErase}, nil), d.probe,
		&history.Change{Kind: history.ChangePurged, FirstSeq: d.seq, LastSeq: d.seq, SureSeq: d.seq})
}

func (d *deleteMessage) probe(ctx context.Context) (Observation, error) {
	err := d.ask(ctx, d.api("STREAM.MSG.GET", map[string]any{"seq": d.seq}, nil))
	switch {
	case hasCode(err, codeNoMessage):
		return observed(true, "%s has no message %d", d.object(), d.seq)
	case err != nil:
		return Observation{}, err
	}
	return observed(false, "%s has message %d", d.object(), d.seq)
}
