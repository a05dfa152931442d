//go:build !wasip1

package explore

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// A Run says exactly what happens in a run. Two runs of the same builds with equal values are equal
// byte for byte.
type Run struct {
	Start
	// Reseeds are the moments at which the random numbers of the machines and the network begin anew.
	// The first one is at 0.
	Reseeds []Reseed `json:"reseeds"`
	Faults  []Fault  `json:"faults"`
}

// A Start is a cluster at the moment when the faults begin.
type Start struct {
	Seed      uint64   `json:"seed"` // of all that has happened until then, and of the clients' choices
	Workloads []string `json:"workloads,omitempty"`
	Stage     string   `json:"stage,omitempty"` // "" means Running
	FaultsFor Offset   `json:"faults_for"`      // then the cluster must recover
}

// survives reports whether a build promises to survive one more fault in the run.
func (r Run) survives(kind cluster.Kind, f Fault) bool {
	// Only membershipd repairs a store, and only one of several replicas.
	if f.losesData() && (kind != cluster.Membershipd || slices.Contains(r.Workloads, rescaling)) {
		return false
	}
	// The first meta leader adds its peers one by one. Without its disk the others may never elect another.
	if f.Kind == Wipe && r.Stage == FirstStart {
		return false
	}
	if !r.keepsACopy(f) {
		return false
	}
	// Only membershipd knows whose disk it has. An empty one belongs to no node.
	if f.Kind == WrongDisk && (kind != cluster.Membershipd || r.Stage == FirstStart) {
		return false
	}
	if slices.ContainsFunc(r.Faults, func(o Fault) bool { return mixUpDisks(o, f) || mixUpDisks(f, o) }) {
		return false
	}
	// A node that ran with a clock that was behind may remove expired messages late.
	if f.Kind == ClockBack && slices.Contains(r.Workloads, "expiry") {
		return false
	}
	// It takes both other nodes to outvote a clock by which messages expire.
	ages := slices.ContainsFunc(r.Workloads, func(name string) bool { return slices.Contains(aging, name) })
	expires := func(f Fault) bool { return ages && f.Ahead > Offset(maxAge-maxRun) }
	return !slices.ContainsFunc(r.Faults, func(o Fault) bool {
		return o.Node != f.Node && overlap(o, f) && (o.movesClock() && f.movesClock() || expires(o) || expires(f))
	})
}

// keepsACopy reports whether some node still has everything after one more fault. Two damaged nodes depend on
// the third. It may only be killed afterwards: any earlier fault could keep it from being current.
func (r Run) keepsACopy(next Fault) bool {
	all := append(slices.Clone(r.Faults), next)
	lost := slices.DeleteFunc(slices.Clone(all), func(f Fault) bool { return !f.losesData() })
	if len(lost) < 2 {
		return true
	}
	return len(lost) == 2 && r.Stage != FirstStart && !slices.ContainsFunc(all, func(f Fault) bool {
		return f.Kind != Damage && (f.Kind != Kill || f.At < max(lost[0].At, lost[1].At)+inFlight)
	})
}

// inFlight is how long a packet can take between two nodes without a fault.
const inFlight = Offset(60 * time.Millisecond)

// mixUpDisks reports whether a may copy a disk that b has emptied, or b may begin and end on different
// disks.
func mixUpDisks(a, b Fault) bool {
	_, badDisk := diskFaults[b.Kind]
	return a.Kind == WrongDisk && (b.losesData() || badDisk && overlap(a, b))
}

// A Reseed is a moment at which a run continues with other random events.
type Reseed struct {
	At   Offset `json:"at"`
	Seed uint64 `json:"seed"`
}

// An Offset is a time since the [Start].
type Offset time.Duration

// MarshalText writes "1.25s".
func (o Offset) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (o *Offset) UnmarshalText(b []byte) error {
	d, err := time.ParseDuration(string(b))
	*o = Offset(d)
	return err
}

func (o Offset) String() string { return time.Duration(o).String() }

// Kinds of faults.
const (
	Kill      = "kill"          // the daemon ends as if by SIGKILL
	Stop      = "stop"          // the daemon ends by SIGTERM, or is killed when the fault ends
	PowerOff  = "power-failure" // the host loses power: Keep percent of the pages that were not synced survive
	TornWrite = "torn-write"    // the host loses power while it appends to its Raft logs: they end with zeros
	Crash     = "crash"         // Kill or PowerOff, at the Step-th change to a file whose path contains File
	Pause     = "pause"         // the daemon stands still
	Isolate   = "isolate"       // no packet reaches or leaves the host
	Partition = "partition"     // no packet passes between the host and the other nodes; clients reach it
	CutLink   = "cut-link"      // no packet passes between the host and the next one; the third reaches both
	Reset     = "reset"         // the connections of the host are reset, and new ones refused
	SlowLink  = "slow-link"     // the host's packets arrive late, and some are lost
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

// A Fault hits one node for a while. When it ends, the node is started again, or its links and its
// clock are right again.
type Fault struct {
	Kind  string `json:"kind"`
	Node  int    `json:"node"` // 1, 2 or 3
	At    Offset `json:"at"`
	For   Offset `json:"for"`
	Keep  int    `json:"keep,omitempty"`  // PowerOff, Crash: percent; -1 for a crash of the program alone
	File  string `json:"file,omitempty"`  // Crash, Damage: a part of the path; a star stands for any text
	Step  int    `json:"step,omitempty"`  // Crash: counted from At on; Damage: which bit
	Ahead Offset `json:"ahead,omitempty"` // ClockJump, ClockBack
}

func (f Fault) movesClock() bool { return f.Kind == ClockJump || f.Kind == ClockBack }

func (f Fault) losesData() bool { return f.Kind == Damage || f.Kind == Wipe }

// String describes the fault in one line.
func (f Fault) String() string {
	return fmt.Sprintf("%7.3fs  n%d  %s, for %v", time.Duration(f.At).Seconds(), f.Node, f.describe(),
		time.Duration(f.For).Round(time.Millisecond))
}

// describe is the kind with its parameters.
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

// pairs are files that nats-server writes one after the other and that belong together. A crash
// between the two has found more bugs than any other fault. The names with a star are the Raft logs of
// streams, consumers and the meta group. The empty name stands for any file.
var pairs = []string{"meta.inf", "meta.sum", "index.db", ".blk", "snap", "tav.idx", "peers.idx", "o.dat",
	"/S-R*.blk", "/C-R*.blk", "/_meta_/*.blk", ""}

// checked are parts of the names of files that have checksums. Messages are damaged most often.
var checked = []string{".blk", "/streams/*.blk", "/BUS/streams/*.blk", "/_meta_/msgs/", "/snapshots/", "/meta.",
	"/index.db", "/access/"}

// A mix is what kinds of faults a run draws, and how often. Each run has a mix of its own, because
// frequent faults hide what rare ones would show.
type mix struct {
	kinds    []string
	gap      time.Duration // mean time between two faults
	majority bool          // more than one node may be hit at the same time
	lasting  bool          // no fault ends before the others
}

// Kinds lists the kinds of faults.
func Kinds() []string {
	return []string{Kill, Stop, PowerOff, TornWrite, Crash, Pause, Isolate, Partition, CutLink, Reset, SlowLink,
		ClockJump, ClockBack, DiskFull, WriteError, SyncError, SlowSync, Damage, Wipe, WrongDisk}
}

// threats are the faults for workloads with a claim that few faults can break.
var threats = map[string][]string{
	"expiry": {ClockJump, Isolate}, "placement": {Reset}, "settings": {Kill, Pause}, "work-queue": {ClockJump, Kill},
}

// focus narrows the kinds of faults to the threats of a workload, in one run of three.
func focus(rng *rand.Rand, kinds, workloads []string) []string {
	for _, w := range workloads {
		few := among(threats[w], kinds)
		if len(few) > 0 && rng.IntN(3) == 0 {
			return few
		}
	}
	return kinds
}

// among returns those of the kinds that are allowed, in their order.
func among(kinds, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return !slices.Contains(allowed, kind) })
}

func drawMix(rng *rand.Rand, allowed []string) mix {
	badDisk := []string{DiskFull, WriteError, SyncError, SlowSync}[rng.IntN(4)]
	badClock := []string{ClockJump, ClockJump, ClockBack}[rng.IntN(3)]
	all := []string{Kill, Stop, PowerOff, TornWrite, Crash, Crash, Pause, Isolate, Partition, CutLink, Reset, SlowLink,
		badClock, badDisk, Damage, Wipe, WrongDisk}
	all = among(all, allowed)
	if len(all) == 0 {
		all = allowed
	}
	m := mix{gap: 500*time.Millisecond + upTo(rng, 4*time.Second), majority: rng.IntN(2) == 0,
		lasting: rng.IntN(4) == 0}
	for _, k := range all {
		if rng.IntN(2) == 0 {
			m.kinds = append(m.kinds, k)
		}
	}
	if len(m.kinds) == 0 {
		m.kinds = []string{all[rng.IntN(len(all))]}
	}
	return m
}

// draw makes random faults of these kinds between from and until.
func draw(rng *rand.Rand, kinds []string, from, until time.Duration) []Fault {
	m := drawMix(rng, kinds)
	var fs []Fault
	for at := from + upTo(rng, m.gap); at < until; at += upTo(rng, 2*m.gap) {
		f := drawOne(rng, m.kinds[rng.IntN(len(m.kinds))], at, until)
		if left := Offset(until) - f.At; m.lasting || f.For > left {
			f.For = left
		}
		if f.Kind == Crash && !slices.Contains(kinds, PowerOff) {
			f.Keep = -1
		}
		if f.movesClock() && f.For < shortestJump {
			continue
		}
		if !m.majority && slices.ContainsFunc(fs, func(o Fault) bool { return o.Node != f.Node && overlap(o, f) }) {
			continue
		}
		fs = append(fs, f)
		if f.movesClock() && slices.Contains(kinds, Isolate) && rng.IntN(2) == 0 {
			// A host without a network has no time source, and no peer tells it that its clock is wrong.
			fs = append(fs, Fault{Kind: Isolate, Node: f.Node, At: f.At, For: f.For})
		}
		if !m.majority || rng.IntN(2) == 0 {
			continue
		}
		// Nodes fail together: they share their power, or crash at the same step of the same request.
		for n := range 1 + rng.IntN(nodes-1) {
			f.Node = f.Node%nodes + 1
			if left := Offset(until) - f.At - inFlight; f.Kind == Damage && n > 0 && left > 0 && slices.Contains(kinds, Kill) {
				f = Fault{Kind: Kill, Node: f.Node, At: f.At + inFlight, For: left} // the last good copy comes back last
			}
			fs = append(fs, f)
		}
	}
	return fs
}

func drawOne(rng *rand.Rand, kind string, at, longest time.Duration) Fault {
	f := Fault{Kind: kind, Node: 1 + rng.IntN(nodes), At: Offset(at.Truncate(time.Microsecond)),
		For: Offset((100*time.Millisecond + upTo(rng, longest)).Round(time.Microsecond))}
	keep := []int{0, 50, 100}[rng.IntN(3)]
	switch kind {
	case PowerOff:
		f.Keep = keep
	case Crash:
		f.File, f.Step, f.Keep = pairs[rng.IntN(len(pairs))], 1+rng.IntN(1+rng.IntN(20)), min(keep, 50)
		if rng.IntN(2) == 0 {
			f.Keep = -1
		}
	case ClockJump:
		f.Ahead = Offset(upTo(rng, 2*time.Hour).Round(time.Second))
	case ClockBack:
		f.Ahead = -Offset(upTo(rng, 2*time.Hour).Round(time.Second))
	case Damage:
		f.File, f.Step = checked[rng.IntN(len(checked))], rng.IntN(1<<30)
	}
	return f
}

// shortestJump is how long a clock is wrong at least. membershipd looks ten times a second.
const shortestJump = Offset(250 * time.Millisecond)

// overlap reports whether both faults are in force at some moment, or nearly so: a node needs a
// while to come back.
func overlap(a, b Fault) bool {
	const back = Offset(4 * time.Second)
	return a.At < b.At+b.For+back && b.At < a.At+a.For+back
}

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
