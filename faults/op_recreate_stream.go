package faults

import (
	"context"
	"errors"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file defines the operator action recreate-stream, which replaces a stream with an empty one of the same name.
// The framework in op.go calls prepare to read the initial state, perform to make the change, and probe to see whether
// it has taken effect.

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

// recreate is the operation of one recreate-stream step.
type recreate struct {
	*console // sends API requests about the step's target stream, and records the changes in the history
	recreateParams
	set config // the validated form of Set

	before   jetStreamInfo   // the stream before its deletion
	durables []jetStreamInfo // the consumers to create again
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
			Consumers []jetStreamInfo
			Missing   []string
		}
		if err := r.requestOnce(ctx, r.apiRequest("CONSUMER.LIST", map[string]int{"offset": offset}, &page)); err != nil {
			return err
		}
		// The configuration of a consumer that did not answer is unknown, so it could not be created again.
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
	if err := r.deleteTarget(ctx, r.before); err != nil {
		return err
	}
	if !await.Sleep(ctx, time.Duration(r.Gap)) {
		return ctx.Err()
	}
	// If the server rejects the new settings, tryNewConfig brings the stream back with its old ones. Otherwise a
	// mistake in the test plan would look like a lost stream.
	if err := tryNewConfig(r.before.Config, r.set, func(cfg config) error { return r.createAll(ctx, cfg) }); err != nil {
		return err
	}
	return r.awaitEffect(ctx, effectTimeout, r.probe)
}

// createAll creates the stream and then the consumers in r.durables.
func (r *recreate) createAll(ctx context.Context, stream config) error {
	if err := r.createTarget(ctx, stream); err != nil {
		return err
	}
	// A second console, because create acts on the Target, which must now name each consumer.
	consumer := &console{Call: r.Call, cluster: r.cluster}
	defer consumer.closeConns()
	for _, d := range r.durables {
		consumer.Target.Consumer = d.Name
		if err := consumer.createTarget(ctx, d.Config); err != nil {
			return err
		}
	}
	return nil
}

// probe checks that the stream's creation time has changed.
func (r *recreate) probe(ctx context.Context) (Observation, error) {
	now, err := r.fetchInfo(ctx)
	if err != nil {
		return Observation{}, err
	}
	return probeResult(!now.Created.Equal(r.before.Created), "%s was created at %s, and its last sequence is %d",
		r.targetName(), now.Created.UTC().Format(time.RFC3339Nano), now.State.Last)
}
