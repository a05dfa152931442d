package check

import (
	"encoding/json"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports/history"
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
}

// operated sums up the changes between two descriptions. first is nil if there is none yet.
func operated(h *history.History, first *observation, o observation) (op operation) {
	if first == nil {
		return op
	}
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

// allows reports whether a stream that had the configuration first may have got another one. A
// description has only the settings that nats.go knows, so only those are compared.
func (op operation) allows(first, got string) bool {
	if len(op.configs) == 0 && !op.moved {
		return first == got
	}
	configs, has, had := op.configs, settings(got), settings(first)
	if !op.edited {
		configs = append(slices.Clone(configs), first)
	}
	return has != nil && slices.ContainsFunc(configs, func(config string) bool {
		want := settings(config)
		return !slices.ContainsFunc(slices.Concat(sortedKeys(has), sortedKeys(had)), func(key string) bool {
			return (key != "placement" || !op.moved) && !reflect.DeepEqual(has[key], want[key])
		})
	})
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

// settings decodes a configuration without its zero values, which encoders write or omit as they
// like.
func settings(config string) map[string]any {
	var all any
	_ = json.Unmarshal([]byte(config), &all) // what is no JSON has no settings
	m, _ := withoutZeros(all).(map[string]any)
	return m
}

func withoutZeros(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key := range v {
			if v[key] = withoutZeros(v[key]); v[key] == nil {
				delete(v, key)
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = withoutZeros(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	case string, float64, bool:
		if reflect.ValueOf(v).IsZero() {
			return nil
		}
	}
	return v
}
