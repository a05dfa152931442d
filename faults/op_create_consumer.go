package faults

import (
	"context"

	"github.com/unibus/unibus/reports/history"
)

type createConsumerParams struct {
	Set map[string]any `json:"set" doc:"its settings, with the keys of the JetStream API; ack_policy is explicit"`
}

func defineCreateConsumer() Definition {
	return defineAction(Definition{
		Name: "create-consumer", On: OnConsumer, Doc: "creates a durable consumer",
		Mechanism: byJetStreamAPI + "the consumer's leader must then describe it",
	}, createConsumerParams{}, func(p createConsumerParams, c *console) (operation, error) {
		set, err := consumerSchema.read(p.Set)
		return &createConsumer{c, config{"durable_name": c.Target.Consumer, "ack_policy": "explicit"}.with(set)}, err
	})
}

type createConsumer struct {
	*console
	config config
}

// prepare rejects the step if the consumer already exists with different settings.
func (c *createConsumer) prepare(ctx context.Context) error {
	now, err := c.read(ctx)
	if isMissing(err) {
		return nil
	}
	if same, has := now.Config.has(c.config); err == nil && !same {
		return refusef("%s exists with %s: use edit-consumer", c.object(), has)
	}
	return err
}

func (c *createConsumer) perform(ctx context.Context) error { return c.create(ctx, c.config) }

func (c *createConsumer) probe(ctx context.Context) (Observation, error) {
	return c.probeExists(&history.Change{})(ctx)
}
