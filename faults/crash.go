package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// crashPoll is how often the harness asks whether a daemon has reached its last write.
const crashPoll = 10 * time.Millisecond

type crashParams struct {
	File         string `json:"file" doc:"a part of the path, with * for any text; default: any file"`
	Write        int    `json:"write" doc:"the change that no longer happens: writes, syncs, renames and removals count"`
	PowerFailure bool   `json:"power_failure" doc:"the power fails too, and unsynced data is lost"`
	Keep         int    `json:"keep" doc:"percent of the unsynced data that survives the power failure"`

	Within Duration `json:"within" wait:"true" doc:"how long to wait for the crash; with 0s it may come late, or never"`
}

func defineCrash() Definition {
	d := Definition{Name: "crash", Group: "disk", MinVictims: 1, Traits: EndsProcess | kills, Mechanism: byFUSE,
		Doc: "kills the daemon at a certain write to a file, with or without its power; healing starts it again"}
	return d.takes(params(crashParams{Write: 1, Within: Duration(30 * time.Second)}, crashAt))
}

// crash sets a trap in the file system. The disk stands still from the trapped change on, until the
// harness has ended the daemon.
//
//	armed ── n-th change ──> sprung ── kill or power failure ──> crashed ── Heal ──> started
type crash struct {
	target
	trap   cluster.DiskFault
	within time.Duration
	lease  lease

	mu      sync.Mutex
	stop    func()                           // ends the watchers; nil if there are none
	crashed map[cluster.NodeID]cluster.State // the process that was ended
	failed  error                            // why a watcher gave up
	spared  map[cluster.NodeID]bool          // victims that have not crashed yet, or did so too late
	overdue bool                             // the time for the crashes is over
}

func crashAt(name string, p crashParams, c Call) (Constructor, error) {
	if p.Keep != 0 && !p.PowerFailure {
		return nil, errors.New("keep needs 'power_failure: true': a crash of the daemon alone loses no data")
	}
	trap := cluster.DiskFault{Kind: cluster.DiskCrash, File: p.File, Nth: p.Write, PowerOff: p.PowerFailure,
		KeepPercent: p.Keep, Seed: c.Seed}
	return func(victims ...cluster.NodeID) Fault {
			return &crash{target: newTarget(name, victims), trap: trap, within: time.Duration(p.Within),
				crashed: map[cluster.NodeID]cluster.State{}}
		}, cmp.Or(inRange("write", p.Write, 1, 1_000_000), inRange("keep", p.Keep, 0, 100),
			inRange("within", p.Within, 0, Duration(10*time.Minute)))
}

// Needs lists the capabilities that a backend must have.
func (f *crash) Needs() []cluster.Capability {
	return []cluster.Capability{cluster.CapLifecycle, cluster.CapDiskFaults, cluster.CapPowerFail}
}

// Inject sets the traps, and waits a while for the crashes.
func (f *crash) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	disks, err := collect(victims, diskOf)
	if err != nil {
		return err
	}
	err = forEach(victims, func(n cluster.Node) error {
		return nodeError(n.ID(), f.fault, disks[n.ID()].SetDiskFault(ctx, f.trapOf(n.ID())))
	})
	if err != nil {
		return err
	}
	f.lease.keepDisks(ctx, victims, disks)
	f.mu.Lock()
	f.spared, f.overdue = map[cluster.NodeID]bool{}, false
	for _, n := range victims {
		f.spared[n.ID()] = true
	}
	f.mu.Unlock()
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watchers sync.WaitGroup
	for _, n := range victims {
		watchers.Go(func() { f.watch(watching, n, disks[n.ID()]) })
	}
	f.mu.Lock()
	f.stop = func() { cancel(); watchers.Wait() }
	f.mu.Unlock()

	bound, done := context.WithTimeout(ctx, f.within)
	defer done()
	await.Until(bound, crashPoll, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.crashed) == len(victims) || f.failed != nil
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.overdue = f.within > 0
	return ctx.Err() // the probe tells whether the daemons have crashed
}

// Overdue returns an error if the time for the crashes is over and a victim did not crash in that time. The time ends
// when Inject returns or, with 'within: 0s', when the fault is healed.
func (f *crash) Overdue() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.overdue || len(f.spared) == 0 {
		return nil
	}
	nodes := strings.Join(cluster.Names(slices.Sorted(maps.Keys(f.spared))), " and ")
	missing := fmt.Sprintf("%s did not reach change %d to %s", nodes, f.trap.Nth, cmp.Or(f.trap.File, "any file"))
	if f.within == 0 {
		return fmt.Errorf("%s before the fault was healed", missing)
	}
	return fmt.Errorf("%s within %v; to let later steps cause the crash, give it 'within: 0s' and a label",
		missing, f.within)
}

// noteCrash counts a victim's crash unless it came too late. The caller holds f.mu.
func (f *crash) noteCrash(id cluster.NodeID) {
	if !f.overdue {
		delete(f.spared, id)
	}
}

func (f *crash) trapOf(id cluster.NodeID) cluster.DiskFault {
	trap := f.trap
	trap.ID, trap.Seed = f.Name(), seedOf(id, trap.Seed)
	return trap
}

// watch ends the daemon when it has sprung the trap. It looks once more after the end of ctx.
func (f *crash) watch(ctx context.Context, n cluster.Node, d cluster.DiskFaulty) {
	calls := context.WithoutCancel(ctx)
	for last := false; !last; {
		last = !await.Sleep(ctx, crashPoll)
		trap, _, err := diskFaultState(calls, n.ID(), d, f.Name())
		if err == nil && trap.Hit == 0 {
			continue
		}
		var ended cluster.State
		if err == nil {
			ended, err = f.end(calls, n, d)
		}
		f.mu.Lock()
		f.crashed[n.ID()], f.failed = ended, errors.Join(f.failed, nodeError(n.ID(), "crash", err))
		if err == nil {
			f.noteCrash(n.ID())
		}
		f.mu.Unlock()
		return
	}
}

// end ends a daemon that has sprung the trap, and returns its process. A simulated one has ended by
// itself.
func (f *crash) end(ctx context.Context, n cluster.Node, d cluster.DiskFaulty) (cluster.State, error) {
	s, err := n.State(ctx)
	switch {
	case err != nil || !s.Running:
	case f.trap.PowerOff:
		var power cluster.PowerLoser
		if power, err = powerOf(n); err == nil {
			_, err = power.PowerFail(ctx, cluster.PowerLoss{Seed: f.trapOf(n.ID()).Seed, KeepPercent: f.trap.KeepPercent})
		}
	default:
		err = signalAndWait(ctx, n, syscall.SIGKILL, func() {})
	}
	return s, errors.Join(err, d.ClearDiskFault(ctx, f.Name()))
}

// Heal removes the traps, and starts the daemons that have crashed.
func (f *crash) Heal(ctx context.Context, c cluster.Cluster) error {
	f.mu.Lock()
	stop := f.stop
	f.stop = nil
	f.mu.Unlock()
	if stop != nil {
		stop()
	}
	f.lease.end()
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	err = forEach(victims, func(n cluster.Node) error { return nodeError(n.ID(), "heal crash of", f.heal(ctx, n)) })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.overdue = true
	return err
}

func (f *crash) heal(ctx context.Context, n cluster.Node) error {
	d, err := diskOf(n)
	if err != nil {
		return err
	}
	late, _, err := diskFaultState(ctx, n.ID(), d, f.Name()) // it may have sprung after the last look
	if err = errors.Join(err, d.ClearDiskFault(ctx, f.Name())); err != nil {
		return err
	}
	f.mu.Lock()
	before, crashed := f.crashed[n.ID()]
	f.mu.Unlock()
	now, err := n.State(ctx)
	if err == nil && (crashed || late.Hit > 0) {
		err = startAgain(ctx, n, before, now)
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if late.Hit > 0 {
		f.noteCrash(n.ID())
	}
	delete(f.crashed, n.ID())
	f.failed = nil
	return nil
}

// InForce wants crashed daemons. Without a time to wait for that, a trap in the file system is
// enough.
func (f *crash) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, f.probe)
}

func (f *crash) probe(ctx context.Context, n cluster.Node) (finding, error) {
	d, err := diskOf(n)
	if err != nil {
		return finding{}, err
	}
	trap, armed, err := diskFaultState(ctx, n.ID(), d, f.Name())
	f.mu.Lock()
	before, crashed := f.crashed[n.ID()]
	err = errors.Join(err, f.failed)
	f.mu.Unlock()
	now, stateErr := processState(ctx, n)
	files := cmp.Or(f.trap.File, "any file")
	found := finding{detail: "no trap, " + now.describe(), figures: now.figures()}
	found.figures["crashed"] = oneIf(crashed)
	switch {
	case crashed && hasEnded(nodeState{State: before}, now):
		found.presence = full
		found.detail = fmt.Sprintf("crashed before change %d to %s, %s", f.trap.Nth, files, now.describe())
	case armed || crashed:
		if found.presence = partial; f.within == 0 {
			found.presence = full
		}
		found.detail = fmt.Sprintf("has not crashed: the trap has counted %d of %d changes to %s",
			trap.Seen, f.trap.Nth, files)
	}
	return found, errors.Join(err, stateErr)
}

// ProbeOthers checks that no other disk has the trap.
func (f *crash) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return observeOthers(f.others(c, exclude), func(n cluster.Node) (finding, error) { return f.probe(ctx, n) })
}
