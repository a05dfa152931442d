package faults

import (
	"context"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// lameDuckBound is nats-server's default lame_duck_duration, and the time for the shutdown after
// it.
const lameDuckBound = 2*time.Minute + exitBound

type lameDuckParams struct {
	Timeout Duration `json:"timeout" wait:"true" doc:"how long the daemon may take to exit"`
}

func defineLameDuck() Definition {
	return withParams(Definition{
		Name: "lame-duck", Group: GroupOperator, MinVictims: 1, Traits: EndsProcess,
		Doc:       "lets the daemon hand over its leaders and clients, and waits for its exit; healing starts it again",
		Mechanism: "SIGUSR2; SIGTERM for membershipd, which begins every stop in lame duck mode",
	}, lameDuckParams{Timeout: Duration(lameDuckBound)}, func(p lameDuckParams, c Call) (Fault, error) {
		f := &lameDuck{timeout: time.Duration(p.Timeout)}
		f.Fault = stopConstructor("lame-duck", f.hit,
			func(_, now nodeState, _ bool) presence { return stoppedBy(now, now.ExitCode != exitKilled) })(c.Victims...)
		return f, positive("timeout", p.Timeout)
	})
}

// lameDuck is held and healed like a stop.
type lameDuck struct {
	Fault
	timeout time.Duration
	signal  syscall.Signal
}

func lameDuckSignal(c cluster.Cluster) syscall.Signal {
	if c.Spec().Build.Kind.Server().Takes(cluster.SIGUSR2) {
		return cluster.SIGUSR2
	}
	return syscall.SIGTERM
}

// Inject returns when the daemons have exited, or their time is up. The probe then sees one that
// hangs.
func (f *lameDuck) Inject(ctx context.Context, c cluster.Cluster) error {
	f.signal = lameDuckSignal(c)
	return f.Fault.Inject(ctx, c)
}

func (f *lameDuck) remember(ctx context.Context, c cluster.Cluster) error {
	return remember(ctx, c, f.Fault)
}

func (f *lameDuck) hit(ctx context.Context, n cluster.Node, hitting func()) error {
	hitting()
	_, err := exitsWithin(ctx, n, f.signal, f.timeout)
	return err
}
