package faults

import "context"

// This file defines delete-stream, a step of a chaos test that deletes a stream as an operator would. The framework in
// op.go calls prepare and then perform when the step's turn comes. The step succeeds once probe sees its goal: the
// target does not exist. delete-consumer uses the same operation.

func defineDeleteStream() Definition {
	return defineAction(Definition{
		Name: "delete-stream", On: OnStream, Doc: "deletes a stream with its messages and consumers",
		Mechanism: jetStreamMechanism + "the cluster must then not find the stream",
	}, struct{}{}, newDeletion)
}

// deletion deletes a stream or a consumer.
type deletion struct {
	*console // the step's target, and the means to talk to the cluster

	before jetStreamInfo // the target's info before the deletion; the history records its configuration and sequences
}

func newDeletion(_ struct{}, c *console) (operation, error) { return &deletion{console: c}, nil }

// prepare reads the target's info. A missing target is not an error, because the goal then holds already. Unless the
// target appears within idleTimeout, the framework skips perform and records that the step had nothing to do.
func (d *deletion) prepare(ctx context.Context) (err error) {
	if d.before, err = d.read(ctx); isMissing(err) {
		return nil
	}
	return err
}

func (d *deletion) perform(ctx context.Context) error { return d.deleteTarget(ctx, d.before) }

func (d *deletion) probe(ctx context.Context) (Observation, error) { return d.probeGone(ctx) }
