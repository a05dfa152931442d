package explore

import (
	"fmt"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// Exploration searches for bugs with many simulated runs of random faults. A verb is the name of a fault or an operator
// action in the catalogue of package faults. This file says which verbs exploration uses by default, and what its
// checks may assume about each. A fault's victims are the nodes that it hits. Row order and flags affect which runs a
// seed generates.

// A treatment is a set of flags with what exploration must know about a fault or an operator action, in
// addition to its traits in the catalogue.
type treatment uint

const (
	// byDefault marks a verb that is used without being named. The servers must promise to survive it, and the
	// checkers of all workloads must handle it. Adding such a verb changes the runs that each seed generates,
	// but not stored findings, which list their steps.
	byDefault treatment = 1 << iota
	// affectsHealth: its victim must report itself unhealthy, and the others stay ready. See [Run.reactions].
	affectsHealth
	// expectsLeaders: it silences its victims cleanly, so a majority of other nodes must elect leaders.
	expectsLeaders
	// mayLoseRaftState: its victim may forget what it has told its Raft peers. [faults.LosesData] implies this.
	mayLoseRaftState
	// needsSync: it loses acknowledged writes unless each is synced. A fault that cuts the power implies this.
	needsSync

	// whenNamed is the absence of byDefault.
	whenNamed treatment = 0
)

// verbTreatments has a row for each of [Verbs]. The rows with affectsHealth are picked by position, so reordering
// them changes the runs that each seed generates.
var verbTreatments = []struct {
	verb string
	treatment
}{
	{"partition", byDefault | affectsHealth | expectsLeaders},
	{"kill", byDefault | affectsHealth},
	{"pause", byDefault | affectsHealth | expectsLeaders},
	{"clock-forward", byDefault | affectsHealth},
	{"clock-back", byDefault | affectsHealth},
	{"disk-full", byDefault | affectsHealth},
	{"write-error", byDefault | affectsHealth},
	{"fsync-error", byDefault | affectsHealth | needsSync},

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
	{"wrong-disk", byDefault | mayLoseRaftState},
	{"slow-fsync", byDefault},
	{"read-error", whenNamed | mayLoseRaftState},
	{"lying-fsync", whenNamed | mayLoseRaftState},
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

// hasTreatment reports whether the row of a verb has a treatment.
func hasTreatment(verb string, t treatment) bool {
	for _, row := range verbTreatments {
		if row.verb == verb {
			return row.treatment&t != 0
		}
	}
	return false
}

// verbsWith lists the verbs with a treatment, in the order of their rows.
func verbsWith(t treatment) (verbs []string) {
	for _, row := range verbTreatments {
		if row.treatment&t != 0 {
			verbs = append(verbs, row.verb)
		}
	}
	return verbs
}

// Verbs returns the names of the faults and operator actions that exploration can inject. The usual verbs are
// used by default, and the optional verbs only when the options name them.
func Verbs() (usual, optional []string) {
	for _, verb := range planner.PickableVerbs() { // the verbs that can be picked at random
		switch d, _ := faults.Lookup(verb); {
		case checkSimulable(d) != nil, d.On == faults.OnApp: // not offered: it cannot be simulated, or hits the application
		case hasTreatment(verb, byDefault):
			usual = append(usual, verb)
		default:
			optional = append(optional, verb)
		}
	}
	return usual, optional
}

// checkSimulable returns an error if the simulation lacks a capability that d needs.
func checkSimulable(d faults.Definition) error {
	for _, c := range d.Needs() {
		// inside.Missing lists what the simulation lacks, and its method gives the reason for one capability.
		if why := inside.Missing().Missing(c); why != "" {
			return fmt.Errorf("the simulation does not support %s: %s", d.Name, why)
		}
	}
	return nil
}
