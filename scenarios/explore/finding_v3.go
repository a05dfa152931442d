package explore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

// This file reads findings of format 3, which have a list of faults in place of a plan. Each fault becomes a step with
// a verb from the catalogue in package faults.

const formatV3 = "unibus-finding/3"

// A v3Fault affects one node for a limited time, after which the node is restarted or its links and clock are restored.
type v3Fault struct {
	Kind  string `json:"kind"` // a key of v3Verbs
	Node  int    `json:"node"` // from 1
	At    Offset `json:"at"`
	For   Offset `json:"for"`
	Keep  int    `json:"keep,omitempty"`  // percent of the unsynced pages that survive; -1 if only the program crashes
	File  string `json:"file,omitempty"`  // crash, damage: a part of the path; a star stands for any text
	Step  int    `json:"step,omitempty"`  // crash: which change to the file, counted from At on; damage: which bit
	Ahead Offset `json:"ahead,omitempty"` // how far the clock jumps; negative for a jump back
}

// v3Verbs maps each kind of fault to its verb.
var v3Verbs = map[string]string{
	"kill": "kill", "stop": "stop", "pause": "pause", "crash": "crash", "power-failure": "power-failure",
	"torn-write": "torn-write", "damage": "damage", "wipe": "wipe", "wrong-disk": "wrong-disk",
	"disk-full": "disk-full", "write-error": "write-error", "fsync-error": "fsync-error", "slow-fsync": "slow-fsync",
	"clock-forward": "clock-forward", "clock-back": "clock-forward", // the sign of Ahead gives the direction
	"isolate":   "isolate",   // cuts the node off from the other nodes and from the clients
	"partition": "isolate",   // cuts the node off from the other nodes only
	"cut-link":  "cut-links", // cuts the link to the next node
	"reset":     "reset-connections",
	"slow-link": "latency",
}

// v3Steps converts faults to the equivalent steps in a cluster with the given nodes.
func v3Steps(all []v3Fault, ids []cluster.NodeID) (steps []engine.StepSpec, _ error) {
	for i, f := range all {
		unknownNode := f.Node < 1 || f.Node > len(ids)
		if unknownNode || f.Step < 0 || v3Verbs[f.Kind] == "" {
			return nil, fmt.Errorf("invalid node, step or kind in fault %d (%s on n%d)", i+1, f.Kind, f.Node)
		}
		cutsLinks := f.Kind == "partition" || f.Kind == "cut-link"
		if len(ids) > 1 || !cutsLinks { // a single node has no links to cut
			steps = append(steps, f.step(ids))
		}
	}
	return steps, nil
}

func (f v3Fault) step(ids []cluster.NodeID) engine.StepSpec {
	verb := v3Verbs[f.Kind]
	victims := []cluster.NodeID{ids[f.Node-1]}
	args := planner.BaseArgs(verb) // the explorer's default parameters
	switch f.Kind {
	case "isolate":
		args.Link = planner.AllLinks
	case "cut-link":
		victims = append(victims, ids[f.Node%len(ids)]) // the next node, because f.Node counts from 1
	case "power-failure":
		args.Keep = &f.Keep
	case "crash":
		args.File = f.File
		args.Write = max(1, f.Step)
		if f.Keep >= 0 {
			args.PowerFailure = true
			// The simulation's crash keeps either none or half of the unsynced pages, so any positive Keep means half.
			args.Keep = new(min(f.Keep, 1) * halfKept)
		}
	case "damage":
		args.File = cmp.Or(f.File, "*")
		args.Pick = &f.Step // which bit to flip
	case "clock-forward", "clock-back":
		if f.Ahead < 0 {
			verb = "clock-back"
		}
		args.Offset = faults.Duration(max(time.Second, time.Duration(f.Ahead).Abs().Truncate(time.Second)))
	}
	return engine.StepSpec{Verb: verb, Target: faults.Target{Nodes: victims}, Args: args.JSON(),
		At: new(faults.Duration(f.At)), For: faults.Duration(f.For)}
}
