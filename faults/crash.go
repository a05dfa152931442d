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

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the fault "crash", which tests recovery from a crash at an exact point in a daemon's disk I/O. The
// fault's victims are the nodes that a step of the test plan targets.

// crashPollInterval is how often the harness checks whether a daemon has triggered its trap.
const crashPollInterval = 10 * time.Millisecond

type crashParams struct {
	File         string `json:"file" doc:"a part of the path, with * for any text; default: any file"`
	Write        int    `json:"write" doc:"crash before the Nth change; writes, syncs, renames and removals count"`
	PowerFailure bool   `json:"power_failure" doc:"the power fails too, and unsynced data is lost"`
	Keep         int    `json:"keep" doc:"percent of the unsynced data that survives the power failure"`

	Within Duration `json:"within" wait:"true" doc:"how long to wait for the crash; with 0s it may come late, or never"`
}

func defineCrash() Definition {
	d := Definition{Name: "crash", Group: "disk", MinVictims: 1, Traits: EndsProcess | traitKills, Mechanism: byFUSE,
		Doc: "kills the server just before a chosen file write, optionally with a power failure; healing restarts it"}
	return d.withParamSet(params(crashParams{Write: 1, Within: Duration(30 * time.Second)}, crashAt))
}

// crash kills a daemon at an exact point in its disk I/O.
//
// A signal alone cannot be timed that precisely, so Inject arms a trap in each victim's file
// system. The trap blocks the Nth change (write, sync, rename or removal) to a matching file and
// freezes the disk. A watcher goroutine polls the trap and then kills the daemon or cuts its power.
// Because the disk is frozen, the polling delay does not affect which changes were made.
//
//	armed ── Nth change ──> triggered ── kill or power failure ──> crashed ── Heal ──> started
type crash struct {
	target
	trap         cluster.DiskFault
	crashTimeout time.Duration // how long Inject waits for the crashes; 0 allows them until Heal
	lease        lease         // renews the traps, which would otherwise expire in the nodes' file systems

	mu           sync.Mutex
	stopWatchers func() // stops the watchers and waits for them; nil if none run
	watchErr     error  // errors that stopped a watcher

	// stateBeforeKill has an entry for each victim that Heal may have to start again: from its crash, or its
	// watcher's error, until it is healed.
	stateBeforeKill map[cluster.NodeID]cluster.State

	// awaited holds the victims that have not crashed yet. It no longer shrinks once the deadline has passed, so Overdue
	// still reports a victim that crashed late, even after Heal.
	awaited        map[cluster.NodeID]bool
	deadlinePassed bool
}

// crashAt validates the parameters of a crash step, and returns the constructor of its fault.
func crashAt(name string, p crashParams, c Call) (Constructor, error) {
	if p.Keep != 0 && !p.PowerFailure {
		return nil, errors.New("keep needs 'power_failure: true': a crash of the daemon alone loses no data")
	}
	if err := checkRange("write", p.Write, 1, 1_000_000); err != nil {
		return nil, err
	}
	if err := checkRange("keep", p.Keep, 0, 100); err != nil {
		return nil, err
	}
	if err := checkRange("within", p.Within, 0, Duration(10*time.Minute)); err != nil {
		return nil, err
	}
	trap := cluster.DiskFault{Kind: cluster.DiskCrash, File: p.File, Nth: p.Write, PowerOff: p.PowerFailure,
		KeepPercent: p.Keep, Seed: c.Seed}
	return func(victims ...cluster.NodeID) Fault {
		return &crash{target: newTarget(name, victims), trap: trap, crashTimeout: time.Duration(p.Within),
			stateBeforeKill: map[cluster.NodeID]cluster.State{}}
	}, nil
}

// Needs lists the capabilities that a backend must have.
func (f *crash) Needs() []cluster.Capability {
	return []cluster.Capability{cluster.CapLifecycle, cluster.CapDiskFaults, cluster.CapPowerFail}
}

// Inject arms the traps and waits up to f.crashTimeout for every victim to crash. A missing crash is not
// an error here; InForce and Overdue report it.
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
	f.startWatchers(ctx, victims, disks)

	waitCtx, done := context.WithTimeout(ctx, f.crashTimeout)
	defer done()
	await.Until(waitCtx, crashPollInterval, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.stateBeforeKill) == len(victims) || f.watchErr != nil
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	// With 'within: 0s' there is no deadline until Heal.
	f.deadlinePassed = f.crashTimeout > 0
	return ctx.Err()
}

// startWatchers marks every victim as awaited, and starts a goroutine that watches its trap. The watchers outlive ctx,
// because a trap may be triggered at any time until Heal.
func (f *crash) startWatchers(ctx context.Context, victims []cluster.Node,
	disks map[cluster.NodeID]cluster.DiskFaulty) {
	f.mu.Lock()
	f.awaited = map[cluster.NodeID]bool{}
	f.deadlinePassed = false
	for _, n := range victims {
		f.awaited[n.ID()] = true
	}
	f.mu.Unlock()
	watchCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watchers sync.WaitGroup
	for _, n := range victims {
		watchers.Go(func() { f.watch(watchCtx, n, disks[n.ID()]) })
	}
	f.mu.Lock()
	f.stopWatchers = func() { cancel(); watchers.Wait() }
	f.mu.Unlock()
}

// Overdue returns an error if the deadline has passed and a victim did not crash before it. The
// deadline passes when Inject returns or, with 'within: 0s', when the fault is healed.
func (f *crash) Overdue() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.deadlinePassed || len(f.awaited) == 0 {
		return nil
	}
	nodes := strings.Join(cluster.Names(slices.Sorted(maps.Keys(f.awaited))), " and ")
	missing := fmt.Sprintf("%s did not reach change %d to %s", nodes, f.trap.Nth, cmp.Or(f.trap.File, "any file"))
	if f.crashTimeout == 0 {
		return fmt.Errorf("%s before the fault was healed", missing)
	}
	return fmt.Errorf("%s within %v; to let later steps cause the crash, give it 'within: 0s' and a label",
		missing, f.crashTimeout)
}

// noteCrashIfInTime records that a victim crashed, unless the deadline has passed. The caller must hold f.mu.
func (f *crash) noteCrashIfInTime(id cluster.NodeID) {
	if !f.deadlinePassed {
		delete(f.awaited, id)
	}
}

// trapOf returns the trap for one victim, with a seed derived from the node's ID.
func (f *crash) trapOf(id cluster.NodeID) cluster.DiskFault {
	trap := f.trap
	trap.ID = f.Name()
	trap.Seed = seedOf(id, trap.Seed)
	return trap
}

// watch polls n's trap and kills the daemon once the trap is triggered. When ctx is canceled, it
// polls one last time before it returns.
func (f *crash) watch(ctx context.Context, n cluster.Node, d cluster.DiskFaulty) {
	callCtx := context.WithoutCancel(ctx)
	for last := false; !last; {
		last = !await.Sleep(ctx, crashPollInterval)
		trap, _, err := diskFaultState(callCtx, n.ID(), d, f.Name())
		if err == nil && trap.Hit == 0 { // not triggered yet
			continue
		}
		var before cluster.State
		if err == nil {
			before, err = f.killDaemon(callCtx, n, d)
		}
		f.mu.Lock()
		// Record the node even after an error. Heal then starts its daemon if necessary, and probe reports the error.
		f.stateBeforeKill[n.ID()] = before
		f.watchErr = errors.Join(f.watchErr, nodeError(n.ID(), "crash", err))
		if err == nil {
			f.noteCrashIfInTime(n.ID())
		}
		f.mu.Unlock()
		return
	}
}

// killDaemon kills a daemon that has triggered the trap, or cuts its power, and then clears the
// trap. It returns the process state from before the kill. A simulated daemon has already exited by
// itself.
func (f *crash) killDaemon(ctx context.Context, n cluster.Node, d cluster.DiskFaulty) (cluster.State, error) {
	s, err := n.State(ctx)
	switch {
	case err != nil || !s.Running: // nothing to kill
	case f.trap.PowerOff:
		var power cluster.PowerLoser
		if power, err = powerOf(n); err == nil {
			_, err = power.PowerFail(ctx, cluster.PowerLoss{Seed: f.trapOf(n.ID()).Seed, KeepPercent: f.trap.KeepPercent})
		}
	default:
		err = signalAndWait(ctx, n, syscall.SIGKILL, func() {} /* nothing to do before the signal */)
	}
	return s, errors.Join(err, d.ClearDiskFault(ctx, f.Name()))
}

// Heal removes the traps and restarts the daemons that crashed.
func (f *crash) Heal(ctx context.Context, c cluster.Cluster) error {
	f.mu.Lock()
	stopWatchers := f.stopWatchers
	f.stopWatchers = nil
	f.mu.Unlock()
	if stopWatchers != nil {
		stopWatchers()
	}
	f.lease.end()
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	err = forEach(victims, func(n cluster.Node) error { return nodeError(n.ID(), "heal crash of", f.heal(ctx, n)) })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deadlinePassed = true
	return err
}

// heal removes one victim's trap, and starts its daemon again if the trap was triggered.
func (f *crash) heal(ctx context.Context, n cluster.Node) error {
	d, err := diskOf(n)
	if err != nil {
		return err
	}
	trap, _, err := diskFaultState(ctx, n.ID(), d, f.Name()) // it may have fired after the watcher's last poll
	if err = errors.Join(err, d.ClearDiskFault(ctx, f.Name())); err != nil {
		return err
	}
	f.mu.Lock()
	before, crashed := f.stateBeforeKill[n.ID()]
	f.mu.Unlock()
	triggered := trap.Hit > 0
	now, err := n.State(ctx)
	if err == nil && (crashed || triggered) {
		err = startAgain(ctx, n, before, now)
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if triggered {
		f.noteCrashIfInTime(n.ID())
	}
	delete(f.stateBeforeKill, n.ID())
	f.watchErr = nil
	return nil
}

// InForce reports the fault as active once every victim has crashed. With 'within: 0s' the crash
// may come later, so an armed trap is enough.
func (f *crash) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, f.probe)
}

// probe measures how far the fault is present on n: not at all (the default), partially if the trap is armed but the
// daemon has not ended, and fully once the daemon has crashed. With 'within: 0s', an armed trap counts as fully
// present.
func (f *crash) probe(ctx context.Context, n cluster.Node) (finding, error) {
	d, err := diskOf(n)
	if err != nil {
		return finding{}, err
	}
	trap, armed, err := diskFaultState(ctx, n.ID(), d, f.Name())
	f.mu.Lock()
	before, crashed := f.stateBeforeKill[n.ID()]
	err = errors.Join(err, f.watchErr)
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
		found.presence = partial
		if f.crashTimeout == 0 {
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
