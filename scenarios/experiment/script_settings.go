package experiment

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// This file tracks the settings that each stream and consumer has at each step of a script, which is an experiment's
// fixed list of client calls and faults. The script's compiler uses that to translate the step 'edit'.
//
// The JetStream API has no partial update, so an edit sends all settings. To change only what its 'set' names, it must
// send the current value of every other setting. The requests are fixed before the run, so these values must follow
// from the earlier steps.
//
// Sometimes they do not. After an optional edit of max_msgs, the stream has the old or the new limit. We call such a
// setting uncertain. A later edit must name each uncertain setting, or the file is refused.

// A configuration is what the compiler knows about the settings of a stream or consumer. A nil *configuration
// means that the object does not exist. Configurations are immutable, so that backups can share them.
type configuration struct {
	settings  object         // as JSON; nil if unknown, because a raw 'request' step has chosen them
	uncertain map[string]int // for each uncertain setting, the line that made it uncertain
}

// mergeAlternatives returns what is known about an object that has configuration a or b, depending on whether
// the step at line took effect. Settings that differ become uncertain. If the object does not exist in one
// alternative, only the other matters to an edit.
func mergeAlternatives(a, b *configuration, line int) *configuration {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.settings == nil || b.settings == nil:
		return &configuration{}
	}
	uncertain := map[string]int{}
	for _, settings := range []object{a.settings, b.settings} {
		for key := range settings {
			inA, _ := json.Marshal(a.settings[key]) // cannot fail: decoded values
			inB, _ := json.Marshal(b.settings[key])
			if !bytes.Equal(inA, inB) {
				uncertain[key] = line
			}
		}
	}
	maps.Copy(uncertain, a.uncertain)
	maps.Copy(uncertain, b.uncertain)
	return &configuration{settings: a.settings, uncertain: uncertain}
}

// settingsAfterEdit returns all settings that an edit must send to apply changes.
func (c *configuration) settingsAfterEdit(target string, changes object) (object, error) {
	if c.settings == nil {
		return nil, fmt.Errorf("cannot edit %s, because a 'request' step chose its settings: "+
			"update it with another 'request'", target)
	}
	var unnamed []string
	for _, key := range slices.Sorted(maps.Keys(c.uncertain)) {
		if _, named := changes[key]; !named {
			unnamed = append(unnamed, fmt.Sprintf("%s (line %d)", key, c.uncertain[key]))
		}
	}
	if len(unnamed) > 0 {
		return nil, fmt.Errorf("an edit sends all settings of %s, but an earlier step may or may not have changed %s: "+
			"add each of these settings to 'set', with the value that it should have",
			target, strings.Join(unnamed, ", "))
	}
	settings := maps.Clone(c.settings)
	maps.Copy(settings, changes)
	maps.DeleteFunc(settings, func(key string, _ any) bool { return settings[key] == nil }) // null removes a setting
	expandDomains(settings)
	return settings, nil
}

// streamState has the configurations of a stream and its consumers, by consumer name. The stream itself is under "".
type streamState map[string]*configuration

// A streamKey identifies a stream. Two accounts can have streams of the same name.
type streamKey struct{ account, name string }

// A tracker has the configurations after the steps that have been compiled so far.
type tracker struct {
	streams map[streamKey]streamState
	backups map[string]streamState // the latest, by stream name alone, as a run keeps them
}

func newTracker() tracker { return tracker{map[streamKey]streamState{}, map[string]streamState{}} }

// An effect says whether a step has changed the server's state, in a run in which each step happens as written.
type effect int

const (
	effectApplied effect = iota
	effectRefused
	effectUncertain
)

// entryEffect returns the effect of the request in the script entry that is being compiled. An optional entry may fail,
// and any other must get the reply that its 'want' states.
func (c *compiler) entryEffect() effect {
	if c.entry.Optional {
		return effectUncertain
	}
	if !wantsError(c.entry.want) {
		return effectApplied
	}
	_, wanted := cutKey(c.entry.want, "error")
	switch strings.ToLower(strings.TrimSpace(wanted.Value)) {
	case script.NoAnswer, script.ClusterUnavailable: // a request that times out can still take effect
		return effectUncertain
	case script.AnyError:
		if c.duringFault() { // a persistent timeout also satisfies {error: true}
			return effectUncertain
		}
	}
	return effectRefused
}

// duringFault reports whether the steps so far have injected a fault that a later step heals.
func (c *compiler) duringFault() bool {
	active := map[string]bool{}
	for _, s := range c.compiledSteps { // the steps compiled so far
		switch d, _ := faults.Lookup(s.Fault.Verb); {
		case s.Do == script.Heal:
			delete(active, s.Fault.Label)
		case s.Do == script.Fault && !d.Has(faults.Instant):
			active[s.Fault.Label] = true
		}
	}
	return len(active) > 0
}

// stateAfter returns the state after the current entry, whose request replaces before by after if it takes effect.
func (c *compiler) stateAfter(before, after streamState) streamState {
	switch c.entryEffect() {
	case effectApplied:
		return after
	case effectRefused:
		return before
	default:
		merged := streamState{}
		maps.Copy(merged, before)
		for name, config := range after {
			if config != before[name] {
				merged[name] = mergeAlternatives(before[name], config, c.entry.Line)
			}
		}
		return merged
	}
}

// splitTarget splits STREAM or STREAM/consumer into the stream's key, in the current entry's account, and the
// consumer name.
func (c *compiler) splitTarget(target string) (stream streamKey, consumer string) {
	name, consumer, _ := strings.Cut(target, "/")
	account := c.resolveAccount(c.entry.Account)
	if account == c.Account { // the default account has one key, whether or not the entry names it
		account = ""
	}
	return streamKey{account, name}, consumer
}

// trackConfiguration records that the current entry requests config for target. A nil config requests its
// deletion.
func (c *compiler) trackConfiguration(target string, config *configuration) {
	stream, consumer := c.splitTarget(target)
	before := c.tracked.streams[stream]
	after := streamState{}
	if config != nil || consumer != "" { // a deleted stream loses its consumers too
		maps.Copy(after, before)
		after[consumer] = config
	}
	c.tracked.streams[stream] = c.stateAfter(before, after)
}

// track records the effect of a deletion, backup, restore or move. Steps that send settings are tracked where
// they are compiled.
func (c *compiler) track(s script.Step) {
	call := s.Call()
	stream, _ := c.splitTarget(call.Stream)
	streams, backups := c.tracked.streams, c.tracked.backups
	switch {
	case call.API == script.DeleteStream:
		c.trackConfiguration(call.Stream, nil)
	case call.API == script.DeleteConsumer:
		c.trackConfiguration(call.Stream+"/"+call.Consumer, nil)
	case call.API == script.Snapshot:
		backups[call.Stream] = c.stateAfter(backups[call.Stream], streams[stream])
	case call.API == script.Restore:
		streams[stream] = c.stateAfter(streams[stream], backups[call.Stream])
	case s.Do == script.Fault && s.Fault.Verb == "move-stream":
		c.trackMove(s.Fault.Target.Stream)
	}
}

// trackMove makes a stream's placement uncertain, because a move can replace it.
func (c *compiler) trackMove(name string) {
	stream, _ := c.splitTarget(name)
	before := c.tracked.streams[stream][""]
	if before == nil {
		return
	}
	uncertain := map[string]int{"placement": c.entry.Line}
	maps.Copy(uncertain, before.uncertain)
	c.trackConfiguration(name, &configuration{settings: before.settings, uncertain: uncertain})
}

// settingsForEdit returns all settings that an edit of STREAM or STREAM/consumer must send to apply changes.
func (c *compiler) settingsForEdit(target string, changes object) (object, error) {
	if err := c.checkKnown(target); err != nil {
		return nil, err
	}
	stream, consumer := c.splitTarget(target)
	state := c.tracked.streams[stream]
	if config := state[consumer]; config != nil {
		return config.settingsAfterEdit(target, changes)
	}
	if consumer != "" && state[""] != nil {
		return nil, fmt.Errorf("%s does not exist at this step, so an edit would create it: use the step 'consumer'",
			target)
	}
	// The stream does not exist, so the server refuses the edit whatever it sends. Use the settings last sent.
	return (&configuration{settings: c.lastSent[target]}).settingsAfterEdit(target, changes)
}
