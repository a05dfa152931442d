package explore

import (
	"fmt"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// A treatment is a set of flags with what exploration must know about a fault or an operator action, in
// addition to its traits in the catalogue.
type treatment uint

const (
	// byDefault marks a verb that is used without being named. The servers must promise to survive it, and the
	// checkers of all workloads must handle it. Adding such a verb changes the runs that each seed generates,
	// but not stored findings, which list their steps.
	byDefault treatment = 1 << iota
	// hasReactions: its victim must report itself unhealthy, and the others stay ready. See [Run.reactions].
	hasReactions
	// expectsLeaders: it silences its victims cleanly, so a majority of other nodes must elect leaders.
	expectsLeaders
	// distrustsDisk: its victim may forget what it has told its Raft peers. [faults.LosesData] implies this.
	distrustsDisk
	// needsSync: it loses acknowledged writes unless each is synced. A fault that cuts the power implies this.
	needsSync

	// whenNamed is the absence of byDefault.
	whenNamed treatment = 0
)

// treatments has a row for each of [Verbs]. The rows with hasReactions are picked by position, so reordering
// them changes the runs that each seed generates.
var treatments = []struct {
	verb string
	treatment
}{
	{"partition", byDefault | hasReactions | expectsLeaders},
	{"kill", byDefault | hasReactions},
	{"pause", byDefault | hasReactions | expectsLeaders},
	{"clock-forward", byDefault | hasReactions},
	{"clock-back", byDefault | hasReactions},
	{"disk-full", byDefault | hasReactions},
	{"write-error", byDefault | hasReactions},
	{"fsync-error", byDefault | hasReactions | needsSync},

	// Processes, clocks and resources.
	{"stop", byDefault},
	{"restart", byDefault},
	{"oom-kill", byDefault},
	{"clock-strobe", whenNamed},
	{"clock-drift", whenNamed},
	{"limit-cpu", whenNamed},
	{"out-of-descriptors", whenNamed},

	// Disks.
	{"power-failure", byDefault},
	{"torn-write", byDefault},
	{"crash", byDefault},
	{"damage", byDefault},
	{"wipe", byDefault},
	{"wrong-disk", byDefault | distrustsDisk},
	{"slow-fsync", byDefault},
	{"read-error", whenNamed | distrustsDisk},
	{"lying-fsync", whenNamed | distrustsDisk},
	{"slow-read", whenNamed},
	{"kill-and-wipe", whenNamed},

	// The network.
	{"isolate", byDefault | expectsLeaders},
	{"cut-links", byDefault},
	{"packet-loss", byDefault},
	{"latency", byDefault},
	{"duplicate-packets", byDefault},
	{"corrupt-packets", byDefault},
	{"reorder-packets", byDefault},
	{"limit-bandwidth", byDefault},
	{"reset-connections", byDefault},
	{"half-open", byDefault},
	{"dns-failure", byDefault},
	{"majority-ring", byDefault},
	{"drop-inbound", byDefault},
	{"drop-outbound", byDefault},
	{"cut-routes", byDefault},
	{"cut-clients", byDefault},
	{"cut-gateways", byDefault},
	{"cut-leafs", byDefault},

	// Operator actions.
	{"step-down", byDefault},
	{"lame-duck", byDefault},
	{"reload", byDefault},
	{"peer-remove", byDefault},
	{"add-node", byDefault},
	{"move-stream", byDefault},
	{"rollout", whenNamed},
	{"edit-stream", whenNamed},
	{"recreate-stream", whenNamed},
	{"delete-stream", whenNamed},
	{"purge", whenNamed},
	{"delete-message", whenNamed},
	{"backup-stream", whenNamed},
	{"restore-stream", whenNamed},
	{"create-consumer", whenNamed},
	{"edit-consumer", whenNamed},
	{"pause-consumer", whenNamed},
	{"delete-consumer", whenNamed},
}

// treats reports whether the row of a verb has a treatment.
func treats(verb string, t treatment) bool {
	for _, row := range treatments {
		if row.verb == verb {
			return row.treatment&t != 0
		}
	}
	return false
}

// verbsWith lists the verbs with a treatment, in the order of their rows.
func verbsWith(t treatment) (verbs []string) {
	for _, row := range treatments {
		if row.treatment&t != 0 {
			verbs = append(verbs, row.verb)
		}
	}
	return verbs
}

// Verbs returns the names of the faults and operator actions that exploration can inject. The usual verbs are
// used by default, and the optional verbs only when the options name them.
func Verbs() (usual, optional []string) {
	for _, verb := range planner.PickableVerbs() {
		switch d, _ := faults.Lookup(verb); {
		case simulable(d) != nil, d.On == faults.OnApp:
		case treats(verb, byDefault):
			usual = append(usual, verb)
		default:
			optional = append(optional, verb)
		}
	}
	return usual, optional
}

// simulable returns an error if the simulation lacks a capability that d needs.
func simulable(d faults.Definition) error {
	for _, c := range d.Needs() {
		if why := inside.Missing().Missing(c); why != "" {
			return fmt.Errorf("the simulation cannot play %s: %s", d.Name, why)
		}
	}
	return nil
}
