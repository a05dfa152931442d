package faults

import (
	"context"
	"errors"

	"github.com/unibus/unibus/reports/history"
)

type editParams struct {
	Set map[string]any `json:"set" need:"true" doc:"the settings that change, with the keys of the JetStream API"`
}

func defineEditStream() Definition {
	return defineAction(Definition{
		Name: "edit-stream", On: OnStream, Doc: "changes settings of a stream, and keeps all others",
		Mechanism: byJetStreamAPI + "the stream's leader must show the new settings",
	}, editParams{}, newEdit(streamSchema))
}

// edit updates the configuration of a stream or a consumer.
type edit struct {
	*console
	set config

	before, accepted info // the state before the update, and the server's response to it
	change           history.Change
}

func newEdit(s schema) func(editParams, *console) (operation, error) {
	return func(p editParams, c *console) (operation, error) {
		if len(p.Set) == 0 {
			return nil, errors.New("set is needed: the settings that change, such as {num_replicas: 3}")
		}
		c.alwaysSend = true
		set, err := s.read(p.Set)
		return &edit{console: c, set: set}, err
	}
}

func (e *edit) prepare(ctx context.Context) (err error) {
	e.before, err = e.read(ctx)
	return err
}

func (e *edit) perform(ctx context.Context) error {
	after := e.before.Config.with(e.set)
	e.change = history.Change{Kind: history.ChangeEdited, Before: e.before.Config.String(), After: after.String()}
	return e.apply(ctx, e.write("update", after, &e.accepted), e.probe, &e.change)
}

// probe checks that the leader reports the new settings. If it does not, the response to the update
// tells two cases apart. If the response had the new settings, the update may still take effect. If
// it did not, the server ignored or replaced a setting, and the action fails with ErrRefused.
func (e *edit) probe(ctx context.Context) (Observation, error) {
	now, err := e.info(ctx)
	if err != nil {
		return Observation{}, err
	}
	seen, has := now.Config.has(e.set)
	inResponse, _ := e.accepted.Config.has(e.set)
	ignored := !seen && e.accepted.Config != nil && !inResponse
	if seen || ignored {
		e.change.After = now.Config.String()
	}
	if ignored {
		return Observation{}, refusef("the server accepted the edit, but answered with other values: %s; it may be too "+
			"old for a setting, or have replaced a value by its default", has)
	}
	return observed(seen, "%s has %s", e.object(), has)
}
