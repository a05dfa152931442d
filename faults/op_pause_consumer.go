package faults

import (
	"context"
	"errors"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file defines pause-consumer, a test step that pauses a consumer through the JetStream API as an operator would.
// The server stores the pause as the setting pause_until, so the step reuses the probe of a configuration update
// (op_edit_stream.go), which checks that the consumer leader shows the settings in p.set.

type pauseConsumerParams struct {
	Pause Duration `json:"pause" wait:"true" doc:"how long the consumer stays paused; the next step does not wait"`
}

func definePauseConsumer() Definition {
	return defineAction(Definition{
		Name: "pause-consumer", On: OnConsumer, Doc: "pauses a consumer (nats-server 2.11 and later)",
		Mechanism: jetStreamMechanism + "the consumer's leader must show the end of the pause",
	}, pauseConsumerParams{Pause: Duration(10 * time.Second)}, func(p pauseConsumerParams, c *console) (operation, error) {
		if p.Pause <= 0 {
			return nil, errors.New("pause must be longer than 0s")
		}
		return &pauseConsumer{edit: edit{console: c}, pause: time.Duration(p.Pause)}, nil
	})
}

// pauseConsumer is a configuration update of pause_until, which has a separate API endpoint.
type pauseConsumer struct {
	edit
	pause time.Duration
}

// prepare reads the consumer's configuration, and fixes the end of the pause. It changes nothing in the cluster.
func (p *pauseConsumer) prepare(ctx context.Context) error {
	if err := p.requireRelease(ctx, "v2.11"); err != nil {
		return err
	}
	err := p.edit.prepare(ctx)
	p.set = config{"pause_until": time.Now().Add(p.pause).UTC().Format(time.RFC3339Nano)}
	return err
}

// perform sends the request, waits until the probe sees the pause, and records the change for the checkers.
func (p *pauseConsumer) perform(ctx context.Context) error {
	p.change = history.Change{Kind: history.ChangeEdited, Before: p.before.Config.String(),
		After: p.before.Config.with(p.set).String()}
	return p.apply(ctx, p.apiRequest("CONSUMER.PAUSE", p.set, nil /* response */), p.probe, &p.change)
}
