package explore

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

// This file keeps old findings and the older exported API working. A finding is the saved plan of a failed run, from
// which the explorer can replay the failure.
//
// Up to format 3, a finding listed [Fault] values with their own kind names. Runs now consist of steps, each with a
// verb from the catalogue in package faults. Run.Steps is authoritative and Run.Faults is a view of it:
// [Run.withFaults] fills in the view, and [Run.withSteps] applies a caller's changes to the view back to the steps.

// earlierFormats has the values that formats 1 and 2 implied instead of storing a [Start]: the length of the
// fault phase, the workloads for any server, and the additional workloads for membershipd.
var earlierFormats = map[string]struct {
	faultsFor                  time.Duration
	workloads, daemonWorkloads []string
}{
	"unibus-finding/1": {
		faultsFor:       8 * time.Second,
		workloads:       []string{"stream", "kv", "work-queue"},
		daemonWorkloads: []string{"settings"},
	},
	"unibus-finding/2": {
		faultsFor:       5 * time.Second,
		workloads:       []string{"stream", "kv", "work-queue", "rescale", "recreate"},
		daemonWorkloads: []string{"settings", "permissions"},
	},
}

// earlierKinds maps the fault kinds of formats 1 and 2 to their later names.
var earlierKinds = map[string]string{"power-off": PowerOff, "clock": ClockJump}

// translate upgrades f to the current format. A finding of format 1 or 2 keeps its faults, which
// [Run.withSteps] later converts to steps, but no longer replays exactly.
func (f *Finding) translate() {
	// Format 3 and the format of findings with a script decode into the current fields as they are.
	if f.Format == "unibus-finding/3" || f.Format == scriptFormat {
		f.Format = FindingFormat
	}
	old, ok := earlierFormats[f.Format]
	if !ok {
		return
	}
	f.Format = FindingFormat
	f.FaultsFor = Offset(old.faultsFor)
	if len(f.Reseeds) > 0 {
		f.Seed = f.Reseeds[0].Seed
	}
	if f.Claim == "acl-enforced" { // the claim was renamed
		f.Claim = "changes-enforced"
	}
	if f.Experiment == "" { // an experiment file brings its own workloads
		f.Workloads = slices.Clone(old.workloads)
		if !strings.HasPrefix(f.Build, string(cluster.NATSServer)) {
			f.Workloads = append(f.Workloads, old.daemonWorkloads...)
		}
	}
	for i, x := range f.Faults {
		f.Faults[i].Kind = cmp.Or(earlierKinds[x.Kind], x.Kind)
	}
}

// Kinds of a [Fault], and for Options.Kinds. Some are not the catalogue's names, see [Verbs].
const (
	Kill      = "kill"          // the daemon ends as if by SIGKILL
	Stop      = "stop"          // the daemon ends by SIGTERM, or is killed when the fault ends
	PowerOff  = "power-failure" // the host loses power: Keep percent of the pages that were not synced survive
	TornWrite = "torn-write"    // the host loses power while it appends to its Raft logs: they end with zeros
	Crash     = "crash"         // Kill or PowerOff, at the Step-th change to a file whose path contains File
	Pause     = "pause"         // the daemon stands still
	Isolate   = "isolate"       // no packet reaches or leaves the host: isolate with the link all
	Partition = "partition"     // no packet passes between the host and the other nodes: isolate
	CutLink   = "cut-link"      // no packet passes between the host and the next one: cut-links
	Reset     = "reset"         // the connections of the host are reset: reset-connections with the link all
	SlowLink  = "slow-link"     // the host's packets arrive late, and some are lost: latency
	ClockJump = "clock-forward" // the host's wall clock is ahead by Ahead
	ClockBack = "clock-back"    // the same with a negative Ahead
	Damage    = "damage"        // the daemon is killed, and a bit of what it has stored flips
	Wipe      = "wipe"          // the daemon is killed, and starts again on an empty disk
	WrongDisk = "wrong-disk"    // the daemon is killed, and started on a copy of the next node's disk
	// While a disk is full or fails, the daemon may end. It is started again afterwards.
	DiskFull   = "disk-full"
	WriteError = "write-error"
	SyncError  = "fsync-error"
	SlowSync   = "slow-fsync"
)

// Kinds lists the kinds of a [Fault]. New code should use [Verbs].
func Kinds() []string {
	return []string{Kill, Stop, PowerOff, TornWrite, Crash, Pause, Isolate, Partition, CutLink, Reset, SlowLink,
		ClockJump, ClockBack, DiskFull, WriteError, SyncError, SlowSync, Damage, Wipe, WrongDisk}
}

// renamed maps Fault kinds to the catalogue's names, where the two differ.
var renamed = map[string]string{CutLink: "cut-links", Reset: "reset-connections", SlowLink: "latency"}

// Notes returns a note for each fault in o.Verbs whose name or meaning has changed since earlier releases.
func (o Options) Notes() (notes []string) {
	for _, name := range o.Verbs {
		switch {
		case renamed[name] != "":
			notes = append(notes, fmt.Sprintf("the fault %s is called %s", name, renamed[name]))
		case name == Isolate:
			notes = append(notes, "isolate is the catalogue's fault: it cuts a node off from the others, and only in "+
				"three of four cases (link: all) from clients too; earlier releases always did that")
		case name == Partition:
			notes = append(notes, "partition is the catalogue's fault: it cuts off up to half of a cluster; in earlier "+
				"releases it was always one node, as it still is with three")
		}
	}
	return notes
}

// withVerbs merges o.Kinds into o.Verbs, using the catalogue's names. The kind Isolate keeps its original
// meaning, which is to cut all links, unless o.Verbs also names isolate.
func (o Options) withVerbs() Options {
	if slices.Contains(o.Kinds, Isolate) && !slices.Contains(o.Verbs, Isolate) {
		o.fixedArgs = map[string]planner.Args{Isolate: {Link: planner.AllLinks}}
	}
	named := slices.Concat(o.Verbs, o.Kinds)
	o.Verbs = nil
	o.Kinds = nil
	for _, name := range named {
		d, _ := faults.Lookup(cmp.Or(renamed[name], name))
		if name = cmp.Or(d.Name, name); !slices.Contains(o.Verbs, name) {
			o.Verbs = append(o.Verbs, name)
		}
	}
	return o
}

// A Fault is a step in the representation of format 3 findings. It affects one node for a limited time, after
// which the node is restarted or its links and clock are restored. New code should use Run.Steps.
type Fault struct {
	Kind  string `json:"kind"`
	Node  int    `json:"node"` // from 1
	At    Offset `json:"at"`
	For   Offset `json:"for"`
	Keep  int    `json:"keep,omitempty"`  // PowerOff, Crash: percent; -1 for a crash of the program alone
	File  string `json:"file,omitempty"`  // Crash, Damage: a part of the path; a star stands for any text
	Step  int    `json:"step,omitempty"`  // Crash: counted from At on; Damage: which bit
	Ahead Offset `json:"ahead,omitempty"` // ClockJump, ClockBack
}

// String describes the fault in one line.
func (f Fault) String() string {
	return fmt.Sprintf("%7.3fs  n%d  %s, for %v", time.Duration(f.At).Seconds(), f.Node, f.describe(),
		time.Duration(f.For).Round(time.Millisecond))
}

// describe returns the fault's kind and parameters.
func (f Fault) describe() string {
	s := f.Kind
	switch f.Kind {
	case PowerOff:
		s += fmt.Sprintf(", %d %% of what was not synced survives", f.Keep)
	case Crash:
		s += fmt.Sprintf(" before change %d to %s", f.Step, cmp.Or(f.File, "any file"))
		if f.Keep >= 0 {
			s += fmt.Sprintf(", with a power failure that keeps %d %%", f.Keep)
		}
	case ClockJump:
		s += fmt.Sprintf(" %v ahead", f.Ahead)
	case ClockBack:
		s += fmt.Sprintf(" by %v", -f.Ahead)
	case Damage:
		s += fmt.Sprintf(" of bit %d in %q", f.Step, f.File)
	}
	return s
}

// step converts f to the equivalent step in a cluster with the given nodes.
func (f Fault) step(ids []cluster.NodeID) engine.StepSpec {
	verb := cmp.Or(renamed[f.Kind], f.Kind)
	victims := []cluster.NodeID{ids[f.Node-1]}
	args := planner.BaseArgs(verb) // the explorer's default parameters
	switch f.Kind {
	case Isolate:
		args.Link = planner.AllLinks
	case Partition:
		verb = "isolate"
	case CutLink:
		victims = append(victims, ids[f.Node%len(ids)]) // the next node, because f.Node counts from 1
	case PowerOff:
		args.Keep = &f.Keep
	case Crash:
		args.File = f.File
		args.Write = max(1, f.Step)
		if f.Keep >= 0 {
			args.PowerFailure = true
			// The simulation's crash keeps either none or half of the unsynced pages, so any positive Keep means half.
			args.Keep = new(min(f.Keep, 1) * halfKept)
		}
	case Damage:
		args.File = cmp.Or(f.File, "*")
		args.Pick = &f.Step // which bit to flip
	case ClockJump, ClockBack:
		verb = ClockJump
		if f.Ahead < 0 {
			verb = ClockBack
		}
		args.Offset = faults.Duration(max(time.Second, time.Duration(f.Ahead).Abs().Truncate(time.Second)))
	}
	return engine.StepSpec{Verb: verb, Target: faults.Target{Nodes: victims}, Args: args.JSON(),
		At: new(faults.Duration(f.At)), For: faults.Duration(f.For)}
}

// faultOf is the inverse of [Fault.step]. It finds the kind by converting each candidate back to a step, and
// returns false if no Fault is equivalent.
func faultOf(step engine.StepSpec, ids []cluster.NodeID) (Fault, bool) {
	// isDirect accepts only the verbs and parameters that a Fault can express.
	if step.At == nil || !isDirect(step) || !slices.Contains(ids, step.Target.Nodes[0]) {
		return Fault{}, false
	}
	args := planner.ArgsOf(step)
	f := Fault{
		Node: 1 + slices.Index(ids, step.Target.Nodes[0]), At: stepStart(step), For: Offset(step.For),
		File: args.File, Step: args.Write, Ahead: Offset(args.Offset),
	}
	if args.Pick != nil {
		f.Step = *args.Pick
	}
	if args.Keep != nil {
		f.Keep = *args.Keep
	}
	switch {
	case step.Verb == Crash && !args.PowerFailure:
		f.Keep = -1
	case step.Verb == ClockBack:
		f.Ahead = -f.Ahead
	case step.Verb == "partition" && len(step.Target.Nodes) == 1:
		step.Verb = "isolate"
	}
	for _, kind := range Kinds() {
		f.Kind = kind
		movesClock := f.Kind == ClockJump || f.Kind == ClockBack
		if movesClock && f.Kind != step.Verb { // either kind can make the step, by the sign of Ahead
			continue
		}
		candidate := f.step(ids)
		if candidate.Verb == step.Verb && slices.Equal(candidate.Target.Nodes, step.Target.Nodes) &&
			bytes.Equal(candidate.Args, args.JSON()) {
			return f, true
		}
	}
	return Fault{}, false
}

// withFaults returns r with Faults set to the steps that a [Fault] can describe. A Fault has one node, so a step that
// kills n1 and n2, for example, becomes two.
func (r Run) withFaults(t cluster.Topology) Run {
	r.Faults = nil
	for _, step := range splitByNode(r.Steps) {
		if f, ok := faultOf(step, t.Members()); ok {
			r.Faults = append(r.Faults, f)
		}
	}
	r.returnedFaults = slices.Clone(r.Faults)
	return r
}

// withSteps returns r with any changes to r.Faults applied to its steps. Steps that no [Fault] can describe are
// kept.
func (r Run) withSteps(t cluster.Topology) (Run, error) {
	if slices.Equal(r.Faults, r.returnedFaults) { // the caller has not changed the view
		return r, nil
	}
	ids := t.Members()
	r.Steps = slices.DeleteFunc(splitByNode(r.Steps), func(step engine.StepSpec) bool {
		_, replaced := faultOf(step, ids)
		return replaced
	})
	for _, f := range r.Faults {
		unknownNode := f.Node < 1 || f.Node > len(ids)
		if unknownNode || f.Step < 0 || !slices.Contains(Kinds(), f.Kind) {
			return r, fmt.Errorf("invalid node, step or kind in the fault %v", f)
		}
		cutsLinks := f.Kind == Partition || f.Kind == CutLink
		if len(ids) > 1 || !cutsLinks { // a single node has no links to cut
			r.Steps = append(r.Steps, f.step(ids))
		}
	}
	r.returnedFaults = slices.Clone(r.Faults)
	return r, nil
}
