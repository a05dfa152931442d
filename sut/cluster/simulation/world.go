// Package simulation runs unmodified Go programs on simulated machines, all in this process. Each
// machine has its own clock, disk, address and random numbers. One seed gives one run, byte for
// byte. Nothing waits in real time: when all machines are idle, the clock jumps to the next event.
//
// docs/scenarios.md lists what the simulation cannot show.
//
// # Usage
//
// Build a program for the simulation, start a [World] of machines, and let virtual time pass:
//
//	b, err := program.Resolve(ctx, "nats-server@v2.15.3", program.Options{GOOS: program.Simulated})
//	p, err := simulation.LoadFile(ctx, b.Path)
//
//	w := simulation.New(p, seed, 3, simulation.LAN)
//	defer w.Close()
//	for _, m := range w.Machines {
//		err := m.Root.Write("/etc/nats.conf", conf(m.IP()))
//		m.Args = []string{"nats-server", "-c", "/etc/nats.conf"}
//		err = m.Start()
//	}
//	w.RunUntil(time.Minute, func() bool { return ready })
//	w.Isolate(w.Machines[0], true)
//	w.Run(10 * time.Second)
//
// [World.Snapshot] saves a world. Any number of worlds can branch from the snapshot, each with its
// own seed. A branch does not inherit hooks such as Machine.OnLine.
//
// Each machine has two file systems. Machine.Disk is mounted at /data, and can lose unsynced data,
// fill up, fail and be slow. Machine.Root holds everything else, and always works.
//
// # How it works
//
// Programs are compiled to WebAssembly (GOOS=wasip1). Package overlay patches the standard library
// at build time, so that an idle program returns to the host. The program's memory is then its whole
// state, which is why a snapshot only has to copy memory. On Linux with amd64, package rewrite
// translates the program to machine code, which is not sandboxed. Other hosts run it with wazero.
//
// Time stands still while a program computes, except for 0.5 µs at each host call. The Go scheduler,
// the program's random numbers and the network's delays all derive from the seed.
//
// # Differences from Linux
//
// Only the machines' names and localhost resolve, each to one address, and nothing reaches the real
// network. A port is open on all of a machine's addresses, even if the program listens on localhost.
// System errors have Linux's texts only where programs are known to compare them. On Linux with
// amd64, a program that loops 500 million times without a system call is terminated. On other hosts
// such a loop blocks the simulation.
package simulation

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation/internal/rewrite"
)

// Epoch is the true time at which every run begins.
var Epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// LAN is a healthy link between two data centres of a city.
var LAN = Link{Latency: time.Millisecond, Jitter: 500 * time.Microsecond}

// defaultStep is how long a program computes between two host calls.
const defaultStep = 500 * time.Nanosecond

// A World is one run: machines, their network, and one true time. It is not safe for concurrent
// use, but different worlds can run at the same time.
type World struct {
	Machines []*Machine
	// Programs are those that a harness inside the simulation can start, by their first argument.
	Programs map[string]*Program
	// Log receives the machines' output. Each line begins with its time and machine. Nil drops it.
	Log io.Writer
	// OnSegment is called with all data that arrives over TCP. It must not change the data. Branches
	// keep it, like Log.
	OnSegment func(Segment)
	// OnSend is like OnSegment, but is called when the data is written. It may never arrive.
	OnSend func(Segment)
	// Executables puts the file of each program at /proc/self/exe. Programs read it slowly.
	Executables bool
	// Step is how far a machine's time advances with each host call: virtual time for computing.
	Step time.Duration
	// Stats counts work, for measurements.
	Stats Stats

	now         int64 // since Epoch
	seq         uint64
	queue       eventQueue
	ends        []*endpoint
	links       []Link
	relocations uint64 // how often machines have changed their address
	seed        uint64 // of the world, or of its last branch
	rand        *rand.Rand
	sum         hash.Hash
}

// A Segment is what one write to a TCP connection has sent.
type Segment struct {
	At       time.Duration // when it arrived or was written, as [World.Now]
	From, To string        // the name of a machine, and the port: "m0:4222"
	Data     []byte
}

// Stats counts what a world has done.
type Stats struct {
	Wakes    int // times that a program was resumed
	Segments int // TCP segments that arrived
	Bytes    int // in these segments
}

// A Machine keeps its disk and its address, whatever happens to the program that runs on it.
type Machine struct {
	Name    string   // programs resolve it to the machine's address
	Program *Program // what Start runs
	Args    []string // with the program's name
	Env     []string
	Dir     string // the working directory of its programs; "" for the root
	// Disk is mounted at /data. A power failure takes what was not synced there.
	Disk *Disk
	// Root has everything else. It always works, and loses nothing.
	Root  *Disk
	Clock Clock
	// LogFile is a file on Root that receives the program's output; "" for none.
	LogFile string
	// FatalSignals lets a signal end a program that has no handler for it. Otherwise it is dropped.
	FatalSignals bool
	// OnLine is called with each line that the program writes. A snapshot does not keep it.
	OnLine func(line string)
	// OnDisk is called before each change to Disk. If it returns a crash, the change does not happen.
	// A snapshot does not keep it.
	OnDisk func(DiskStep) Crash
	// DiskSteps counts the changes to Disk so far.
	DiskSteps int
	// CPUTime is how long the machine's programs have computed in virtual time. Unlike Busy, it is the
	// same whenever a run is repeated.
	CPUTime time.Duration
	// Busy is how long the machine's programs have computed in real time, for measurements.
	Busy time.Duration

	id           int
	ip           uint64
	w            *World
	ownDisk      *Disk     // while Disk is a copy of another machine's
	running      *instance // nil when no program runs
	exit         int       // code of the last program that ended; -1 for none
	time         int64     // the machine's own progress; ahead of the world's while the program computes
	until        int64     // idle until then
	wakeAt       int64     // time of the earliest event that resumes the program, or -1
	generation   int       // counts starts and ends of programs: events for earlier ones are ignored
	off          bool      // no power
	outOfMemory  bool      // the last program ended because of that
	stopped      bool      // by SIGSTOP
	rand         *rand.Rand
	files        []*file
	listeners    map[uint16]*listener
	ports        uint64
	line         []byte           // of output, not complete yet
	signals      []syscall.Signal // that the program has not received yet
	crash        Crash            // that ended the program at a disk step
	reseed       bool             // the program must draw new random state when it resumes
	answer       []byte           // to the last control call
	delays       map[uint32]delay
	lastDelay    uint32
	coverage     rewrite.Coverage
	exitedBlocks pendingBlocks
	pausing      pauseState
	mustCollect  bool // the program must collect its garbage when it resumes

	folder sharedFolder
	piped  bool // the output of the running program also goes to the endpoint pipe
	pipe   int

	ending  cluster.Exit // what the running program was sent
	exits   []cluster.Exit
	printed int64 // bytes of output, in complete lines

	started   int64 // when the running program was started
	rules     []*rule
	limits    limits
	listening map[uint16]string     // IDs of the fault agent's UDP listeners
	datagrams map[string][]datagram // that they have received
}

// A DiskStep is a change to a disk that is about to happen.
type DiskStep struct {
	N    int    // number of the step on this machine, from 1 on
	Op   string // create, write, truncate, sync, rename, unlink, mkdir, rmdir or link
	Path string // below /data; for a rename the new name
}

// A Crash is what happens to a program, or to its machine, at a disk step.
type Crash uint8

// Crashes.
const (
	NoCrash      Crash = iota
	CrashProgram       // the program ends as if by SIGKILL
	CrashPower         // power failure: the disk loses everything that was not synced
	CrashPartial       // power failure: the disk keeps a random part of it
)

// A Clock is how a machine's wall clock differs from the true time. Monotonic time is always right.
type Clock struct {
	agent.ClockSkew
	Since time.Duration // when the skew began, as World.Now
}

func (c Clock) ahead(now int64) int64 { return int64(c.Ahead(time.Duration(now) - c.Since)) }

// New makes a world of machines m0, m1, ... that run p. All links are like l. No program runs yet:
// see Machine.Start.
func New(p *Program, seed uint64, machines int, l Link) *World {
	w := &World{Step: defaultStep, seed: seed, rand: newRand(seed, 1), sum: sha256.New()}
	w.links = make([]Link, machines*machines)
	for i := range w.links {
		w.links[i] = l
	}
	for i := range machines {
		m := &Machine{
			id: i, ip: firstIP + uint64(i), w: w, Name: fmt.Sprintf("m%d", i), Program: p,
			rand: newRand(seed, uint64(2+i)), wakeAt: -1, exit: -1,
		}
		m.Root, m.Disk = newDisk(uint64(2*i), m.trueTime), newDisk(uint64(2*i+1), m.trueTime)
		if err := m.Root.Mount(dataDir, m.Disk); err != nil {
			panic(err) // an empty disk takes it
		}
		w.Machines = append(w.Machines, m)
		w.link(i, i).Latency, w.link(i, i).Jitter = 20*time.Microsecond, 0
	}
	return w
}

func newRand(seed, which uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, which)) }

// Now is the true time since Epoch.
func (w *World) Now() time.Duration { return time.Duration(w.now) }

// trueTime is the clock of the machine's disks.
func (m *Machine) trueTime() time.Time { return Epoch.Add(time.Duration(max(m.time, m.w.now))) }

func (w *World) schedule(at int64, kind eventKind, id int) {
	w.seq++
	e := event{at: max(at, w.now), seq: w.seq, kind: kind, id: id}
	if kind == eventWake {
		e.generation = w.Machines[id].generation
	}
	w.queue.push(e)
}

// wake resumes m's program at t, or as soon after t as it is done with its present work.
func (w *World) wake(m *Machine, t int64) {
	t = max(t, m.time, w.now)
	if m.running != nil && (m.wakeAt < 0 || t < m.wakeAt) {
		m.wakeAt = t
		w.schedule(t, eventWake, m.id)
	}
}

// Run lets d pass.
func (w *World) Run(d time.Duration) { w.RunUntil(d, func() bool { return false }) }

// RunUntil lets time pass until done returns true, but at most d. It calls done after each event
// and returns its last answer.
func (w *World) RunUntil(d time.Duration, done func() bool) bool {
	end := w.now + int64(d)
	for len(w.queue) > 0 && w.queue[0].at <= end {
		e := w.queue.pop()
		w.now = e.at
		w.handle(e)
		if done() {
			return true
		}
	}
	w.now = end
	return false
}

func (w *World) handle(e event) {
	switch e.kind {
	case eventWake:
		if m := w.Machines[e.id]; m.running != nil && !m.stopped && m.generation == e.generation && m.wakeAt == e.at {
			m.run()
		}
	case eventSyn:
		w.synArrived(e.id)
	case eventOpen:
		w.opened(e.id)
	case eventReset:
		w.resetArrived(e.id)
	case eventArrive:
		w.arrive(e.id)
	case eventSendReady:
		w.wake(w.Machines[w.ends[e.id].machine], w.now)
	}
}

// Running reports whether a program runs. One that SIGSTOP has stopped counts.
func (m *Machine) Running() bool { return m.running != nil }

// ExitCode is how the last program ended: 128+n for signal n, and -1 if none has ended yet or one
// runs.
func (m *Machine) ExitCode() int { return m.exit }

// Coverage returns the functions of Program that have run on the machine, in all its starts.
func (m *Machine) Coverage() *rewrite.Coverage {
	m.updateCoverage()
	return &m.coverage
}

func (m *Machine) updateCoverage() {
	if m.running != nil {
		m.coverage.Add(rewrite.CoverageIn(m.running.mem.bytes()))
	}
}

// Start runs Program with an empty memory and the disk as it is.
func (m *Machine) Start() error {
	if m.running != nil {
		return fmt.Errorf("start %s: a program runs there already", m.Name)
	}
	if m.w.Executables {
		if err := m.Root.Write("/proc/self/exe", m.Program.wasm); err != nil {
			return fmt.Errorf("start %s: %w", m.Name, err)
		}
	}
	in, err := m.Program.instance(nil)
	if err != nil {
		return fmt.Errorf("start %s: %w", m.Name, err)
	}
	m.running, m.ending = in, cluster.Exit{}
	m.generation++
	m.exit, m.off, m.outOfMemory, m.stopped, m.crash, m.signals = -1, false, false, false, NoCrash, nil
	m.files = []*file{{kind: fileOutput}, {kind: fileOutput}, {kind: fileOutput},
		{kind: fileDir, node: m.Root.root(), path: "/"}}
	m.listeners, m.time, m.wakeAt = map[uint16]*listener{}, m.w.now, -1
	m.started, m.limits.cpu.refused, m.limits.descriptors.refused = m.w.now, 0, 0
	m.w.wake(m, m.w.now)
	return nil
}

// run resumes the program until it pauses or ends.
func (m *Machine) run() {
	const partial = 50 // per cent
	m.w.Stats.Wakes++
	m.wakeAt = -1
	m.time = max(m.time, m.w.now)
	m.until = forever
	m.updatePauseFlag()
	began := time.Now()
	err := m.running.resume(m)
	m.Busy += time.Since(began)
	switch {
	case err == nil:
		if m.until < forever {
			m.w.wake(m, m.until)
		}
	case m.crash == CrashPower:
		m.PowerOff(0)
	case m.crash == CrashPartial:
		m.PowerOff(partial)
	default:
		if m.exit < 0 { // not by exit: a trap
			m.print([]byte(err.Error() + "\n"))
			m.exit = 255
		}
		m.ending.Killed = m.crash == CrashProgram
		m.keepExit()
		m.end(true)
	}
}

// keepExit adds the end of the running program to the machine's exits.
func (m *Machine) keepExit() {
	if len(m.line) > 0 { // or the next program's output would continue it
		m.print([]byte("\n"))
	}
	m.ending.At, m.ending.Code, m.ending.LogEnd = m.trueTime(), m.exit, m.printed
	m.exits = append(m.exits, m.ending)
}

// end removes the program. If tell is true, it closes the connections, so that peers notice.
func (m *Machine) end(tell bool) {
	if m.running == nil {
		return
	}
	if tell {
		for id, e := range m.w.ends {
			if e.machine == m.id && e.generation == m.generation {
				m.w.closeEnd(id)
			}
		}
	}
	for _, f := range m.files {
		if f != nil && f.kind == fileData {
			m.closeFile(f)
		}
	}
	m.updateCoverage()
	m.exitedBlocks, m.mustCollect = pendingBlocks{m.running.layout, m.TakeBlocks(nil)}, false
	m.Program.release(m.running)
	m.running, m.listeners, m.files, m.delays, m.piped = nil, nil, nil, nil, false
	m.generation++
}

// Signal sends a signal to the program. SIGKILL, SIGSTOP and SIGCONT act as a kernel does. The
// program receives others with os/signal, see FatalSignals.
func (m *Machine) Signal(s syscall.Signal) {
	m.ending.Sent(s, Epoch.Add(m.w.Now()))
	switch {
	case m.running == nil:
	case s == syscall.SIGKILL:
		m.time = max(m.time, m.w.now)
		m.exit = 128 + int(s)
		m.keepExit()
		m.end(true)
	case s == cluster.SIGSTOP:
		m.stopped = true
	case s == cluster.SIGCONT:
		m.stopped, m.wakeAt = false, -1
		m.w.wake(m, m.w.now)
	default:
		m.signals = append(m.signals, s)
		m.w.wake(m, m.w.now)
	}
}

// nextSignal returns the number of the oldest signal that the program has not received, or 0.
func (m *Machine) nextSignal() uint32 {
	if len(m.signals) == 0 {
		return 0
	}
	s := m.signals[0]
	if m.signals = m.signals[1:]; len(m.signals) > 0 {
		m.w.wake(m, m.w.now)
	}
	return uint32(s)
}

// Kill ends the program at once. Its files stay as it left them, and its connections are closed.
func (m *Machine) Kill() { m.Signal(syscall.SIGKILL) }

// PowerOff switches the machine off, and no peer is told. Each page and each name that was not
// synced survives with a chance of keepPercent. The result says what was lost. Start switches the
// machine on again.
func (m *Machine) PowerOff(keepPercent int) cluster.Dropped {
	return m.powerOff(cluster.PowerLoss{Seed: m.w.rand.Uint64(), KeepPercent: keepPercent})
}

func (m *Machine) powerOff(loss cluster.PowerLoss) cluster.Dropped {
	m.time = max(m.time, m.w.now)
	if m.running != nil {
		m.exit, m.ending.Killed = 128+int(syscall.SIGKILL), true
		m.keepExit()
	}
	m.end(false)
	m.off = true
	return m.Disk.fs.PowerFail(loss)
}

// ReplaceDisk kills the program, and gives the machine an empty disk without faults.
func (m *Machine) ReplaceDisk() {
	m.Kill()
	m.Disk.fs = newDisk(m.Disk.device, m.trueTime).fs
}

// UseDiskOf kills the program, and gives the machine a copy of another machine's disk. If other is m,
// it gets its own disk back.
func (m *Machine) UseDiskOf(other *Machine) {
	m.Kill()
	if m.ownDisk != nil {
		m.Disk.fs, m.ownDisk = m.ownDisk.fs, nil
	}
	if other != m {
		m.ownDisk = &Disk{fs: m.Disk.fs}
		m.Disk.fs = cmp.Or(other.ownDisk, other.Disk).fs.Clone(m.trueTime)
	}
}

// trace adds an arrived segment to the hash of the run.
func (w *World) trace(id int, s segment) {
	var b [25]byte
	binary.LittleEndian.PutUint64(b[:], uint64(w.now))
	binary.LittleEndian.PutUint64(b[8:], uint64(id))
	binary.LittleEndian.PutUint64(b[16:], uint64(len(s.data)))
	b[24] = byte(s.kind)
	_, _ = w.sum.Write(b[:]) // a hash takes everything
	_, _ = w.sum.Write(s.data)
	w.Stats.Segments++
	w.Stats.Bytes += len(s.data)
	if w.OnSegment != nil && s.kind == segmentData {
		w.OnSegment(Segment{w.Now(), w.endName(id ^ 1), w.endName(id), s.data})
	}
}

func (w *World) endName(id int) string {
	e := w.ends[id]
	if e.name == "" {
		e.name = fmt.Sprintf("%s:%d", w.Machines[e.machine].Name, uint16(e.local))
	}
	return e.name
}

// Hash identifies the run so far: all network traffic with its times, and the present contents of
// all disks.
func (w *World) Hash() string {
	h := sha256.New()
	_, _ = h.Write(w.sum.Sum(nil))
	for _, m := range w.Machines {
		m.Root.hash(h)
		m.Disk.hash(h)
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// Close ends all programs and frees their memory.
func (w *World) Close() {
	for _, m := range w.Machines {
		m.end(false)
	}
}
