// Package app runs a user's applications beside a cluster, breaks them, and makes the claims about
// them.
//
//	Guest ── instance ── process ──> tap ──> cluster
//	             └── its output ──> log, operations, claims
//
// An instance is a child process, a simulated machine, or a container of a Compose project. Drivers give
// it work, and commands verify its effects.
package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/internal/base/redact"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
)

// Names in the history.
const (
	appTarget      = history.TargetReported // of the operations that it reports, and of the count of its exits
	claimPrefix    = "claim: "
	appConnects    = "start of the application"
	appRecovers    = "recovery of the application"
	appReadable    = "reading a claim of the application"
	setupFailed    = "the setup failed"
	unexaminedNote = "not examined"
)

// Guest is the applications of one run, as a client of the cluster.
type Guest struct {
	Config

	host  host
	grace time.Duration // from SIGTERM to SIGKILL

	env       *workload.Env
	tap       *tap.Tap
	roots     []byte // the authorities of TLS, as PEM; nil for plain text
	instances []*instance
	drivers   drivers
	stock     stocktaker
	secrets   []redact.Secret
	started   atomic.Bool // the faults have begun

	// Of a Compose project.
	stack      Stack
	removal    sync.Once
	up         chan struct{} // is closed when it has started, or if there is none
	listeners  []net.Listener
	ports      []string // variables, each followed by its port
	wrappers   string   // see [Stack.WrapCompose]
	composeEnv []string // the same
}

var _ workload.Workload = (*Guest)(nil)

// Guest returns new applications, for one run.
func (c Config) Guest() *Guest { return &Guest{Config: c, host: thisHost(), grace: stopGrace} }

// Name implements workload.Workload.
func (g *Guest) Name() string { return "your application" }

// Setup implements workload.Workload.
func (g *Guest) Setup(ctx context.Context, e *workload.Env) (err error) {
	if g.Compose.unread() {
		return errors.New("only 'chaos run' can start a Compose project")
	}
	g.env, g.up, g.drivers = e, make(chan struct{}), newDrivers()
	opts := tap.Options{Recorder: e.Recorder, Host: g.host.harnessIP(), Rules: g.Follows}
	if len(g.Drive) > 0 {
		opts.Values = g.drivers.values.In
	}
	if err := g.secure(&opts, e.Cluster); err != nil {
		return err
	}
	if g.tap, err = tap.New(opts); err != nil {
		return err
	}
	if err := errors.Join(g.setUpInstances(), g.setUpDrivers()); err != nil || g.Compose == nil {
		close(g.up)
		return err
	}
	if err := g.checkVacant(ctx); err != nil {
		return err
	}
	if err := g.publish(ctx); err != nil {
		return err
	}
	if g.stack, err = g.Compose.Project.Create(ctx, g.accept); err != nil || g.onHost() == "" {
		return err
	}
	if g.wrappers, g.composeEnv, err = g.stack.WrapCompose(); err != nil {
		return fmt.Errorf("point Compose at the test's copy: %w", err)
	}
	return nil
}

func (g *Guest) setUpInstances() error {
	for _, spec := range g.Specs {
		for i, name := range spec.Names() {
			in, err := g.newInstance(spec, i)
			if err != nil {
				return err
			}
			g.instances = append(g.instances, in)
			if spec.Service != "" {
				in.line = g.tap.InstanceAt(name, in.nodes, g.Compose.addresses())
			} else if in.line, err = g.tap.Instance(name, in.nodes); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *Guest) newInstance(spec Spec, i int) (*instance, error) {
	name := spec.Names()[i]
	log, err := openLog(g.env.LogDir, name)
	if err != nil {
		return nil, fmt.Errorf("keep the output of the application: %w", err)
	}
	out := newOutput(g.env.Recorder, name, log)
	out.foreign = spec.Service != ""
	return &instance{guest: g, spec: spec, name: name, number: i + 1, log: log, out: out}, nil
}

// some returns the instances that a function accepts.
func (g *Guest) some(are func(*instance) bool) []*instance {
	return slices.DeleteFunc(slices.Clone(g.instances), func(in *instance) bool { return !are(in) })
}

func logName(instance string) string {
	if instance == DefaultName {
		return "application.log"
	}
	return "application-" + instance + ".log"
}

func openLog(dir, instance string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, logName(instance)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

// Run starts all instances, and again as the file says, until ctx ends.
func (g *Guest) Run(ctx context.Context, e *workload.Env) error {
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	end := sync.OnceFunc(func() { // before any instance is stopped
		e.Recorder.Traffic(history.Traffic{Kind: history.AppEnd})
		stop()
	})
	defer g.tap.Flush()
	defer end()
	context.AfterFunc(ctx, end)
	return await.Each(len(g.instances)+2, func(i int) error {
		switch {
		case i == len(g.instances):
			return g.drive(life)
		case i > len(g.instances):
			return g.takeInventories(life, e)
		case g.instances[i].spec.Service != "" || awaitClosed(life, g.up):
			return g.instances[i].run(life)
		}
		return nil
	})
}

// Close implements workload.Workload.
func (g *Guest) Close() {
	if g.tap != nil {
		g.tap.Close()
	}
	for _, l := range g.listeners {
		_ = l.Close() // it may be closed already
	}
	g.removal.Do(func() {
		if g.stack == nil {
			return
		}
		if err := g.stack.Remove(context.Background()); err != nil {
			g.env.Logger().Error("the Compose project is not removed; run 'chaos sweep'", "error", err)
		}
	})
	for _, in := range slices.Concat(g.instances, g.drivers.programs) {
		_ = in.log.Close() // each write was checked
	}
}
