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

	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/proc"
)

// drivers give the applications work. Those that are programs dial the nodes, and not the tap.
type drivers struct {
	values   *drive.Values
	requests []*drive.Driver
	programs []*instance

	saved    map[string]string // by the setup
	prepared chan struct{}     // is closed when the setup has succeeded

	halt, done chan struct{}
	ended      func() // closes done
}

func newDrivers() drivers {
	done := make(chan struct{})
	return drivers{values: drive.NewValues(), halt: make(chan struct{}), done: done,
		saved: map[string]string{}, prepared: make(chan struct{}), ended: sync.OnceFunc(func() { close(done) })}
}

func (g *Guest) driver(spec drive.Spec) *drive.Driver {
	spec.Saved = g.drivers.saved
	return &drive.Driver{Spec: spec, Values: g.drivers.values, Dial: g.dialer(spec), Exec: g.request,
		Published: g.tap.Driven}
}

func (g *Guest) setUpDrivers() error {
	for _, spec := range g.Drive {
		if !spec.IsProgram() {
			g.drivers.requests = append(g.drivers.requests, g.driver(spec))
			continue
		}
		in, err := g.newInstance(Spec{Name: spec.Name, Run: spec.Run, Dir: g.Dir, Restart: "always"}, 0)
		if err != nil {
			return err
		}
		in.out.drives = true
		g.drivers.programs = append(g.drivers.programs, in)
	}
	return nil
}

// drive works until ctx ends, or until [drivers.stop].
func (g *Guest) drive(ctx context.Context) error {
	ds := &g.drivers
	defer ds.ended()
	if len(g.Drive) == 0 || !awaitClosed(ctx, g.up) || len(g.SetupSteps) > 0 && !awaitClosed(ctx, ds.prepared) {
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
			notExamined(g.env.Recorder, fmt.Sprintf("%d requests of '%s': too many earlier ones still waited for their "+
				"answers.", skipped, ds.requests[i].Name))
		}
		return err
	})
}

// stop returns when the last request has its outcome.
func (ds *drivers) stop() {
	close(ds.halt)
	<-ds.done
}

// forget begins the time that [drivers.failing] is about.
func (ds *drivers) forget() {
	for _, d := range ds.requests {
		d.Forget()
	}
	for _, in := range ds.programs {
		in.out.forget()
	}
}

// failing tells of a driver whose requests do not succeed, or returns "".
func (ds *drivers) failing() string {
	for _, d := range ds.requests {
		if why := d.Failing(); why != "" {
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

// request runs the command of a driver once.
func (g *Guest) request(ctx context.Context, service, line string, stdout io.Writer) error {
	var stderr captured
	code, err := g.execute(ctx, service, line, stdout, &stderr)
	if err != nil || code == 0 {
		return err
	}
	err = fmt.Errorf("exit status %d: %s", code, cmp.Or(stderr.lastLine(), "no output"))
	if code == notExecutable || code == notFound {
		return drive.Refusal{Why: err.Error()}
	}
	return err
}

// execute runs a command line in a service, or on this machine for "". It returns the exit code.
func (g *Guest) execute(ctx context.Context, service, line string, stdout, stderr io.Writer) (int, error) {
	if service != "" {
		names, _ := g.Select(service) // the file was checked
		return g.stack.Exec(ctx, names[0], line, g.drivers.environ(), stdout, stderr)
	}
	c, err := (&instance{guest: g, spec: Spec{Run: line}}).command()
	if err != nil {
		return 0, err
	}
	if c.roots != nil {
		file, err := writeRoots(c.roots)
		if err != nil {
			return 0, fmt.Errorf("write the authorities: %w", err)
		}
		defer func() { _ = os.Remove(file) }()
		c.environ = append(c.environ, trusting(file)...)
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", c.Run)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = g.Dir, slices.Concat(os.Environ(), c.environ), proc.OwnGroup()
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = stdout, stderr, drainWait
	cmd.Cancel = func() error { return proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	_, _ = cmd.Wait(), cmd.Cancel() // ProcessState has the result, and the group may be gone
	return cmd.ProcessState.ExitCode(), ctx.Err()
}

// captured is the output of a command, up to [maxLog].
type captured struct {
	text []byte
	cut  bool
}

func (c *captured) Write(p []byte) (int, error) {
	c.cut = c.cut || len(c.text)+len(p) > maxLog
	if !c.cut {
		c.text = append(c.text, p...)
	}
	return len(p), nil
}

func (c *captured) lastLine() string {
	text := bytes.TrimSpace(c.text)
	return shorten(string(text[bytes.LastIndexByte(text, '\n')+1:]))
}
