package faults

import (
	"cmp"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// recordedTraits are those that checkers go by.
var recordedTraits = map[Trait]history.FaultTraits{
	EndsProcess: history.FaultEndsProcess, kills: history.FaultKills, cutsPower: history.FaultLosesUnsynced,
	LosesData | dropsReplicas: history.FaultLosesData, failsDisk: history.FaultFailsDisk,
	MovesClock: history.FaultMovesClock,
}

// definedAs has the definitions of the faults that their constructors give another name.
var definedAs = map[string]string{
	"clock": "clock-forward", howBitFlip: "damage", howTruncate: "damage",
}

// Recorded returns what a history says of a fault: its kind, and the traits of its definition and its
// parameters. A [Group] has the traits of its parts, and a [Noop] has none.
func Recorded(f Fault) (kind string, traits history.FaultTraits) {
	kind = f.Name()[:strings.IndexAny(f.Name()+"[", "([")]
	d, _ := Lookup(cmp.Or(definedAs[kind], kind))
	switch f := f.(type) {
	case *group:
		for _, part := range f.parts {
			_, t := Recorded(part)
			traits |= t
		}
		return kind, traits
	case *crash:
		if f.trap.PowerOff {
			d.Traits |= cutsPower
		}
	}
	for t, recorded := range recordedTraits {
		if d.Has(t) {
			traits |= recorded
		}
	}
	return kind, traits
}
