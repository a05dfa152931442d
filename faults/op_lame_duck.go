package faults

import (
	"context"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the test step lame-duck, which shuts nodes down gracefully. It is the stop fault (process.go) with
// another signal, and shares that fault's probe and its restart on Heal.

// lameDuckTimeout is nats-server's default lame_duck_duration plus time for the shutdown that
// follows.
const lameDuckTimeout = 2*time.Minute + exitBound

type lameDuckParams struct {
	Timeout Duration `json:"timeout" wait:"true" doc:"how long the server may take to exit"`
}

func defineLameDuck() Definition {
	return withParams(Definition{
		Name: "lame-duck", Group: GroupOperator, MinVictims: 1, Traits: EndsProcess,
		Doc:       "puts the server in lame duck mode and waits for it to exit; healing restarts it",
		Mechanism: "SIGUSR2; SIGTERM for membershipd, which begins every stop in lame duck mode",
	}, lameDuckParams{Timeout: Duration(lameDuckTimeout)}, func(p lameDuckParams, c Call) (Fault, error) {
		f := &lameDuck{timeout: time.Duration(p.Timeout)}
		// The probe reports the fault as absent while the daemon runs, as partial if the daemon was killed, and as
		// fully present if it exited by itself.
		f.Fault = stopConstructor("lame-duck", f.hit,
			func(_, now nodeState, _ bool) presence { return stoppedBy(now, now.ExitCode != exitKilled) })(c.Victims...)
		return f, checkPositive("timeout", p.Timeout)
	})
}

// lameDuck stops a daemon through lame duck mode. Unlike other operator actions it has a duration,
// and is healed like [Stop].
type lameDuck struct {
	Fault
	timeout time.Duration
	signal  syscall.Signal
}

// lameDuckSignal returns the signal that starts lame duck mode: SIGUSR2 for nats-server, and
// SIGTERM for membershipd.
func lameDuckSignal(c cluster.Cluster) syscall.Signal {
	if c.Spec().Build.Kind.Server().Takes(cluster.SIGUSR2) {
		return cluster.SIGUSR2
	}
	return syscall.SIGTERM
}

// Inject returns when the daemons have exited or the timeout expires. A daemon that hangs is not an
// error here; the probe reports it.
func (f *lameDuck) Inject(ctx context.Context, c cluster.Cluster) error {
	f.signal = lameDuckSignal(c)
	return f.Fault.Inject(ctx, c)
}

// remember lets the embedded fault note the nodes' state for its probe. The method is not part of Fault, so embedding
// does not promote it.
func (f *lameDuck) remember(ctx context.Context, c cluster.Cluster) error {
	return remember(ctx, c, f.Fault)
}

// hit signals one victim and waits for its exit. It calls hitting first, so that the node counts as hit even if the
// call fails after the signal was sent.
func (f *lameDuck) hit(ctx context.Context, n cluster.Node, hitting func()) error {
	hitting()
	_, err := exitsWithin(ctx, n, f.signal, f.timeout) // a timeout is left to the probe
	return err
}
