package check

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file lets [StreamMetadata] distinguish operator actions from corruption. A stream's
// description may change between two observations if an operator updated, purged, moved, deleted or
// restored the stream. An action that was confirmed before the second observation must have taken
// effect. An action that was unconfirmed or still in progress allows both the old and the new
// state.
//
// StreamMetadata is the checker that compares a stream's descriptions (its configuration and state) over a run. An
// observation is one such description, with the time at which it was recorded.

// An operatorEffects summarizes what operator actions did to a stream between two observations.
type operatorEffects struct {
	changes         int      // number of actions that may fall between the observations
	reset, purged   bool     // it may be a new incarnation; it may have been purged
	gone, mayBeGone bool     // it was certainly, or possibly, deleted and not recreated
	updated         bool     // one of configs certainly replaced the initial configuration
	configs         []string // configurations that it may have been given, as JetStream API JSON
	moved           bool     // it may have been moved, which changes its placement
	upgraded        bool     // a server may have been replaced by another release
}

// operatorEffectsBetween summarizes the operator actions between the observations first and later. It returns the
// zero value if first is nil.
func operatorEffectsBetween(h *history.History, first *observation, later observation) (eff operatorEffects) {
	if first == nil {
		return eff
	}
	// An upgrade counts if it began (Decided) at any time before the later observation, even before first. It only allows
	// the configuration's JSON text to change, not its settings; see differences.
	eff.upgraded = slices.ContainsFunc(history.Faults(h), func(f history.FaultRun) bool {
		return impact.Of(f.Kind).Has(impact.ReplacesServer) && f.Decided < later.event.At
	})
	affectsStream := func(change history.Change) bool { return change.Stream == later.Target }
	// Streams in different accounts or domains can share a name, and then have targets such as "ORDERS in leaf". If the
	// description records the account and domain (in Use), compare those too.
	if later.Use != nil {
		affectsStream = ledger.New(h).Streams[later.Target].IsTargetOf
	}
	for _, change := range history.Changes(h) {
		if !affectsStream(change) || change.Consumer != "" {
			continue
		}
		// A confirmed change happened between From and To. Any other may happen at any time after From, or never.
		confirmed := change.Seen
		endedBefore, beganAfter := confirmed && change.To < first.event.At, change.From > later.event.At
		if endedBefore || beganAfter {
			continue
		}
		eff.changes++
		done := confirmed && change.To < later.event.At
		switch change.Kind {
		case history.ChangeDeleted:
			eff.reset = true
			eff.mayBeGone = true
			eff.gone = done
		case history.ChangeCreated, history.ChangeRestored:
			eff.reset = true
			eff.mayBeGone = !done // the stream may not have been created yet
			eff.gone = false
		case history.ChangePurged:
			eff.purged = true
		case history.ChangeMoved:
			eff.moved = true
		}
		newConfig := change.After    // "" for a purge or a deletion
		if newConfig != "" && done { // a confirmed update rules out all earlier configurations
			eff.configs = nil
			eff.updated = true
		}
		if newConfig != "" {
			eff.configs = append(eff.configs, newConfig)
		}
	}
	return eff
}

// latest returns the configuration that the stream was last given, or first if there was no update.
func (eff operatorEffects) latest(first string) string {
	if len(eff.configs) == 0 {
		return first
	}
	return eff.configs[len(eff.configs)-1]
}

// allows reports whether got is a valid configuration for a stream that started with first.
func (eff operatorEffects) allows(first, got string) bool {
	configs := eff.configs
	if !eff.updated {
		configs = append(slices.Clone(configs), first)
	}
	return slices.ContainsFunc(configs, func(want string) bool { return len(eff.differences(first, want, got)) == 0 })
}

// differences describes the settings in which got differs from want. An observed configuration has
// only the settings that nats.go knows, so other settings in want are ignored.
func (eff operatorEffects) differences(first, want, got string) []string {
	if want == got {
		return nil
	}
	fullDiff := []string{fmt.Sprintf("the configuration is %s instead of %s", got, want)}
	has, wanted := parseSettings(got), parseSettings(want)
	if has == nil || wanted == nil {
		return fullDiff
	}
	// Compare the settings that a description always has if they are set, and any other that either observation shows.
	keys := slices.Concat(describedSettings, sortedKeys(has), sortedKeys(parseSettings(first)))
	if eff.moved {
		keys = slices.DeleteFunc(keys, func(key string) bool { return key == "placement" })
	}
	differences := has.differences(wanted, streamDefaults, keys)
	untouched := len(eff.configs) == 0 && !eff.moved && !eff.upgraded
	if len(differences) == 0 && untouched { // even the JSON text must then be unchanged
		return fullDiff
	}
	return differences
}

// explains reports whether the operator actions explain the difference between two descriptions.
func (eff operatorEffects) explains(from, to history.Metadata) bool {
	switch {
	case eff.changes == 0 || to.Status == history.StreamSilence: // no action, or no answer to compare
		return false
	case from.Status != to.Status || from.Status == history.StreamAbsent:
		return eff.mayBeGone
	case from.Config != to.Config:
		return len(eff.configs) > 0 || eff.moved
	}
	// Only the state differs. A new incarnation explains any state, and a purge explains a new first sequence.
	return eff.reset || eff.purged && from.First != to.First
}
