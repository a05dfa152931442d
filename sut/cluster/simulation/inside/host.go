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

// This file lets the harness, which itself runs inside the simulation, start and control programs on other simulated
// machines. Each control.X.Call is a request to the simulator about one machine.

// Harness is the name of the harness's machine.
const Harness = "harness"

// A Host is a simulated machine that is not a cluster node, such as one that runs a user's application.
type Host struct{ machine machine }

// FindHost returns the machine with the given name.
func FindHost(ctx context.Context, name string) (Host, error) {
	i, err := control.Find.Call(ctx, machine(0), name) // any machine can answer this
	return Host{machine(i)}, err
}

// OwnIP returns the IP address of the harness's machine, or "" outside a simulation.
func OwnIP() string {
	ctx := context.Background() // the simulator answers at once
	h, _ := FindHost(ctx, Harness)
	ip, _ := control.Address.Call(ctx, h.machine, agent.None{})
	return ip
}

// WriteFile writes a file on the machine, and creates any missing parent directories. The machine's disk is reachable
// under a path of the harness's own file system.
func (h Host) WriteFile(name string, content []byte) error {
	name = h.machine.path(name)
	return errors.Join(os.MkdirAll(path.Dir(name), dirMode), os.WriteFile(name, content, secretMode))
}

// Start starts a program on the machine and returns its output, which ends when the program exits. The output
// arrives over a simulated TCP connection.
func (h Host) Start(ctx context.Context, p control.StartParams) (io.ReadCloser, error) {
	// Listen on any free port. The simulator connects the program's output to p.Output.
	l, err := net.ListenTCP("tcp4", nil)
	if err != nil {
		return nil, fmt.Errorf("listen for the output of a program: %w", err)
	}
	defer func() { _ = l.Close() }() // the accepted connection stays open
	p.Output = l.Addr().(*net.TCPAddr).AddrPort()
	if _, err := control.Start.Call(ctx, h.machine, p); err != nil {
		return nil, err
	}
	return l.Accept()
}

// Signal sends a signal to the machine's program. Signals have their Linux numbers, as in package cluster.
func (h Host) Signal(ctx context.Context, sig syscall.Signal) error {
	_, err := control.Signal.Call(ctx, h.machine, sig)
	return err
}

// ExitCode returns the exit code of the machine's last program, which is 128+n if signal n killed it.
func (h Host) ExitCode(ctx context.Context) (int, error) {
	s, err := control.State.Call(ctx, h.machine, agent.None{})
	return s.ExitCode, err
}
