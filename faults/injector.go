package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Limits bound the work of an Injector. Zero values mean the defaults.
type Limits struct {
	InForce time.Duration // from the end of Inject until a probe sees the fault; 5 s
	Healed  time.Duration // from the start of healing until a probe sees it gone; 60 s
	Probe   time.Duration // one probe; 10 s
	Poll    time.Duration // between the first two probes; later ones are further apart; 2 ms
}

const (
	defaultInForce = 5 * time.Second
	defaultHealed  = 60 * time.Second
	defaultProbe   = 10 * time.Second
	defaultPoll    = 2 * time.Millisecond
	maxPoll        = 50 * time.Millisecond
	healRetry      = 100 * time.Millisecond // between attempts to heal

	// A loaded machine can look like a part of a fault. These are the numbers of probes that must
	// agree before an injection, and during it.
	absentTries = 3
	stillTries  = 4
)

// Injector takes faults through their stages and reports each stage.
//
//	                     Inject                                       Heal
//	absent -> decided -> (inject) -> in-force -> others ...  still-on ... healing -> (heal) -> healed
//	   |                    |            |           |            |                                 |
//	   +--------------------+------------+-----------+------------+--- not-seen, and an error ------+
//
// If Inject fails, it has healed the fault.
type Injector struct {
	Cluster cluster.Cluster
	// Report is called at every stage; nil for no reports. took is the duration of the probe, or the
	// time since the fault was decided or since healing began. It ends when the fault took effect, if
	// the victims know that, not when the probe was done.
	Report func(stage history.Stage, f Fault, o Observation, took time.Duration)
	Limits Limits

	mu     sync.Mutex
	active map[string]bool // injected faults by name: true once a probe has seen them in force
	others overlapTracker
}

// Run injects f, calls hold and heals f, whatever hold returns.
func (i *Injector) Run(ctx context.Context, f Fault, hold func(context.Context) error) error {
	if err := i.Inject(ctx, f); err != nil {
		return err
	}
	return errors.Join(hold(ctx), i.Heal(ctx, f))
}

// Inject checks that f is absent, injects it, waits until a probe sees it in force, and checks that
// it hits no other node. [IsProbeError] tells a fault that failed from a harness that failed.
func (i *Injector) Inject(ctx context.Context, f Fault) error {
	if a, ok := actionOf(f); ok {
		return i.perform(ctx, f, a)
	}
	if err := i.checkAbsent(ctx, f); err != nil {
		return err
	}
	i.setActive(f, false)
	defer i.others.begin(f)()
	i.report(history.StageDecided, f, Observation{Detail: "injecting " + f.Name()}, 0)
	began := time.Now()
	err := f.Inject(ctx, i.Cluster)
	if err != nil {
		err = fmt.Errorf("inject %s: %w", f.Name(), err)
		i.report(history.StageNotSeen, f, Observation{Detail: err.Error()}, time.Since(began))
	}
	if err == nil {
		err = i.waitInForce(ctx, f, began)
	}
	if err == nil {
		err = i.checkOthers(ctx, f)
	}
	if err != nil {
		i.takeActive(f)
		return errors.Join(err, i.heal(ctx, f, i.report))
	}
	return nil
}

func (i *Injector) setActive(f Fault, inForce bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.active == nil {
		i.active = map[string]bool{}
	}
	i.active[f.Name()] = inForce
}

func (i *Injector) takeActive(f Fault) (active, inForce bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	inForce, active = i.active[f.Name()]
	delete(i.active, f.Name())
	return active, inForce
}

// probeAgain probes f up to tries times, as long as only a part of it is seen.
func (i *Injector) probeAgain(ctx context.Context, f Fault, tries int) (Observation, error) {
	o, err := i.probe(ctx, f)
	for try := 1; err == nil && o.Partial && !o.InForce && try < tries; try++ {
		o, err = i.probe(ctx, f)
	}
	return o, err
}

func (i *Injector) checkAbsent(ctx context.Context, f Fault) error {
	began := time.Now()
	o, err := i.probeAgain(ctx, f, absentTries)
	if err != nil {
		return err
	}
	if !gone(o) {
		return notSeen(i.report, f, o, ErrAlreadyInForce, time.Since(began))
	}
	i.report(history.StageAbsent, f, o, time.Since(began))
	return nil
}

func (i *Injector) waitInForce(ctx context.Context, f Fault, began time.Time) error {
	bound, cancel := context.WithTimeout(ctx, cmp.Or(i.Limits.InForce, defaultInForce))
	defer cancel()
	o, err := i.poll(ctx, bound.Done(), f, func(o Observation) bool { return o.InForce })
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("wait until %s is active: %w", f.Name(), ctx.Err())
	case err != nil:
		return notProbed(i.report, f, o, ErrNotInForce, err, time.Since(began))
	case !o.InForce:
		return notSeen(i.report, f, o, ErrNotInForce, time.Since(began))
	}
	i.setActive(f, true)
	i.report(history.StageInForce, f, o, max(0, time.Since(began)-o.Since))
	return nil
}

func (i *Injector) checkOthers(ctx context.Context, f Fault) error {
	began := time.Now()
	bound, cancel := context.WithTimeout(ctx, cmp.Or(i.Limits.Probe, defaultProbe))
	defer cancel()
	exclude := i.others.victimsDuring(f)
	o, ok, err := f.ProbeOthers(bound, i.Cluster, exclude...)
	if now := i.others.victimsDuring(f); len(now) > len(exclude) && (err != nil || o.InForce) { // a fault began meanwhile
		o, ok, err = f.ProbeOthers(bound, i.Cluster, now...)
	}
	if err != nil {
		return fmt.Errorf("probe the other nodes of %s: %w", f.Name(), err)
	}
	if !ok {
		return nil // every node is a victim
	}
	i.report(history.StageOthers, f, o, time.Since(began))
	if o.InForce {
		return &ProbeError{Fault: f.Name(), Last: o, Err: ErrOthersHit}
	}
	return nil
}

// StillOn checks that f is still in force. Heal does so too.
func (i *Injector) StillOn(ctx context.Context, f Fault) error {
	began := time.Now()
	o, err := i.probeAgain(ctx, f, stillTries)
	if err != nil {
		return err
	}
	if !o.InForce {
		return notSeen(i.report, f, o, ErrNotInForce, time.Since(began))
	}
	i.report(history.StageStillOn, f, o, time.Since(began))
	return nil
}

// Heal checks that f is still in force, heals it, and waits until a probe sees it gone. It heals
// even if ctx has ended. A fault that is not active is healed again, without a report.
func (i *Injector) Heal(ctx context.Context, f Fault) error {
	ctx = context.WithoutCancel(ctx)
	active, inForce := i.takeActive(f)
	if !active {
		return i.heal(ctx, f, func(history.Stage, Fault, Observation, time.Duration) {})
	}
	var err error
	if inForce {
		err = i.StillOn(ctx, f)
	}
	return errors.Join(err, i.heal(ctx, f, i.report))
}

func (i *Injector) heal(ctx context.Context, f Fault, report reportFunc) error {
	bound, cancel := context.WithTimeout(context.WithoutCancel(ctx), cmp.Or(i.Limits.Healed, defaultHealed))
	defer cancel()
	defer i.others.end(f)
	report(history.StageHealing, f, Observation{Detail: "healing " + f.Name()}, 0)
	began := time.Now()
	if err := i.tryHeal(bound, f); err != nil {
		return notProbed(report, f, Observation{}, ErrNotHealed, fmt.Errorf("heal: %w", err), time.Since(began))
	}
	o, err := i.poll(context.WithoutCancel(ctx), bound.Done(), f, gone)
	switch {
	case err != nil:
		return notProbed(report, f, o, ErrNotHealed, err, time.Since(began))
	case !gone(o):
		return notSeen(report, f, o, ErrNotHealed, time.Since(began))
	}
	report(history.StageHealed, f, o, time.Since(began))
	return nil
}

func gone(o Observation) bool { return !o.InForce && !o.Partial }

// tryHeal retries while that may help: a port that is still in use is soon free.
func (i *Injector) tryHeal(ctx context.Context, f Fault) error {
	var last error
	for {
		err := f.Heal(ctx, i.Cluster)
		if err == nil || errors.Is(err, ErrNoVictims) || errors.Is(err, ErrUnknownNode) || errors.Is(err, ErrUnsupported) {
			return err
		}
		if ctx.Err() == nil || last == nil { // an attempt that the bound cut short says less than the one before
			last = err
		}
		if !await.Sleep(ctx, healRetry) {
			return last
		}
	}
}

// poll probes until it sees what is wanted, over is closed, or no later probe can see more. The end of
// the time does not interrupt the last probe, whose error or observation it returns.
func (i *Injector) poll(ctx context.Context, over <-chan struct{}, f Fault,
	wanted func(Observation) bool) (Observation, error) {
	pause := cmp.Or(i.Limits.Poll, defaultPoll)
	t := time.NewTimer(pause)
	defer t.Stop()
	var last Observation
	for {
		o, err := i.probe(ctx, f)
		if err == nil {
			last = o
		}
		if err == nil && wanted(o) {
			return o, nil
		}
		if errors.Is(err, cluster.ErrAgentGone) {
			return last, err
		}
		select {
		case <-over:
			return last, err
		case <-t.C:
		}
		pause = max(pause, min(2*pause, maxPoll))
		t.Reset(pause)
	}
}

func (i *Injector) probe(ctx context.Context, f Fault) (Observation, error) {
	bound, cancel := context.WithTimeout(ctx, cmp.Or(i.Limits.Probe, defaultProbe))
	defer cancel()
	o, err := f.InForce(bound, i.Cluster)
	if err != nil {
		return o, fmt.Errorf("probe %s: %w", f.Name(), err)
	}
	return o, nil
}

type reportFunc func(stage history.Stage, f Fault, o Observation, took time.Duration)

// notSeen reports a probe that saw something else than it should have.
func notSeen(report reportFunc, f Fault, o Observation, err error, took time.Duration) error {
	seen := o
	seen.Detail = fmt.Sprintf("%v: %s", err, o.Detail)
	report(history.StageNotSeen, f, seen, took)
	return &ProbeError{Fault: f.Name(), Last: o, Err: err}
}

// notProbed reports that the harness could not probe or heal. That says nothing about the fault, so
// the error is no [*ProbeError].
func notProbed(report reportFunc, f Fault, last Observation, what, why error, took time.Duration) error {
	seen := last
	seen.Detail = fmt.Sprintf("%v: the harness failed: %v", what, why)
	if last.Detail != "" {
		seen.Detail += "; seen before: " + last.Detail
	}
	report(history.StageNotSeen, f, seen, took)
	return fmt.Errorf("%s: %w: %w", f.Name(), what, why)
}

func (i *Injector) report(stage history.Stage, f Fault, o Observation, took time.Duration) {
	if i.Report != nil {
		i.Report(stage, f, o, took)
	}
}
