package inside

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"syscall"

	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// Harness is the name of the harness's machine.
const Harness = "harness"

// A Host is a machine that is no node, such as that of a user's application.
type Host struct{ machine machine }

// FindHost returns the machine with a name.
func FindHost(ctx context.Context, name string) (Host, error) {
	i, err := control.Find.Call(ctx, machine(0), name)
	return Host{machine(i)}, err
}

// OwnIP is the address of the harness's machine, or "" outside a simulation.
func OwnIP() string {
	ctx := context.Background() // the simulator answers at once
	h, _ := FindHost(ctx, Harness)
	ip, _ := control.Address.Call(ctx, h.machine, agent.None{})
	return ip
}

// WriteFile writes a file on the machine, with its directories.
func (h Host) WriteFile(name string, content []byte) error {
	name = h.machine.path(name)
	return errors.Join(os.MkdirAll(path.Dir(name), dirMode), os.WriteFile(name, content, secretMode))
}

// Start starts a program, and returns its output. That ends when the program does.
func (h Host) Start(ctx context.Context, p control.StartParams) (io.ReadCloser, error) {
	l, err := net.ListenTCP("tcp4", nil)
	if err != nil {
		return nil, fmt.Errorf("listen for the output of a program: %w", err)
	}
	defer func() { _ = l.Close() }() // its one connection stays
	p.Output = l.Addr().(*net.TCPAddr).AddrPort()
	if _, err := control.Start.Call(ctx, h.machine, p); err != nil {
		return nil, err
	}
	return l.Accept()
}

// Signal sends a signal to the program. Signals have the numbers of Linux, as in package cluster.
func (h Host) Signal(ctx context.Context, sig syscall.Signal) error {
	_, err := control.Signal.Call(ctx, h.machine, sig)
	return err
}

// ExitCode is how the last program has ended: 128+n for signal n.
func (h Host) ExitCode(ctx context.Context) (int, error) {
	s, err := control.State.Call(ctx, h.machine, agent.None{})
	return s.ExitCode, err
}
