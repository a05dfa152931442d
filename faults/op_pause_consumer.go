package faults

import (
	"context"
	"errors"
	"time"

	"github.com/unibus/unibus/reports/history"
)

type pauseConsumerParams struct {
	Pause Duration `json:"pause" wait:"true" doc:"until the server resumes the consumer; the next step does not wait"`
}

func definePauseConsumer() Definition {
	return defineAction(Definition{
		Name: "pause-consumer", On: OnConsumer, Doc: "pauses the deliveries of a consumer (nats-server 2.11 and later)",
		Mechanism: byJetStreamAPI + "the consumer's leader must show the end of the pause",
	}, pauseConsumerParams{Pause: Duration(10 * time.Second)}, func(p pauseConsumerParams, c *console) (operation, error) {
		if p.Pause <= 0 {
			return nil, errors.New("pause must be longer than 0s")
		}
		return &pauseConsumer{edit{console: c}, time.Duration(p.Pause)}, nil
	})
}

// pauseConsumer is a configuration update of pause_until, which has a separate API endpoint.
type pauseConsumer struct {
	edit
	pause time.Duration
}

func (p *pauseConsumer) prepare(ctx context.Context) error {
	if err := p.requireRelease(ctx, "v2.11"); err != nil {
		return err
	}
	err := p.edit.prepare(ctx)
	p.set = config{"pause_until": time.Now().Add(p.pause).UTC().Format(time.RFC3339Nano)}
	return err
}

func (p *pauseConsumer) perform(ctx context.Context) error {
	p.change = history.Change{Kind: history.ChangeEdited, Before: p.before.Config.String(),
		After: p.before.Config.with(p.set).String()}
	return p.apply(ctx, p.api("CONSUMER.PAUSE", p.set, nil), p.probe, &p.change)
}
