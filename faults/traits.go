package faults

import (
	"cmp"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Checkers judge a run from its recorded history alone, and must know what each fault may have
// done, such as losing unsynced data. This file translates a fault's catalogue traits
// (definition.go) to the flags that the history stores.

// recordedTraits maps traits to the flags that the history stores for the checkers. A key with
// several traits matches a definition that has any of them.
var recordedTraits = map[Trait]history.FaultTraits{
	EndsProcess: history.FaultEndsProcess, traitKills: history.FaultKills, traitCutsPower: history.FaultLosesUnsynced,
	LosesData | traitDropsReplicas: history.FaultLosesData, traitFailsDisk: history.FaultFailsDisk,
	MovesClock: history.FaultMovesClock,
}

// definitionNameByKind maps a fault's kind to the name of its definition, where the two differ.
var definitionNameByKind = map[string]string{
	"clock": "clock-forward", howBitFlip: "damage", howTruncate: "damage",
}

// Recorded returns the kind and the traits that the history stores for f. The kind is f's name
// without parameters and victims. The traits follow from f's definition and parameters. A [Group]
// has the traits of its parts, and a [Noop] has none.
func Recorded(f Fault) (kind string, traits history.FaultTraits) {
	// For example, "latency(delay=50ms)[n1]" has the kind "latency". The added "[" ensures a match.
	kind = f.Name()[:strings.IndexAny(f.Name()+"[", "([")]
	d, _ := Lookup(cmp.Or(definitionNameByKind[kind], kind))
	switch f := f.(type) {
	case *group:
		for _, part := range f.parts {
			_, t := Recorded(part)
			traits |= t
		}
		return kind, traits
	case *crash:
		if f.trap.PowerOff {
			d.Traits |= traitCutsPower
		}
	}
	for t, recorded := range recordedTraits {
		if d.Has(t) {
			traits |= recorded
		}
	}
	return kind, traits
}
