package faults

import (
	"context"

	"github.com/unibus/unibus/reports/history"
)

// This file defines create-consumer, a step of a chaos test that creates a durable consumer as an operator would.
// The framework in op.go calls prepare to read the initial state, perform to make the change, and probe to see
// whether the consumer exists.

type createConsumerParams struct {
	Set map[string]any `json:"set" doc:"its settings, with the keys of the JetStream API; ack_policy is explicit"`
}

func defineCreateConsumer() Definition {
	return defineAction(Definition{
		Name: "create-consumer", On: OnConsumer, Doc: "creates a durable consumer",
		Mechanism: jetStreamMechanism + "the consumer's leader must then describe it",
	}, createConsumerParams{}, func(p createConsumerParams, c *console) (operation, error) {
		// The user's settings are validated, and override the defaults.
		set, err := consumerSchema.read(p.Set)
		defaults := config{"durable_name": c.Target.Consumer, "ack_policy": "explicit"}
		return &createConsumer{console: c, config: defaults.with(set)}, err
	})
}

type createConsumer struct {
	*console // the step's target, and the means to talk to the cluster
	config   config
}

// prepare rejects the step if the consumer already exists with different settings. A refusal blames the
// test's plan, not the cluster.
func (c *createConsumer) prepare(ctx context.Context) error {
	existing, err := c.read(ctx)
	if isMissing(err) {
		return nil
	}
	if same, actual := existing.Config.matches(c.config); err == nil && !same {
		return refusef("%s exists with %s: use edit-consumer", c.targetName(), actual)
	}
	return err
}

// perform creates the consumer, waits until it exists, and records the change in the run's history.
func (c *createConsumer) perform(ctx context.Context) error { return c.createTarget(ctx, c.config) }

func (c *createConsumer) probe(ctx context.Context) (Observation, error) {
	// probeExists copies the configuration into a Change. perform records its own Change, so this one is discarded.
	return c.probeExists(&history.Change{})(ctx)
}
