package faults

import (
	"context"
	"errors"
	"time"

	"github.com/unibus/unibus/sut/await"
)

type recreateParams struct {
	Set       map[string]any `json:"set" doc:"settings that differ from those of the old stream"`
	Consumers bool           `json:"consumers" doc:"create its durable consumers again"`
	Gap       Duration       `json:"gap" wait:"true" doc:"how long the stream is missing"`
}

func defineRecreateStream() Definition {
	return defineAction(Definition{
		Name: "recreate-stream", On: OnStream, Doc: "deletes a stream and creates it again, empty",
		Mechanism: "requests to the JetStream API; the stream must be missing, then have a new time of creation",
	}, recreateParams{Consumers: true}, func(p recreateParams, c *console) (operation, error) {
		if p.Gap < 0 {
			return nil, errors.New("gap must not be negative")
		}
		set, err := streamSchema.read(p.Set)
		return &recreate{console: c, recreateParams: p, set: set}, err
	})
}

type recreate struct {
	*console
	recreateParams
	set config

	before   info
	durables []info
}

func (r *recreate) prepare(ctx context.Context) (err error) {
	if r.Consumers {
		if err := r.retry(ctx, func() error { return r.listDurables(ctx) }); err != nil {
			return err
		}
	}
	r.before, err = r.read(ctx)
	return err
}

// listDurables stores the stream's durable consumers in r.durables. It skips the consumers that
// servers create for mirrors and sources.
func (r *recreate) listDurables(ctx context.Context) error {
	r.durables = nil
	for offset := 0; ; {
		var page struct {
			Total     int
			Consumers []info
			Missing   []string
		}
		if err := r.ask(ctx, r.api("CONSUMER.LIST", map[string]int{"offset": offset}, &page)); err != nil {
			return err
		}
		if len(page.Missing) > 0 {
			return errors.New("the consumer " + page.Missing[0] + " does not answer")
		}
		for _, c := range page.Consumers {
			if !isUnset(c.Config["durable_name"]) && isUnset(c.Config["direct"]) && isUnset(c.Config["sourcing"]) {
				r.durables = append(r.durables, c)
			}
		}
		if offset += len(page.Consumers); offset >= page.Total || len(page.Consumers) == 0 {
			return nil
		}
	}
}

func (r *recreate) perform(ctx context.Context) error {
	if err := r.remove(ctx, r.before); err != nil {
		return err
	}
	if !await.Sleep(ctx, time.Duration(r.Gap)) {
		return ctx.Err()
	}
	if err := tryNewConfig(r.before.Config, r.set, func(cfg config) error { return r.createAll(ctx, cfg) }); err != nil {
		return err
	}
	return r.await(ctx, effectTimeout, r.probe)
}

// createAll creates the stream and then the consumers in r.durables.
func (r *recreate) createAll(ctx context.Context, stream config) error {
	if err := r.create(ctx, stream); err != nil {
		return err
	}
	consumer := &console{Call: r.Call, cluster: r.cluster}
	defer consumer.closeConns()
	for _, d := range r.durables {
		consumer.Target.Consumer = d.Name
		if err := consumer.create(ctx, d.Config); err != nil {
			return err
		}
	}
	return nil
}

func (r *recreate) probe(ctx context.Context) (Observation, error) {
	now, err := r.info(ctx)
	if err != nil {
		return Observation{}, err
	}
	return observed(!now.Created.Equal(r.before.Created), "%s was created at %s, and its last sequence is %d",
		r.object(), now.Created.UTC().Format(time.RFC3339Nano), now.State.Last)
}
