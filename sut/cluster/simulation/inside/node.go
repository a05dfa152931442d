package inside

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/datadir"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

const (
	portHTTP    = 8080
	portMonitor = 8222
	anyAddress  = "0.0.0.0"

	exitPoll = 5 * time.Millisecond

	// FewCollections lets a program use more memory for garbage: processor time is scarce here.
	FewCollections = "GOGC=400"

	// assertionsFile is where the daemon reports the assertions in its code, because assertionsVariable
	// names it. Programs for the simulation are built with the SDK that does this.
	assertionsFile     = "/assertions.jsonl"
	assertionsVariable = "ANTITHESIS_SDK_LOCAL_OUTPUT"
)

// node is a simulated machine with the cluster's daemon.
type node struct {
	machine
	datadir.Local
	cluster   *machines
	id        cluster.NodeID
	host      string // what others dial: the name if the topology has DNS, else the address
	endpoints cluster.Endpoints
	args      []string
	env       []string

	mu      sync.Mutex
	ip      string
	config  launch.Node
	program string
	started time.Time
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// Assertions reads what the daemon has reported.
func (n *node) Assertions(context.Context) ([]byte, error) {
	b, err := os.ReadFile(n.path(assertionsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// LiveHeap collects the daemon's garbage, and returns the bytes that stay in use.
func (n *node) LiveHeap(ctx context.Context) (bytes uint64, err error) {
	const calls, collection = 3, 20 * time.Millisecond // a sync.Pool keeps its buffers through one collection
	for i := 0; i < calls && err == nil && await.Sleep(ctx, collection); i++ {
		bytes, err = control.Collect.Call(ctx, n, agent.None{})
	}
	return bytes, errors.Join(err, ctx.Err())
}

// Agent is the machine itself.
func (n *node) Agent() cluster.Agent { return n.machine }

// PeerAddr is the machine's present address.
func (n *node) PeerAddr() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ip
}

// Relocate implements cluster.Relocatable.
func (n *node) Relocate(ctx context.Context) (string, error) {
	if !n.cluster.spec.Layout().DNS {
		return "", fmt.Errorf("relocate %s: the nodes dial each other by address; the topology needs DNS", n.id)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	ip, err := control.Relocate.Call(ctx, n, agent.None{})
	if err != nil {
		return "", fmt.Errorf("relocate %s: %w", n.id, err)
	}
	n.ip = ip
	return ip, nil
}

// Reconfigure implements cluster.Reconfigurable.
func (n *node) Reconfigure(_ context.Context, changes cluster.Settings) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	f, err := n.config.Reconfigure(changes)
	if err != nil {
		return err
	}
	return os.WriteFile(n.path(f.Path), f.Content, secretMode)
}

// ExhaustMemory ends the daemon as a kernel does that has run out of memory.
func (n *node) ExhaustMemory(ctx context.Context) error {
	_, err := agent.ExhaustMemory.Call(ctx, n, agent.ExhaustMemoryParams{})
	return err
}

// path is where the harness sees a file of the machine.
func (m machine) path(file string) string { return path.Join(Machines, strconv.Itoa(int(m)), file) }

func (n *node) prepare(ctx context.Context, addr launch.Addresses) error {
	n.Local = datadir.Local{Node: n.id, Path: n.path(dataDir), Omit: launch.Secret, KeepStopped: n.keepStopped}
	if _, err := control.Reset.Call(ctx, n, agent.None{}); err != nil {
		return err
	}
	if kind := n.cluster.spec.FileSystem; kind != "" {
		if _, err := control.Format.Call(ctx, n, kind); err != nil {
			return err
		}
	}
	certs, err := n.cluster.Issue(n.id, n.Hosts())
	if err != nil {
		return err
	}
	addr.HTTP, addr.Monitor = hostPort(anyAddress, portHTTP), hostPort(anyAddress, portMonitor)
	addr.Websocket = hostPort(anyAddress, launch.PortWebsocket)
	n.config = launch.Node{
		ID: n.id, Spec: n.cluster.spec, Addr: addr, DataDir: dataDir, ConfDir: confDir, Password: n.cluster.Password,
		TLS: certs,
	}
	own := n.cluster.spec
	own.Build = own.BuildOf(n.id)
	n.endpoints = launch.Endpoints(own, addr.ClientAdvertise, hostPort(n.host, portHTTP), hostPort(n.host, portMonitor))
	n.endpoints.Routes = addr.ClusterAdvertise
	if own.Websocket {
		n.endpoints.Websocket = hostPort(n.host, launch.PortWebsocket)
	}
	l, err := launch.Render(n.config)
	if err != nil {
		return err
	}
	n.args, n.env = l.Args, append([]string{FewCollections, assertionsVariable + "=" + assertionsFile}, l.Env...)
	errs := []error{os.MkdirAll(n.path(confDir), dirMode)}
	for _, f := range l.Files {
		errs = append(errs, os.WriteFile(n.path(f.Path), f.Content, secretMode))
	}
	return errors.Join(errs...)
}

// ID is the node's name.
func (n *node) ID() cluster.NodeID { return n.id }

// Endpoints are on the simulated network.
func (n *node) Endpoints() cluster.Endpoints { return n.endpoints }

// State asks the simulator.
func (n *node) State(ctx context.Context) (s cluster.State, err error) {
	s, err = control.State.Call(ctx, n, agent.None{})
	n.mu.Lock()
	defer n.mu.Unlock()
	s.Started = n.started
	return s, err
}

// Exits implements cluster.Watched. They include those that were caused from outside the world.
func (n *node) Exits(ctx context.Context) ([]cluster.Exit, error) {
	return control.Exits.Call(ctx, n, agent.None{})
}

// Start starts the daemon.
func (n *node) Start(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, err := control.Start.Call(ctx, n, control.StartParams{Program: n.program, Args: n.args,
		Env: n.env}); err != nil {
		return fmt.Errorf("start %s: %w", n.id, err)
	}
	n.started = time.Now()
	return nil
}

// Signal returns when the signal has taken effect; SIGTERM, SIGHUP and SIGUSR2 are only sent.
func (n *node) Signal(ctx context.Context, sig syscall.Signal) error {
	if _, err := control.Signal.Call(ctx, n, sig); err != nil {
		return fmt.Errorf("signal %s: %w", n.id, err)
	}
	return nil
}

func (n *node) kill(ctx context.Context) error { return n.Signal(ctx, syscall.SIGKILL) }

// WaitExit implements cluster.Node.
func (n *node) WaitExit(ctx context.Context) (err error) {
	exited := await.Until(ctx, exitPoll, func() bool {
		var s cluster.State
		s, err = n.State(ctx)
		return err != nil || !s.Running
	})
	if !exited {
		return fmt.Errorf("wait for the exit of %s: %w", n.id, ctx.Err())
	}
	return err
}

// Replace makes later starts run another build.
func (n *node) Replace(ctx context.Context, b cluster.Build) error {
	if b.Kind != n.cluster.spec.Build.Kind {
		return fmt.Errorf("replace the program of %s with %s: %w", n.id, b.Kind, cluster.ErrOtherKind)
	}
	if _, err := n.keepStopped(ctx); err != nil {
		return fmt.Errorf("replace the program of %s: %w", n.id, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.program = b.Path
	return nil
}

// keepStopped fails if the daemon runs. The harness starts no daemon while it changes files.
func (n *node) keepStopped(ctx context.Context) (release func(), err error) {
	s, err := n.State(ctx)
	if err == nil && s.Running {
		err = cluster.ErrRunning
	}
	return func() {}, err
}

// Hosts are what the node's certificates must be good for.
func (n *node) Hosts() []string { return []string{n.PeerAddr(), string(n.id)} }

// PutSecrets implements cluster.Rekeyed.
func (n *node) PutSecrets(_ context.Context, files map[string][]byte) error {
	var errs []error
	for name, b := range files {
		errs = append(errs, os.WriteFile(n.path(path.Join(confDir, name)), b, secretMode))
	}
	return errors.Join(errs...)
}

// PowerFail ends the daemon and takes what it did not sync.
func (n *node) PowerFail(ctx context.Context, loss cluster.PowerLoss) (d cluster.Dropped, err error) {
	if d, err = control.PowerFail.Call(ctx, n, loss); err != nil {
		return d, fmt.Errorf("cut the power of %s: %w", n.id, err)
	}
	return d, nil
}

// PowerState asks the disk.
func (n *node) PowerState(ctx context.Context) (cluster.PowerState, error) {
	return control.PowerState.Call(ctx, n, agent.None{})
}

// SetDiskFault begins a fault, which lasts until it is cleared.
func (n *node) SetDiskFault(ctx context.Context, f cluster.DiskFault) error {
	_, err := control.SetFault.Call(ctx, n, f)
	return err
}

// ClearDiskFault ends a fault.
func (n *node) ClearDiskFault(ctx context.Context, id string) error {
	_, err := control.ClearFault.Call(ctx, n, id)
	return err
}

// RenewDiskFaults has nothing to do: a harness that stops takes its world with it.
func (n *node) RenewDiskFaults(context.Context) error { return nil }

// DiskFaults lists the faults in force.
func (n *node) DiskFaults(ctx context.Context) ([]cluster.DiskFaultState, error) {
	return control.Faults.Call(ctx, n, agent.None{})
}
