package explore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// diskFaults are the faults that make a disk fail, or slow.
var diskFaults = map[string]cluster.DiskFault{
	"disk-full": {Kind: cluster.DiskFull}, "write-error": {Kind: cluster.DiskWriteError},
	"fsync-error": {Kind: cluster.DiskSyncError}, "slow-fsync": {Kind: cluster.DiskSlowSync},
}

// isDirect reports whether the injector plays a step itself, to the microsecond and whatever else
// is in force. It hands all others to the harness, which plays them with their probes.
func isDirect(step engine.StepSpec) bool {
	var a planner.Args
	args := json.NewDecoder(bytes.NewReader(step.Args))
	args.DisallowUnknownFields()
	if len(step.Target.Nodes) == 0 || step.Of != "" || len(step.Args) > 0 && args.Decode(&a) != nil {
		return false
	}
	switch step.Verb {
	case "kill", "stop", "pause", "torn-write", "wipe", "wrong-disk", "partition", "cut-links":
		return a == planner.Args{}
	case "isolate", "reset-connections":
		return a == planner.Args{} || a == planner.Args{Link: planner.AllLinks}
	case "latency", "disk-full", "write-error", "fsync-error", "slow-fsync":
		return a == planner.BaseArgs(step.Verb)
	case "clock-forward", "clock-back":
		return a.Offset > 0
	case "power-failure":
		return a.Keep != nil
	case "damage":
		return a.Pick != nil && a.File != ""
	case "crash":
		return a.Write > 0 && a.Within != nil && *a.Within == 0 &&
			(!a.PowerFailure || a.Keep != nil && (*a.Keep == 0 || *a.Keep == halfKept))
	}
	return false
}

// halfKept is the percentage of unsynced pages that survive [simulation.CrashPartial].
const halfKept = 50

// An injector plays steps on a world. It holds everything about them that a snapshot of the world
// does not.
type injector struct {
	topology cluster.Topology
	ids      []cluster.NodeID // of the first machines

	changes []change
	next    int            // the first change that is still to come
	active  []*fault       // in force, or armed
	traps   map[*fault]int // changes to the disk until each crash; 0 once it has happened
	handed  int            // steps that the harness was given

	now     time.Duration // of the latest change to a disk, as World.Now
	journal journal

	raft            *raft.Monitor // has followed the world since its first start
	syncsEveryWrite bool          // a power failure takes nothing that a server has acknowledged
}

// A fault is a step of a run. It never changes, so copies of an injector share it.
type fault struct {
	engine.StepSpec
	args   planner.Args
	traits history.FaultTraits
	direct bool
	nodes  []int // the machines that it hits; several only for a cut between nodes
}

// A change is the beginning or the end of a fault.
type change struct {
	at    Offset
	fault *fault
	end   bool
}

func newInjector(t cluster.Topology, steps []engine.StepSpec) *injector {
	in := &injector{topology: t, ids: cluster.Site{Nodes: t.Nodes()}.IDs(), traps: map[*fault]int{},
		raft: raft.New(t)}
	in.add(steps)
	return in
}

// add plans more steps. Changes at the same time have the order in which their steps begin,
// whenever they were added: a replay depends on it.
func (in *injector) add(steps []engine.StepSpec) {
	for _, step := range splitByNode(steps) {
		f := &fault{StepSpec: step, args: planner.ArgsOf(step), traits: planner.Traits(step), direct: isDirect(step)}
		for _, id := range step.Target.Nodes {
			f.nodes = append(f.nodes, slices.Index(in.ids, id))
		}
		in.changes = append(in.changes, change{stepStart(step), f, false}, change{stepEnd(step), f, true})
	}
	slices.SortStableFunc(in.changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(*a.fault.At, *b.fault.At))
	})
}

// clone copies an injector, for another world that continues from the same snapshot. Faults in
// force at that time end as planned. Later ones are replaced by more.
func (in *injector) clone(at Offset, more []engine.StepSpec) *injector {
	out := *in
	out.raft = in.raft.Clone()
	out.active, out.traps, out.journal = slices.Clone(in.active), maps.Clone(in.traps), slices.Clone(in.journal)
	out.next, out.changes = 0, slices.DeleteFunc(slices.Clone(in.changes[in.next:]), func(c change) bool {
		return !c.end || stepStart(c.fault.StepSpec) >= at
	})
	out.add(more)
	return &out
}

// state names the faults that are in force. It does not tell the nodes apart.
func (in *injector) state() string {
	byNode := make([][]string, len(in.ids))
	for _, f := range in.active {
		switch {
		case len(f.nodes) == 0 || in.traps[f] > 0:
		case in.keepsDown(f):
			byNode[f.nodes[0]] = append(byNode[f.nodes[0]], "down")
		default:
			byNode[f.nodes[0]] = append(byNode[f.nodes[0]], f.Verb+f.args.Link)
		}
	}
	var all []string
	for _, verbs := range byNode {
		slices.Sort(verbs)
		all = append(all, strings.Join(slices.Compact(verbs), " "))
	}
	slices.Sort(all)
	return strings.Join(all, "|")
}

// dueBy is when the next change is due, but no later than a limit.
func (in *injector) dueBy(limit Offset) Offset {
	if in.next == len(in.changes) {
		return limit
	}
	return min(limit, in.changes[in.next].at)
}

// apply makes all changes that are due at a time.
func (in *injector) apply(w *simulation.World, now Offset) (err error) {
	for ; err == nil && in.next < len(in.changes) && in.changes[in.next].at <= now; in.next++ {
		c := in.changes[in.next]
		f := c.fault
		if c.end {
			in.active = slices.DeleteFunc(in.active, func(o *fault) bool { return o == f })
		} else {
			in.active = append(in.active, f)
		}
		in.updateRaftMonitor(f)
		if f.direct && (c.end || f.Verb != "crash") {
			in.journal = append(in.journal, entry{w.Now(), f, c.end})
		}
		switch {
		case f.direct && c.end:
			err = in.heal(w, f)
		case f.direct:
			err = in.inject(w, f)
		case !c.end:
			err = in.handOver(w.Machines[len(in.ids)], f.StepSpec)
		}
	}
	return err
}

// handOver writes a step where the harness looks for its next one.
func (in *injector) handOver(harness *simulation.Machine, step engine.StepSpec) error {
	in.handed++
	b, err := json.Marshal(step)
	if err := cmp.Or(err, harness.Root.Write(guest.StepFile(in.handed), b)); err != nil {
		return fmt.Errorf("hand %s to the harness: %w", step.Verb, err)
	}
	return nil
}

func (in *injector) inject(w *simulation.World, f *fault) error {
	m := w.Machines[f.nodes[0]]
	sound := len(m.Disk.Faults()) == 0 // a bad disk may refuse damage
	switch f.Verb {
	case "kill":
		m.Kill()
	case "stop":
		m.Signal(syscall.SIGTERM)
	case "pause":
		m.Signal(cluster.SIGSTOP)
	case "power-failure":
		m.PowerOff(*f.args.Keep)
	case "torn-write":
		if m.PowerOff(0); sound {
			return tearLogs(m.Disk)
		}
	case "damage":
		if f.args.Graceful { // the bit flips when the fault ends
			m.Signal(syscall.SIGTERM)
		} else if m.Kill(); sound {
			return flipBit(m.Disk, f.args.File, *f.args.Pick)
		}
	case "crash":
		in.traps[f] = f.args.Write
	case "wipe":
		m.ReplaceDisk()
	case "wrong-disk":
		next := planner.Space{Topology: in.topology}.Next(f.Target.Nodes[0])
		m.UseDiskOf(w.Machines[slices.Index(in.ids, next)])
		return in.restart(m, f)
	case "clock-forward":
		m.Clock.OffsetSeconds = int64(time.Duration(f.args.Offset) / time.Second)
	case "clock-back":
		m.Clock.OffsetSeconds = -int64(time.Duration(f.args.Offset) / time.Second)
	case "disk-full", "write-error", "fsync-error", "slow-fsync":
		d := diskFaults[f.Verb]
		d.ID, d.DelayMS, d.JitterMS = f.Verb, milliseconds(f.args.Delay), milliseconds(f.args.Jitter)
		return m.Disk.SetFault(d)
	default:
		in.setLinks(w)
	}
	return nil
}

func milliseconds[D ~int64](d D) float64 { return float64(d) / float64(time.Millisecond) }

// heal ends a fault that is no longer active. Its effect lasts as long as another one has the same.
func (in *injector) heal(w *simulation.World, f *fault) error {
	m := w.Machines[f.nodes[0]]
	if in.keepsDown(f) {
		return in.bringUp(m, f)
	}
	switch last := !in.holds(f, func(o *fault) bool { return o.Verb == f.Verb }); f.Verb {
	case "crash":
	case "clock-forward", "clock-back":
		m.Clock.OffsetSeconds = 0
	case "pause":
		if last {
			m.Signal(cluster.SIGCONT)
		}
	case "wrong-disk":
		if last {
			m.UseDiskOf(m)
			return in.restart(m, f)
		}
	case "disk-full", "write-error", "fsync-error", "slow-fsync":
		if last {
			m.Disk.ClearFault(f.Verb)
		}
		if last && f.args.Restart {
			return in.restart(m, f)
		}
	default:
		in.setLinks(w)
	}
	return nil
}

// bringUp ends a fault that has kept the daemon down.
func (in *injector) bringUp(m *simulation.Machine, f *fault) error {
	if f.Verb == "stop" || f.args.Graceful {
		m.Kill()
	}
	if f.args.Graceful && len(m.Disk.Faults()) == 0 {
		if err := injectBitRot(m.Disk, f.args.File, *f.args.Pick); err != nil {
			return err
		}
	}
	if in.holds(f, in.keepsDown) || m.Running() {
		return nil
	}
	return m.Start()
}

// keepsDown reports whether the daemon does not run while a fault is active.
func (in *injector) keepsDown(f *fault) bool {
	return f.direct && (f.Verb == "crash" && in.traps[f] == 0 ||
		slices.Contains([]string{"kill", "stop", "power-failure", "torn-write", "damage", "wipe"}, f.Verb))
}

// holds reports whether an active fault of some sort hits the node of f.
func (in *injector) holds(f *fault, sort func(*fault) bool) bool {
	return slices.ContainsFunc(in.active, func(o *fault) bool { return o.direct && o.nodes[0] == f.nodes[0] && sort(o) })
}

// restart is what an operator does after a disk has failed.
func (in *injector) restart(m *simulation.Machine, f *fault) error {
	if in.holds(f, in.keepsDown) {
		return nil
	}
	m.Kill()
	return m.Start()
}

// setLinks makes each link what the active faults say. Two faults may share a link.
func (in *injector) setLinks(w *simulation.World) {
	for a, from := range w.Machines {
		for b, to := range w.Machines {
			if a == b {
				continue
			}
			l, lan := w.Link(from, to), simulation.LAN
			l.Cut, l.Reject, l.Latency, l.Jitter, l.Loss = false, false, lan.Latency, lan.Jitter, lan.Loss
			for _, f := range in.active {
				if f.direct && (max(a, b) < len(in.ids) || f.args.Link == planner.AllLinks) {
					f.impair(l, slices.Contains(f.nodes, a), slices.Contains(f.nodes, b))
				}
			}
		}
	}
}

// impair changes a link, given which of its ends the fault hits.
func (f *fault) impair(l *simulation.Link, from, to bool) {
	switch {
	case f.Verb == "cut-links":
		l.Cut = l.Cut || from && to
	case from == to:
	case f.Verb == "isolate", f.Verb == "partition":
		l.Cut = true
	case f.Verb == "reset-connections":
		l.Reject = true
	case f.Verb == "latency":
		const percent = 100
		delay, jitter := time.Duration(f.args.Delay), time.Duration(f.args.Jitter)
		l.Latency, l.Jitter, l.Loss = delay-jitter, 2*jitter, f.args.Loss/percent
	}
}

// watch sets the hooks of the disks, which close the traps.
func (in *injector) watch(w *simulation.World) {
	for i := range in.ids {
		w.Machines[i].OnDisk = func(s simulation.DiskStep) simulation.Crash {
			in.now = w.Now()
			in.raft.OnFileChange(i, s.Op, s.Path)
			return in.onDisk(i, s.Path)
		}
	}
}

func (in *injector) onDisk(node int, file string) simulation.Crash {
	for _, f := range in.active {
		if in.traps[f] == 0 || f.nodes[0] != node || !cluster.PathHas(file, f.args.File) {
			continue
		}
		if in.traps[f]--; in.traps[f] > 0 {
			continue
		}
		in.journal = append(in.journal, entry{at: in.now, fault: f})
		switch {
		case !f.args.PowerFailure:
			return simulation.CrashProgram
		case *f.args.Keep == 0:
			return simulation.CrashPower
		}
		return simulation.CrashPartial
	}
	return simulation.NoCrash
}
