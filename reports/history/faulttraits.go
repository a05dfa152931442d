package history

import (
	"regexp"
	"slices"
)

// FaultTraits say what a fault does to its nodes. Checkers go by them: a fault's name begins with a
// label that the user chose.
type FaultTraits uint

// Traits of faults. Records have their values.
const (
	FaultEndsProcess   FaultTraits = 1 << iota // the node loses its memory
	FaultLosesUnsynced                         // and what it had written without a sync
	FaultLosesData                             // what it had synced is lost or damaged
	FaultMovesClock
	FaultKills     // the process gets no time to save its state
	FaultFailsDisk // reads or writes fail, and the server may give up its stores
)

// Has reports whether the fault has one of some traits.
func (t FaultTraits) Has(some FaultTraits) bool { return t&some != 0 }

// Keys in the Data of a fault's events.
const dataKind, dataTraits = "fault_kind", "fault_traits"

// DataSkew is the key of the seconds by which a fault sets a clock off, apart from a drift.
const DataSkew = "fault_skew_s"

// OfFault returns the event as a stage of a fault with a kind and traits.
func (e Event) OfFault(kind string, traits FaultTraits) Event {
	if e.Data == nil {
		e.Data = map[string]any{}
	}
	e.Kind, e.Data[dataKind], e.Data[dataTraits] = "fault", kind, float64(traits)
	return e
}

// Fault reads what [Event.OfFault] has written. Older records have only a name.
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
	// kindInName finds the kind and the parameters in "LABEL clock(1h0m0s)[n2]#3". Only the kind is always there.
	kindInName = regexp.MustCompile(`(?:^| )([a-z-]+)(\(.*\))?(?:\[[^[]*|#\d+)?$`)
	withPower  = regexp.MustCompile(`power_failure(=|: )true`)
)

// unrecordedTraits has the kinds of faults in records without traits. New kinds do not belong here.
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
