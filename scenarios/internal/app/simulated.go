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

// thisHost is where a harness can start instances.
func thisHost() host {
	if runtime.GOOS == program.Simulated {
		return machines{}
	}
	return children{}
}

// machines is the host of a simulated harness: each instance has a [Machine].
type machines struct{}

func (machines) harnessIP() string { return inside.OwnIP() }

// healthURL leads to the instance, whatever host it names: the world has no other server to ask.
func (machines) healthURL(c command) string {
	u, err := url.Parse(c.Health)
	if err != nil {
		return c.Health // the first request reports it
	}
	u.Host = net.JoinHostPort(machineName(c.Name), u.Port())
	return u.String()
}

func (machines) start(ctx context.Context, c command, out *output) (process, error) {
	const rootsFile = "/etc/nats-ca.pem"
	machine, err := inside.FindHost(ctx, machineName(c.Name))
	if err != nil {
		return nil, err
	}
	// Of two variables with one name, a Go program takes the first.
	env := slices.Concat(c.environ, []string{"HOSTNAME=" + c.Name, "HOME=/data", inside.FewCollections})
	if c.roots != nil {
		if err := machine.WriteFile(rootsFile, c.roots); err != nil {
			return nil, fmt.Errorf("write the authorities: %w", err)
		}
		env = append(env, trusting(rootsFile)...)
	}
	printed, err := machine.Start(ctx, control.StartParams{Program: c.Program, Args: c.Args, Env: env})
	if err != nil {
		return nil, err
	}
	p := &simulatedProcess{machine: machine, ended: make(chan struct{})}
	go p.wait(ctx, printed, out)
	return p, nil
}

// simulatedProcess is one life of a program on its machine.
type simulatedProcess struct {
	machine inside.Host
	ended   chan struct{}
	end     exit
}

func (p *simulatedProcess) wait(ctx context.Context, printed io.ReadCloser, out *output) {
	defer close(p.ended)
	defer func() { _ = printed.Close() }() // nothing was written
	err := out.read(printed, true)         // both outputs are one
	if err == nil {
		p.end.code, err = p.machine.ExitCode(ctx)
	}
	switch code := p.end.code; {
	case err != nil:
		p.end = exit{code: 1, text: "its machine does not answer: " + err.Error()}
	case code == bySignal+int(syscall.SIGKILL), code == bySignal+int(syscall.SIGTERM):
		p.end.text = "signal: " + syscall.Signal(code-bySignal).String()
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
	p.end.forced = !kill.Stop()
	return p.end
}
