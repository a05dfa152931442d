package app

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/proc"
)

// This file runs the drivers, which generate load for the applications, and executes the shell
// commands of setup, drive and verify entries.
//
// The harness sends most drivers' requests itself, through a [drive.Driver]. A driver that is a
// program of its own, such as k6, runs like an application's instance and is restarted whenever it
// exits.

// drivers holds a run's drivers. They connect directly to the nodes, and not through the tap, the
// proxy that records the applications' NATS traffic.
type drivers struct {
	values   *drive.Values   // issues the unique value of each request
	requests []*drive.Driver // drivers whose requests the harness sends
	programs []*instance     // load generators; see [drive.Spec.IsProgram]

	saved     map[string]string // values saved by setup steps
	setupDone chan struct{}     // closed when all setup steps have succeeded

	halt     chan struct{} // closed to stop the drivers
	done     chan struct{} // closed when they have stopped
	markDone func()        // closes done
}

func newDrivers() drivers {
	done := make(chan struct{})
	return drivers{values: drive.NewValues(), halt: make(chan struct{}), done: done,
		saved: map[string]string{}, setupDone: make(chan struct{}), markDone: sync.OnceFunc(func() { close(done) })}
}

func (g *Runner) driver(spec drive.Spec) *drive.Driver {
	spec.Saved = g.drivers.saved
	return &drive.Driver{Spec: spec, Values: g.drivers.values, Dial: g.dialer(spec), Exec: g.runDriverCommand,
		Published: g.tap.RecordDriverPublish}
}

func (g *Runner) setUpDrivers() error {
	for _, spec := range g.Drive {
		if !spec.IsProgram() {
			g.drivers.requests = append(g.drivers.requests, g.driver(spec))
			continue
		}
		in, err := g.newInstance(Spec{Name: spec.Name, Run: spec.Run, Dir: g.Dir, Restart: "always"}, 0)
		if err != nil {
			return err
		}
		in.out.drives = true // the operations that it prints carry unique values
		g.drivers.programs = append(g.drivers.programs, in)
	}
	return nil
}

// runDrivers waits for the Compose project and the setup, and then runs all drivers until ctx is done or
// [drivers.stop] is called.
func (g *Runner) runDrivers(ctx context.Context) error {
	ds := &g.drivers
	defer ds.markDone()
	if len(g.Drive) == 0 || !awaitClosed(ctx, g.projectUp) {
		return nil
	}
	if len(g.SetupSteps) > 0 && !awaitClosed(ctx, ds.setupDone) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-ds.halt:
			cancel()
		case <-ctx.Done():
		}
	}()
	return await.Each(len(ds.programs)+len(ds.requests), func(i int) error {
		if i >= len(ds.requests) {
			return ds.programs[i-len(ds.requests)].run(ctx)
		}
		skipped, err := ds.requests[i].Work(ctx, g.env)
		if skipped > 0 {
			// The report lists the skipped requests as not checked.
			notExamined(g.env.Recorder,
				text.Sprintf("%d {request|requests} of '%s': {it was|they were} not sent, because too many "+
					"earlier requests were still waiting for a response.", skipped, ds.requests[i].Name))
		}
		return err
	})
}

// stop stops the drivers and waits until every request has an outcome. It must be called at most
// once.
func (ds *drivers) stop() {
	close(ds.halt)
	<-ds.done
}

// resetOutcomes makes [drivers.failureReason] consider only requests from now on.
func (ds *drivers) resetOutcomes() {
	for _, d := range ds.requests {
		d.ResetAccepted()
	}
	for _, in := range ds.programs {
		in.out.forget()
	}
}

// failureReason describes the first driver whose requests do not succeed, or returns "".
func (ds *drivers) failureReason() string {
	for _, d := range ds.requests {
		if why := d.FailureReason(); why != "" {
			return why
		}
	}
	for _, in := range ds.programs {
		if _, why := in.out.failing(); why != "" {
			return in.name + ": " + why
		}
	}
	return ""
}

// runDriverCommand runs a driver's or setup step's command once. A nonzero exit code is an error.
func (g *Runner) runDriverCommand(ctx context.Context, service, line string, stdout io.Writer) error {
	var stderr outputBuffer
	code, err := g.execute(ctx, service, line, stdout, &stderr)
	if err != nil || code == 0 {
		return err
	}
	err = fmt.Errorf("exit status %d: %s", code, cmp.Or(stderr.lastLine(), "no output"))
	if code == notExecutable || code == notFound { // retrying cannot help
		return drive.PermanentError{Why: err.Error()}
	}
	return err
}

// execute runs a command line in a service's first instance, or on the host if service is "", and
// returns the exit code.
func (g *Runner) execute(ctx context.Context, service, line string, stdout, stderr io.Writer) (int, error) {
	if service != "" {
		names, _ := g.SelectInstances(service) // validated by Config.Check
		return g.stack.Exec(ctx, names[0], line, g.drivers.environ(), stdout, stderr)
	}
	// A temporary instance gives the command the same variables, such as NATS_URL, as a driver program gets.
	c, err := (&instance{runner: g, spec: Spec{Run: line}}).command()
	if err != nil {
		return 0, err
	}
	if c.rootCAs != nil {
		file, err := writeCAFile(c.rootCAs)
		if err != nil {
			return 0, fmt.Errorf("write the CA file: %w", err)
		}
		defer func() { _ = os.Remove(file) }()
		c.environ = append(c.environ, caEnv(file)...)
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", c.Run)
	cmd.Dir = g.Dir
	cmd.Env = slices.Concat(os.Environ(), c.environ)
	cmd.SysProcAttr = proc.OwnGroup()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	cmd.WaitDelay = drainTimeout // a leftover child may keep the output pipes open
	cmd.Cancel = func() error { return proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	_ = cmd.Wait()   // ProcessState has the result
	_ = cmd.Cancel() // kill any leftover children; the group may be gone
	return cmd.ProcessState.ExitCode(), ctx.Err()
}

// outputBuffer buffers a command's output, up to [maxLog] bytes.
type outputBuffer struct {
	text      []byte
	truncated bool
}

func (c *outputBuffer) Write(p []byte) (int, error) {
	c.truncated = c.truncated || len(c.text)+len(p) > maxLog
	if !c.truncated {
		c.text = append(c.text, p...)
	}
	return len(p), nil
}

func (c *outputBuffer) lastLine() string {
	text := bytes.TrimSpace(c.text)
	return shorten(string(text[bytes.LastIndexByte(text, '\n')+1:]))
}
