package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// DefaultJump is how far the clock jumps in clock-forward and clock-back.
	DefaultJump = time.Hour
	// DefaultDrift is 10%, in millionths. NTP cannot correct so much by slewing.
	DefaultDrift = 100_000
	// DefaultSwing is how far a strobing clock jumps.
	DefaultSwing = 30 * time.Second
	// DefaultPeriod is the time between its jumps.
	DefaultPeriod = 250 * time.Millisecond
)

// clockFault changes CLOCK_REALTIME of the victims' daemons. Their monotonic clocks stay right.
type clockFault struct {
	target
	want  agent.ClockSkew
	lease lease
}

// ClockJump moves the clock by offset, in whole seconds.
func ClockJump(offset time.Duration) Constructor {
	name := fmt.Sprintf("clock(%v)", offset)
	switch offset {
	case DefaultJump:
		name = "clock-forward"
	case -DefaultJump:
		name = "clock-back"
	}
	return clockConstructor(name, agent.ClockSkew{OffsetSeconds: int64(offset / time.Second)})
}

// ClockDrift runs the clock too fast by so many millionths, or too slow if ppm is negative. Healing
// corrects the clock in one jump.
func ClockDrift(ppm int64) Constructor {
	name := "clock-drift"
	if ppm != DefaultDrift {
		name = fmt.Sprintf("clock-drift(%d)", ppm)
	}
	return clockConstructor(name, agent.ClockSkew{DriftPPM: ppm})
}

// ClockStrobe moves the clock back and forth: it is right, swing ahead, right and swing behind, for
// one period each. Probes cannot measure a swing below 7 s.
func ClockStrobe(swing, period time.Duration) Constructor {
	name := "clock-strobe"
	if swing != DefaultSwing || period != DefaultPeriod {
		name = fmt.Sprintf("clock-strobe(%v,%v)", swing, period)
	}
	return clockConstructor(name, agent.ClockSkew{SwingMS: swing.Milliseconds(), PeriodMS: period.Milliseconds()})
}

// minSkew is the smallest skew that a probe can tell from a right clock: see clockTolerance.
const minSkew = Duration(7 * time.Second)

type jumpParams struct {
	Offset Duration `json:"offset" doc:"how far the clock jumps, in whole seconds from 7s to 87600h"`
}

// jumpParamSet is for a jump forward, or with the sign -1 for one back.
func jumpParamSet(sign int64) paramSet {
	const tenYears = Duration(87_600 * time.Hour)
	return params(jumpParams{Duration(DefaultJump)}, func(name string, p jumpParams, _ Call) (Constructor, error) {
		if p.Offset%Duration(time.Second) != 0 {
			return nil, fmt.Errorf("offset is %v: use whole seconds", p.Offset)
		}
		skew := agent.ClockSkew{OffsetSeconds: sign * int64(time.Duration(p.Offset)/time.Second)}
		return clockConstructor(name, skew), checkRange("offset", p.Offset, minSkew, tenYears)
	})
}

type strobeParams struct {
	Swing  Duration `json:"swing" doc:"how far the clock jumps, 7s to 24h"`
	Period Duration `json:"period" doc:"the time between two jumps, 100ms to 900ms"`
}

func strobeParamSet() paramSet {
	defaults := strobeParams{Duration(DefaultSwing), Duration(DefaultPeriod)}
	return params(defaults, func(name string, p strobeParams, _ Call) (Constructor, error) {
		return clockConstructor(name, agent.ClockSkew{SwingMS: int64(p.Swing.ms()), PeriodMS: int64(p.Period.ms())}),
			cmp.Or(checkRange("swing", p.Swing, minSkew, Duration(24*time.Hour)),
				checkRange("period", p.Period, Duration(100*time.Millisecond), Duration(900*time.Millisecond)))
	})
}

type driftParams struct {
	Percent float64 `json:"percent" doc:"how much faster the clock runs, 2 to 100; -2 to -90 slows it down"`
}

func driftParamSet() paramSet {
	const ppm = 10_000 // of one percent
	return params(driftParams{DefaultDrift / ppm}, func(name string, p driftParams, _ Call) (Constructor, error) {
		least, most := 2.0, 100.0
		if p.Percent < 0 {
			least, most = -90, -2
		}
		return clockConstructor(name, agent.ClockSkew{DriftPPM: int64(p.Percent * ppm)}),
			checkRange("percent", p.Percent, least, most)
	})
}

func clockConstructor(name string, want agent.ClockSkew) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		return &clockFault{target: newTarget(name, victims), want: want}
	}
}

// Needs lists the capabilities that a backend must have.
func (f *clockFault) Needs() []cluster.Capability { return []cluster.Capability{cluster.CapClock} }

// Inject changes the clocks and keeps the lease.
func (f *clockFault) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.peers(c)
	if err != nil {
		return err
	}
	f.lease.keep(ctx, victims)
	return set(ctx, victims, f.want)
}

// Heal puts the clocks right.
func (f *clockFault) Heal(ctx context.Context, c cluster.Cluster) error {
	f.lease.end()
	victims, err := f.peers(c)
	if err != nil {
		return err
	}
	return set(ctx, victims, agent.ClockSkew{})
}

func set(ctx context.Context, victims []peer, s agent.ClockSkew) error {
	return forEach(victims, func(p peer) error {
		_, err := agent.SetClock.Call(ctx, p.agent, s)
		return nodeError(p.id, "set clock of", err)
	})
}

// InForce asks each daemon for the time, often enough to tell a jump from a drift or a strobe.
func (f *clockFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, f.probe)
}

// probe asks again while the daemon does not answer: some daemons exit because of their clock,
// which is still wrong after the restart.
func (f *clockFault) probe(ctx context.Context, n cluster.Node) (finding, error) {
	p, err := newPeer(n)
	if err != nil {
		return finding{}, err
	}
	for {
		fd, err := f.probeOnce(ctx, n, p)
		if !errors.Is(err, errNoTime) || !await.Sleep(ctx, clockPoll) {
			return fd, err
		}
	}
}

// errNoTime means that a daemon did not answer with its time.
var errNoTime = errors.New("the daemon does not answer with its time")

func (f *clockFault) probeOnce(ctx context.Context, n cluster.Node, p peer) (finding, error) {
	s, err := agent.ReadClock.Call(ctx, p.agent, agent.None{})
	if err != nil {
		return finding{}, nodeError(n.ID(), "read clock of", err)
	}
	asked := time.Now()
	var r readings
	if err := r.watch(ctx, n, func() bool { return r.enough(f.want, s.Applied) }); err != nil {
		return finding{}, nodeError(n.ID(), "ask for the time of", fmt.Errorf("%w: %w", errNoTime, err))
	}
	fd := finding{detail: fmt.Sprintf("%s, lease %.1f s", r.describe(f.want), s.Remaining), figures: r.figures()}
	fd.figures["lease_seconds"] = s.Remaining
	switch {
	case s.Applied && s.ClockSkew == f.want && r.show(f.want):
		fd.presence = full
		fd.since = agent.Duration(s.SinceMS) + time.Since(asked)
	case s.Applied || !r.right():
		fd.presence = partial
	}
	return fd, nil
}

// ProbeOthers asks the other nodes for the time.
func (f *clockFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return observeOthers(f.others(c, exclude), func(n cluster.Node) (finding, error) {
		r, err := observe.ReadClock(ctx, n)
		ahead := r.Ahead()
		fd := finding{detail: fmt.Sprintf("its clock is %v ahead", ahead),
			figures: map[string]float64{"ahead_seconds": ahead.Seconds()}}
		if !near(ahead, 0) {
			fd.presence = full
		}
		return fd, nodeError(n.ID(), "ask for the time of", err)
	})
}

// Skew is how far the fault sets a clock off, apart from a drift.
func (f *clockFault) Skew() time.Duration {
	return (time.Duration(f.want.OffsetSeconds) * time.Second).Abs() + 2*time.Duration(f.want.SwingMS)*time.Millisecond
}
