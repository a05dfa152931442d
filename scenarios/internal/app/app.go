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
	"github.com/unibus/unibus/sut/base/await"
)

// This file defines Runner, and its life cycle as a workload: Setup, Run and Close.
//
// An instance is one replica of a user's application: a program on the host, or a service in the test's private
// copy of a Docker Compose project. Instances reach the cluster through the tap, a proxy that records their NATS
// traffic in the history, from which the checkers later judge the run.

// Target and event names in the history.
const (
	appTarget          = history.TargetReported // target of reported operations; also names the exit count event
	claimPrefix        = "claim: "
	connectOutcome     = "start of the application"
	recoveryOutcome    = "recovery of the application"
	claimSyntaxOutcome = "reading a claim of the application"
	setupFailed        = "the setup failed"
	notCheckedNote     = "not examined"
)

// Runner runs all of the user's applications during one run. It is a [workload.Workload], so the
// engine starts and stops it like a test client.
type Runner struct {
	Config

	host      host
	stopGrace time.Duration // from SIGTERM to SIGKILL

	env         *workload.Env
	tap         *tap.Tap
	rootCAs     []byte // PEM; nil if the cluster does not use TLS
	instances   []*instance
	drivers     drivers        // send requests that give the application work
	inventories inventoryTaker // periodically records which messages each stream holds
	secrets     []redact.Secret
	faultsBegun atomic.Bool // set once the normal activity before the faults is recorded

	defaultKills int        // numbers the labels of the default faults that kill an instance
	crashers     []*Crasher // one for each application that the default faults have crashed
	// handlingTime is the application's [tap.Tap.HandlingTime] at the end of the crashes, before outages inflate it.
	handlingTime time.Duration

	// The remaining fields support Compose projects.
	stack            Stack // the test's private copy of the project
	removeOnce       sync.Once
	projectUp        chan struct{} // closed once the project has started, or in Setup if there is none
	listeners        []net.Listener
	portReplacements []string // pairs of ${PORT_...} variable and port, for strings.NewReplacer
	wrapperDir       string   // from [Stack.WrapCompose]
	composeEnv       []string // from [Stack.WrapCompose]
}

var _ workload.Workload = (*Runner)(nil)

// NewRunner returns a new Runner for c. A Runner can be used for only one run.
func (c Config) NewRunner() *Runner {
	return &Runner{Config: c, host: thisHost(), stopGrace: defaultStopGrace}
}

// Name implements workload.Workload.
func (g *Runner) Name() string { return "your application" }

// Setup implements workload.Workload. It creates the tap, the instances, the drivers and any
// Compose containers, but starts no application.
func (g *Runner) Setup(ctx context.Context, e *workload.Env) (err error) {
	if g.Compose.notLoaded() {
		return errors.New("only 'chaos run' can start a Compose project")
	}
	g.env = e
	g.projectUp = make(chan struct{})
	g.drivers = newDrivers()
	opts := tap.Options{Recorder: e.Recorder, Host: g.host.harnessIP(), Rules: g.Follows}
	if len(g.Drive) > 0 {
		opts.Values = g.drivers.values.FindDistinct // lets the tap find the drivers' unique request IDs in messages
	}
	if err := g.configureTLS(&opts, e.Cluster); err != nil {
		return err
	}
	if g.tap, err = tap.New(opts); err != nil {
		return err
	}
	if err := errors.Join(g.setUpInstances(), g.setUpDrivers()); err != nil || g.Compose == nil {
		close(g.projectUp) // no Compose project will start, so nothing may wait for it
		return err
	}
	if err := g.checkPortsFree(ctx); err != nil {
		return err
	}
	if err := g.openHostPorts(ctx); err != nil {
		return err
	}
	if g.stack, err = g.Compose.Project.Create(ctx, g.accept); err != nil {
		return err
	}
	if g.hostCommandText() == "" {
		return nil // nothing runs on the host, so nothing there can call Compose
	}
	// A user's command that calls Compose must reach the test's copy of the project, not the user's own.
	if g.wrapperDir, g.composeEnv, err = g.stack.WrapCompose(); err != nil {
		return fmt.Errorf("point Compose at the test's copy: %w", err)
	}
	return nil
}

func (g *Runner) setUpInstances() error {
	for _, spec := range g.Specs {
		for i, name := range spec.Names() {
			in, err := g.newInstance(spec, i)
			if err != nil {
				return err
			}
			g.instances = append(g.instances, in)
			if spec.Service != "" {
				in.tap = g.tap.AddExternalInstance(name, in.nodes, g.Compose.addresses())
			} else if in.tap, err = g.tap.Instance(name, in.nodes); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *Runner) newInstance(spec Spec, i int) (*instance, error) {
	name := spec.Names()[i]
	log, err := openLog(g.env.LogDir, name)
	if err != nil {
		return nil, fmt.Errorf("open the application's log: %w", err)
	}
	out := newOutput(g.env.Recorder, name, log)
	out.foreign = spec.Service != "" // a service's output was not written with the harness in mind
	return &instance{runner: g, spec: spec, name: name, number: i + 1, log: log, out: out}, nil
}

// instancesWhere returns the instances for which keep returns true.
func (g *Runner) instancesWhere(keep func(*instance) bool) []*instance {
	return slices.DeleteFunc(slices.Clone(g.instances), func(in *instance) bool { return !keep(in) })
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

// Run runs the instances, the drivers and the stream inventories until ctx is done. Instances are
// restarted according to their restart policy.
func (g *Runner) Run(ctx context.Context, e *workload.Env) error {
	// runCtx is canceled only after AppEnd is recorded, so that in the history every effect of the
	// shutdown follows the end of the run.
	runCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	end := sync.OnceFunc(func() {
		e.Recorder.Traffic(history.Traffic{Kind: history.AppEnd})
		stop()
	})
	defer g.tap.Flush()
	defer end()
	context.AfterFunc(ctx, end)
	// Run in parallel: one task per instance, one for the drivers and one for the inventories.
	return await.Each(len(g.instances)+2, func(i int) error {
		switch {
		case i == len(g.instances):
			return g.runDrivers(runCtx)
		case i > len(g.instances):
			return g.takeInventories(runCtx, e)
		case g.instances[i].spec.Service != "" || awaitClosed(runCtx, g.projectUp):
			// Programs on the host wait until the Compose project is up.
			return g.instances[i].run(runCtx)
		}
		return nil
	})
}

// Close implements workload.Workload.
func (g *Runner) Close() {
	if g.tap != nil {
		g.tap.Close()
	}
	for _, l := range g.listeners {
		_ = l.Close() // it may be closed already
	}
	g.removeOnce.Do(func() {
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
