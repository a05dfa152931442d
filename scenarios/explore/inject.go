//go:build !wasip1

package explore

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// nodes is the largest number of nodes in the cluster.
const nodes = 3

// diskFaults are the faults of a node's disk.
var diskFaults = map[string]cluster.DiskFault{
	DiskFull:   {ID: DiskFull, Kind: cluster.DiskFull},
	WriteError: {ID: WriteError, Kind: cluster.DiskWriteError},
	SyncError:  {ID: SyncError, Kind: cluster.DiskSyncError},
	SlowSync:   {ID: SlowSync, Kind: cluster.DiskSlowSync, DelayMS: 500, JitterMS: 500},
}

// An injector carries out faults on a world. It holds everything about them that a snapshot of the
// world does not.
type injector struct {
	steps []step
	next  int            // the first step that is still to come
	holds map[effect]int // how many faults in force have an effect
	armed []*trap

	now     time.Duration // of the latest change to a disk, as World.Now
	journal journal
}

// An effect is what faults do to a node. It lasts until the last of them ends. Kill stands for all
// that keep a node down.
type effect struct {
	node int
	kind string
}

// A step is the beginning or the end of a fault.
type step struct {
	at    Offset
	fault Fault
	end   bool
}

// A trap crashes a node at a certain change to its disk.
type trap struct {
	fault  Fault
	left   int // changes until then
	closed bool
}

func newInjector(faults []Fault) *injector {
	in := &injector{holds: map[effect]int{}}
	in.add(faults)
	return in
}

// add plans more faults. Steps at the same time keep the order of their faults: a replay depends on it.
func (in *injector) add(faults []Fault) {
	for _, f := range faults {
		in.steps = append(in.steps, step{f.At, f, false}, step{f.At + f.For, f, true})
	}
	slices.SortStableFunc(in.steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
}

// state names the faults that are in force. It does not tell the nodes apart.
func (in *injector) state() string {
	byNode := make([]string, nodes)
	for i := range byNode {
		for _, kind := range Kinds() {
			if in.holds[effect{i + 1, kind}] > 0 {
				byNode[i] += kind + " "
			}
		}
	}
	slices.Sort(byNode)
	return strings.Join(byNode, "|")
}

// until is when the next step is due.
func (in *injector) until() (Offset, bool) {
	if in.next == len(in.steps) {
		return 0, false
	}
	return in.steps[in.next].at, true
}

// apply carries out all steps that are due at a time.
func (in *injector) apply(w *simulation.World, now Offset) error {
	for ; in.next < len(in.steps) && in.steps[in.next].at <= now; in.next++ {
		s := in.steps[in.next]
		if s.end || s.fault.Kind != Crash {
			in.journal = append(in.journal, entry{w.Now(), s.fault, s.end})
		}
		if s.end {
			if err := in.heal(w, s.fault); err != nil {
				return err
			}
			continue
		}
		if err := in.inject(w, s.fault); err != nil {
			return err
		}
	}
	return nil
}

func (in *injector) inject(w *simulation.World, f Fault) error {
	m := w.Machines[f.Node-1]
	switch f.Kind {
	case Kill:
		in.holds[effect{f.Node, Kill}]++
		m.Kill()
	case Stop:
		in.holds[effect{f.Node, Kill}]++
		m.Signal(syscall.SIGTERM)
	case PowerOff:
		in.holds[effect{f.Node, Kill}]++
		m.PowerOff(f.Keep)
	case TornWrite:
		in.holds[effect{f.Node, Kill}]++
		m.PowerOff(0)
		if len(m.Disk.Faults()) == 0 { // a bad disk may refuse the zeros
			return tearLogs(m.Disk)
		}
	case Crash:
		in.armed = append(in.armed, &trap{fault: f, left: f.Step})
	case Pause:
		in.holds[effect{f.Node, Pause}]++
		m.Signal(cluster.SIGSTOP)
	case Isolate, Partition, CutLink, Reset:
		in.holds[effect{f.Node, f.Kind}]++
		in.cutLinks(w)
	case SlowLink:
		in.holds[effect{f.Node, SlowLink}]++
		links(w, m, simulation.Link{Latency: 40 * time.Millisecond, Jitter: 40 * time.Millisecond, Loss: 0.03})
	case ClockJump, ClockBack:
		m.Clock.OffsetSeconds = int64(time.Duration(f.Ahead) / time.Second)
	case Wipe:
		in.holds[effect{f.Node, Kill}]++
		m.ReplaceDisk()
	case WrongDisk:
		in.holds[effect{f.Node, WrongDisk}]++
		m.UseDiskOf(w.Machines[f.Node%nodes])
		return in.restart(m, f.Node)
	case Damage:
		in.holds[effect{f.Node, Kill}]++
		m.Kill()
		if len(m.Disk.Faults()) == 0 { // a bad disk may refuse the damage
			return flipBit(m.Disk, f.File, f.Step)
		}
	case DiskFull, WriteError, SyncError, SlowSync:
		in.holds[effect{f.Node, f.Kind}]++
		return m.Disk.SetFault(diskFaults[f.Kind])
	}
	return nil
}

// tearLogs appends zeros to each Raft log. A file system leaves them if the new size of a file reaches
// the disk, and the data does not.
func tearLogs(d *simulation.Disk) error {
	const entrySize = 100
	last := map[string]int{} // block, by directory
	for _, file := range d.Files("/") {
		dir, name := path.Split(file)
		if n, err := strconv.Atoi(strings.TrimSuffix(name, ".blk")); err == nil && strings.Contains(dir, "/_js_/") {
			last[dir] = max(last[dir], n)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(last)) {
		file := dir + strconv.Itoa(last[dir]) + ".blk"
		b, err := d.Read(file)
		if err != nil {
			return err
		}
		if err := d.Write(file, append(b, make([]byte, entrySize)...)); err != nil {
			return err
		}
	}
	return nil
}

// hasPart reports whether a path contains part. One star in part stands for any text.
func hasPart(file, part string) bool {
	before, after, _ := strings.Cut(part, "*")
	_, rest, found := strings.Cut(file, before)
	return found && strings.Contains(rest, after)
}

// flipBit inverts a bit in a file whose path contains part. n chooses the file, and the bit in it.
func flipBit(d *simulation.Disk, part string, n int) error {
	files := slices.DeleteFunc(d.Files("/"), func(file string) bool { return !hasPart(file, part) })
	if len(files) == 0 {
		return nil
	}
	file := files[n%len(files)]
	b, err := d.Read(file)
	if err != nil || len(b) == 0 {
		return err
	}
	bit := n / len(files) % (8 * len(b))
	b[bit/8] ^= 1 << (bit % 8)
	return d.Write(file, b)
}

func (in *injector) heal(w *simulation.World, f Fault) error {
	m := w.Machines[f.Node-1]
	switch f.Kind {
	case Crash:
		i := slices.IndexFunc(in.armed, func(t *trap) bool { return t.fault == f })
		closed := in.armed[i].closed
		in.armed = slices.Delete(in.armed, i, i+1)
		if closed {
			return in.start(m, f.Node)
		}
	case Stop:
		m.Kill()
		return in.start(m, f.Node)
	case Kill, PowerOff, TornWrite, Damage, Wipe:
		return in.start(m, f.Node)
	case DiskFull, WriteError, SyncError, SlowSync:
		if !in.release(f.Node, f.Kind) {
			return nil
		}
		m.Disk.ClearFault(f.Kind)
		if f.Kind != SlowSync {
			return in.restart(m, f.Node)
		}
	case WrongDisk:
		if in.release(f.Node, WrongDisk) {
			m.UseDiskOf(m)
			return in.restart(m, f.Node)
		}
	case Pause:
		if in.release(f.Node, Pause) {
			m.Signal(cluster.SIGCONT)
		}
	case Isolate, Partition, CutLink, Reset:
		in.release(f.Node, f.Kind)
		in.cutLinks(w)
	case SlowLink:
		if in.release(f.Node, SlowLink) {
			links(w, m, simulation.LAN)
		}
	case ClockJump, ClockBack:
		m.Clock.OffsetSeconds = 0
	}
	return nil
}

// start ends one of the faults that keep a node down.
func (in *injector) start(m *simulation.Machine, node int) error {
	if !in.release(node, Kill) || m.Running() {
		return nil
	}
	return m.Start()
}

// restart is what an operator does after a disk has failed.
func (in *injector) restart(m *simulation.Machine, node int) error {
	if in.holds[effect{node, Kill}] > 0 {
		return nil
	}
	m.Kill()
	return m.Start()
}

// release ends one hold, and reports whether it was the last.
func (in *injector) release(node int, kind string) bool {
	e := effect{node, kind}
	in.holds[e]--
	return in.holds[e] == 0
}

// cutLinks cuts the links of all faults in force, and heals the others. Two faults may share a link.
func (in *injector) cutLinks(w *simulation.World) {
	cuts := func(a, b int) bool {
		return in.holds[effect{a + 1, Isolate}] > 0 || in.holds[effect{a + 1, Partition}] > 0 && b < nodes ||
			in.holds[effect{a + 1, CutLink}] > 0 && b == (a+1)%nodes
	}
	for a, from := range w.Machines {
		for b, to := range w.Machines {
			w.Link(from, to).Cut = a != b && (cuts(a, b) || cuts(b, a))
			w.Link(from, to).Reject = a != b && in.holds[effect{a + 1, Reset}]+in.holds[effect{b + 1, Reset}] > 0
		}
	}
}

// links changes all ways to and from a machine, apart from cuts.
func links(w *simulation.World, m *simulation.Machine, l simulation.Link) {
	for _, o := range w.Machines {
		if o == m {
			continue
		}
		for _, way := range []*simulation.Link{w.Link(m, o), w.Link(o, m)} {
			way.Latency, way.Jitter, way.Loss = l.Latency, l.Jitter, l.Loss
		}
	}
}

// watch sets the hooks that close the traps. A world that continues from a snapshot needs them
// again.
func (in *injector) watch(w *simulation.World) {
	for i := range nodes {
		w.Machines[i].OnDisk = func(s simulation.DiskStep) simulation.Crash {
			in.now = w.Now()
			return in.onDisk(i+1, s.Path)
		}
	}
}

func (in *injector) onDisk(node int, file string) simulation.Crash {
	for _, t := range in.armed {
		if t.closed || t.fault.Node != node || !hasPart(file, t.fault.File) {
			continue
		}
		if t.left--; t.left > 0 {
			continue
		}
		t.closed = true
		in.journal = append(in.journal, entry{at: in.now, fault: t.fault})
		in.holds[effect{node, Kill}]++
		switch {
		case t.fault.Keep < 0:
			return simulation.CrashProgram
		case t.fault.Keep == 0:
			return simulation.CrashPower
		}
		return simulation.CrashPartial
	}
	return simulation.NoCrash
}

// clone copies an injector, for another world that continues from the same snapshot. Faults in
// force at that time end as planned. Later ones are replaced by more.
func (in *injector) clone(at Offset, more []Fault) *injector {
	out := &injector{holds: maps.Clone(in.holds), journal: slices.Clone(in.journal)}
	for _, t := range in.armed {
		c := *t
		out.armed = append(out.armed, &c)
	}
	for _, s := range in.steps[in.next:] {
		if s.end && s.fault.At < at {
			out.steps = append(out.steps, s)
		}
	}
	out.add(more)
	return out
}
