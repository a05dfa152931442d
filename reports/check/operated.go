package check

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// operation is what operator actions did to a stream between two descriptions.
type operation struct {
	changes         int
	reset, purged   bool     // it may be another stream; it may have lost its start
	gone, mayBeGone bool     // it was deleted, and not created again
	edited          bool     // it certainly got one of configs
	configs         []string // that it may have got, as the API has them
	moved           bool
	upgraded        bool // another release may describe it
}

// operated sums up the changes between two descriptions. first is nil if there is none yet.
func operated(h *history.History, first *observation, o observation) (op operation) {
	if first == nil {
		return op
	}
	op.upgraded = slices.ContainsFunc(history.Faults(h), func(f history.FaultRun) bool {
		return impact.Of(f.Kind).Has(impact.ReplacesServer) && f.Decided < o.event.At
	})
	ours := func(c history.Change) bool { return c.Stream == o.Target }
	if o.Use != nil {
		ours = ledger.New(h).Streams[o.Target].IsTargetOf
	}
	for _, c := range history.Changes(h) {
		if !ours(c) || c.Consumer != "" {
			continue
		}
		endedBefore, beganAfter := c.Seen && c.To < first.event.At, c.From > o.event.At
		if endedBefore || beganAfter {
			continue
		}
		op.changes++
		done := c.Seen && c.To < o.event.At
		switch c.Kind {
		case history.ChangeDeleted:
			op.reset, op.mayBeGone, op.gone = true, true, done
		case history.ChangeCreated, history.ChangeRestored:
			op.reset, op.mayBeGone, op.gone = true, !done, false
		case history.ChangePurged:
			op.purged = true
		case history.ChangeMoved:
			op.moved = true
		}
		if c.After != "" && done {
			op.configs, op.edited = nil, true
		}
		if c.After != "" {
			op.configs = append(op.configs, c.After)
		}
	}
	return op
}

// latest is the configuration that the stream was last given.
func (op operation) latest(first string) string {
	if len(op.configs) == 0 {
		return first
	}
	return op.configs[len(op.configs)-1]
}

// allows reports whether a stream that had the configuration first may have got another one.
func (op operation) allows(first, got string) bool {
	configs := op.configs
	if !op.edited {
		configs = append(slices.Clone(configs), first)
	}
	return slices.ContainsFunc(configs, func(want string) bool { return len(op.differences(first, want, got)) == 0 })
}

// differences describes the settings in which a description is not as wanted. A description has only
// those that nats.go knows, so only those are compared.
func (op operation) differences(first, want, got string) []string {
	if want == got {
		return nil
	}
	whole := []string{fmt.Sprintf("the configuration is %s instead of %s", got, want)}
	has, wanted := parseSettings(got), parseSettings(want)
	if has == nil || wanted == nil {
		return whole
	}
	keys := slices.Concat(describedSettings, sortedKeys(has), sortedKeys(parseSettings(first)))
	if op.moved {
		keys = slices.DeleteFunc(keys, func(key string) bool { return key == "placement" })
	}
	differences := has.differences(wanted, streamDefaults, keys)
	untouched := len(op.configs) == 0 && !op.moved && !op.upgraded
	if len(differences) == 0 && untouched { // nothing explains even another spelling
		return whole
	}
	return differences
}

// excuses reports whether the operator actions explain a change of a description.
func (op operation) excuses(from, to history.Metadata) bool {
	switch {
	case op.changes == 0 || to.Status == history.StreamSilence:
		return false
	case from.Status != to.Status || from.Status == history.StreamAbsent:
		return op.mayBeGone
	case from.Config != to.Config:
		return len(op.configs) > 0 || op.moved
	}
	return op.reset || op.purged && from.First != to.First
}
