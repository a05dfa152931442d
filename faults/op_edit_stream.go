package faults

import (
	"context"
	"errors"

	"github.com/unibus/unibus/reports/history"
)

// This file defines edit-stream, a test step that updates a stream's configuration through the JetStream API as an
// operator would. edit-consumer shares its logic. Like every operator action (op.go), it reads the initial state in
// prepare, makes the change in perform, and has a probe that reports whether the change is visible.

type editParams struct {
	Set map[string]any `json:"set" need:"true" doc:"the settings that change, with the keys of the JetStream API"`
}

func defineEditStream() Definition {
	return defineAction(Definition{
		Name: "edit-stream", On: OnStream, Doc: "updates the given settings of a stream, and leaves the rest unchanged",
		Mechanism: jetStreamMechanism + "the stream's leader must show the new settings",
	}, editParams{}, newConfigUpdate(streamSchema))
}

// edit updates the configuration of a stream or a consumer.
type edit struct {
	*console        // the session with the cluster, and the target stream or consumer
	set      config // the settings to change

	before, accepted jetStreamInfo // the state before the update, and the server's response to it
	change           history.Change
}

// newConfigUpdate returns the constructor of an edit whose settings are validated against s.
func newConfigUpdate(s schema) func(editParams, *console) (operation, error) {
	return func(p editParams, c *console) (operation, error) {
		if len(p.Set) == 0 {
			return nil, errors.New("'set' is required: give the settings to change, such as {num_replicas: 3}")
		}
		c.alwaysSend = true // even if the settings already have these values
		set, err := s.read(p.Set)
		return &edit{console: c, set: set}, err
	}
}

func (e *edit) prepare(ctx context.Context) (err error) {
	e.before, err = e.read(ctx)
	return err
}

// perform sends the whole configuration with e.set merged in, waits until the probe sees the new settings, and records
// the change for the checkers.
func (e *edit) perform(ctx context.Context) error {
	after := e.before.Config.with(e.set)
	e.change = history.Change{Kind: history.ChangeEdited, Before: e.before.Config.String(), After: after.String()}
	return e.apply(ctx, e.write("update", after, &e.accepted), e.probe, &e.change)
}

// probe checks that the leader reports the new settings. If it does not, the response to the update
// tells two cases apart. If the response had the new settings, the update may still take effect. If
// it did not, the server ignored or replaced a setting, and the action fails with ErrRefused.
func (e *edit) probe(ctx context.Context) (Observation, error) {
	now, err := e.fetchInfo(ctx)
	if err != nil {
		return Observation{}, err
	}
	seen, actual := now.Config.matches(e.set) // actual describes the current values of those settings
	inResponse, _ := e.accepted.Config.matches(e.set)
	ignored := !seen && e.accepted.Config != nil && !inResponse
	if seen || ignored {
		e.change.After = now.Config.String() // the checkers need what the server applied, not what was requested
	}
	if ignored {
		return Observation{}, refusef("the server accepted the edit, but answered with other values: %s; it may be too "+
			"old for a setting, or have replaced a value by its default", actual)
	}
	return probeResult(seen, "%s has %s", e.targetName(), actual)
}
