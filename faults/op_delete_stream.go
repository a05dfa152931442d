package faults

import "context"

func defineDeleteStream() Definition {
	return defineAction(Definition{
		Name: "delete-stream", On: OnStream, Doc: "deletes a stream with its messages and consumers",
		Mechanism: jetStreamMechanism + "the cluster must then not find the stream",
	}, struct{}{}, newDeletion)
}

// deletion deletes a stream or a consumer.
type deletion struct {
	*console
	before jetStreamInfo
}

func newDeletion(_ struct{}, c *console) (operation, error) { return &deletion{console: c}, nil }

func (d *deletion) prepare(ctx context.Context) (err error) {
	if d.before, err = d.read(ctx); isMissing(err) {
		return nil
	}
	return err
}

func (d *deletion) perform(ctx context.Context) error { return d.deleteTarget(ctx, d.before) }

func (d *deletion) probe(ctx context.Context) (Observation, error) { return d.probeGone(ctx) }
