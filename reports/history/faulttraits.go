package history

import (
	"regexp"
	"slices"
)

// FaultTraits is a bit set of a fault's effects on its nodes. Checkers use the traits rather than
// the fault's name, which begins with a user-chosen label.
type FaultTraits uint

// Fault traits. The numeric values are stored in histories and must not change.
const (
	FaultEndsProcess   FaultTraits = 1 << iota // the process ends and loses its in-memory state
	FaultLosesUnsynced                         // writes that were not synced are lost
	FaultLosesData                             // synced data is lost or damaged
	FaultMovesClock
	FaultKills     // the process gets no time to save its state
	FaultFailsDisk // reads or writes fail, and the server may give up its stores
)

// Has reports whether t includes any of the given traits.
func (t FaultTraits) Has(some FaultTraits) bool { return t&some != 0 }

// Keys in the Data of a fault's events.
const dataKind, dataTraits = "fault_kind", "fault_traits"

// DataSkew is the Event.Data key for the clock offset that a fault applies, in seconds, excluding
// drift.
const DataSkew = "fault_skew_s"

// OfFault returns e marked as an event of a fault with the given kind and traits.
func (e Event) OfFault(kind string, traits FaultTraits) Event {
	if e.Data == nil {
		e.Data = map[string]any{}
	}
	e.Kind = "fault"
	e.Data[dataKind] = kind
	e.Data[dataTraits] = float64(traits)
	return e
}

// Fault returns the kind and traits stored by [Event.OfFault]. Older histories lack both, so they
// are then inferred from the event's name.
func (e Event) Fault() (kind string, traits FaultTraits) {
	if kind, ok := e.Data[dataKind].(string); ok {
		bits, _ := e.Data[dataTraits].(float64)
		return kind, FaultTraits(bits)
	}
	m := kindInName.FindStringSubmatch(e.Name)
	if m == nil {
		return "", 0
	}
	for t, kinds := range unrecordedTraits {
		if slices.Contains(kinds, m[1]) {
			traits = t
		}
	}
	if unprobed, _ := e.Data[DataUnprobed].(string); m[1] == "crash" && withPower.MatchString(m[2]+unprobed) {
		traits |= FaultLosesUnsynced
	}
	return m[1], traits
}

var (
	// kindInName extracts the kind and parameters from a name such as "LABEL clock(1h0m0s)[n2]#3".
	// Everything but the kind is optional.
	kindInName = regexp.MustCompile(`(?:^| )([a-z-]+)(\(.*\))?(?:\[[^[]*|#\d+)?$`)
	withPower  = regexp.MustCompile(`power_failure(=|: )true`)
)

// unrecordedTraits lists the fault kinds by their traits, for histories that predate recorded
// traits. Do not add new kinds.
var unrecordedTraits = map[FaultTraits][]string{
	FaultEndsProcess: {"stop", "restart", "lame-duck", "upgrade", "rollout"},
	FaultMovesClock:  {"clock", "clock-forward", "clock-back", "clock-strobe", "clock-drift"},
	FaultFailsDisk:   {"disk-full", "fsync-error", "sync-error", "write-error", "read-error"},

	FaultEndsProcess | FaultLosesData:                  {"peer-remove"},
	FaultEndsProcess | FaultKills:                      {"kill", "oom-kill", "crash"},
	FaultEndsProcess | FaultKills | FaultLosesUnsynced: {"power-failure", "torn-write"},
	FaultEndsProcess | FaultKills | FaultLosesData: {"wipe", "kill-and-wipe", "wrong-disk", "damage", "bit-flip",
		"truncate"},
}
