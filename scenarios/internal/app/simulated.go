package app

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// This file runs the user's application in the simulation, where the harness and each instance (replica) of the
// application have a simulated machine of their own. It implements the interfaces host and process from host.go.
// Package inside is the harness's access to those machines.

// thisHost returns the host implementation for the platform that the harness runs on.
func thisHost() host {
	if runtime.GOOS == program.Simulated {
		return simulatedHost{}
	}
	return processHost{}
}

// simulatedHost runs each instance on its own [Machine] inside the simulation.
type simulatedHost struct{}

func (simulatedHost) harnessIP() string { return inside.OwnIP() }

// healthURL replaces the URL's host with the instance's machine, since the simulation has no other
// server that the URL could mean.
func (simulatedHost) healthURL(c command) string {
	u, err := url.Parse(c.Health)
	if err != nil {
		return c.Health // the first request reports it
	}
	u.Host = net.JoinHostPort(machineName(c.Name), u.Port())
	return u.String()
}

func (simulatedHost) start(ctx context.Context, c command, out *output) (process, error) {
	const rootsFile = "/etc/nats-ca.pem"
	machine, err := inside.FindHost(ctx, machineName(c.Name))
	if err != nil {
		return nil, err
	}
	// If a variable is set twice, a Go program uses the first value, so the user's settings win.
	// FewCollections raises GOGC, because CPU time is scarce in the simulation.
	env := slices.Concat(c.environ, []string{"HOSTNAME=" + c.Name, "HOME=/data", inside.FewCollections})
	if c.rootCAs != nil {
		if err := machine.WriteFile(rootsFile, c.rootCAs); err != nil {
			return nil, fmt.Errorf("write the CA file: %w", err)
		}
		env = append(env, caEnv(rootsFile)...)
	}
	printed, err := machine.Start(ctx, control.StartParams{Program: c.Program, Args: c.Args, Env: env})
	if err != nil {
		return nil, err
	}
	p := &simulatedProcess{machine: machine, ended: make(chan struct{})}
	go p.wait(ctx, printed, out)
	return p, nil
}

// simulatedProcess is a process on a simulated machine.
type simulatedProcess struct {
	machine inside.Host
	ended   chan struct{}
	end     exit
}

// wait copies the process's output to out until the process ends, and then sets p.end.
func (p *simulatedProcess) wait(ctx context.Context, printed io.ReadCloser, out *output) {
	defer close(p.ended)
	defer func() { _ = printed.Close() }() // nothing was written
	err := out.read(printed, true)         // stdout and stderr are merged
	if err == nil {
		p.end.code, err = p.machine.ExitCode(ctx)
	}
	switch code := p.end.code; {
	case err != nil:
		p.end = exit{code: 1, text: "its machine does not answer: " + err.Error()}
	// As in a shell, a process that signal n ended has the exit code signalExitBase+n.
	case code == signalExitBase+int(syscall.SIGKILL), code == signalExitBase+int(syscall.SIGTERM):
		p.end.text = "signal: " + syscall.Signal(code-signalExitBase).String()
	default:
		p.end.text = fmt.Sprint("exit status ", code)
	}
}

func (p *simulatedProcess) exited() <-chan struct{} { return p.ended }

func (p *simulatedProcess) signal(sig syscall.Signal) {
	_ = p.machine.Signal(context.Background(), sig) // it may have ended
}

func (p *simulatedProcess) stop(grace time.Duration) exit {
	p.signal(syscall.SIGTERM)
	kill := time.AfterFunc(grace, func() { p.signal(syscall.SIGKILL) })
	<-p.ended
	p.end.neededKill = !kill.Stop() // the timer has fired, so SIGKILL was sent
	return p.end
}
