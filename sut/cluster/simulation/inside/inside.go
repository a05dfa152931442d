// Package inside is the cluster backend of a harness that itself runs on a simulated machine. The
// nodes are the other machines of its world. Time, network and disks are the simulator's: the
// harness waits in virtual time.
//
// The machines are in the order of [cluster.Topology.Nodes], and have the names of their nodes. The
// files of machine i are below /machines/i, its data directory is /machines/i/data.
package inside

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// Name is the backend's name in reports and on the command line.
const Name = "simulation"

const (
	// LogFile is where a machine keeps what its daemon writes.
	LogFile = "/daemon.log"
	// Machines is the directory below which the harness sees the files of the other machines.
	Machines = "/machines"

	dataDir, confDir = "/data", "/conf"
	secretMode       = 0o600
	dirMode          = 0o755
)

// Missing says what this backend cannot do, and why.
func Missing() cluster.Capabilities {
	return cluster.Capabilities{
		cluster.CapThreads:  "a program on a simulated machine has one thread",
		cluster.CapCommands: "a simulated machine runs one program",
	}
}

// Backend makes one cluster at a time.
type Backend struct {
	// Nodes is how many machines there are for nodes. The harness is on the next one. One more, if the
	// world has it, is the [cluster.Workstation].
	Nodes int
}

var (
	_ cluster.Backend     = Backend{}
	_ cluster.Secured     = (*machines)(nil)
	_ cluster.Resizable   = (*machines)(nil)
	_ cluster.Workstation = (*machines)(nil)
	_ cluster.Storage     = (*node)(nil)
	_ cluster.Editable    = (*node)(nil)
	_ cluster.Rekeyed     = (*node)(nil)
	_ cluster.Replaceable = (*node)(nil)
	_ cluster.PowerLoser  = (*node)(nil)
	_ cluster.DiskFaulty  = (*node)(nil)

	_ cluster.Agented        = (*node)(nil)
	_ cluster.Watched        = (*node)(nil)
	_ cluster.Asserting      = (*node)(nil)
	_ cluster.MemoryLimited  = (*node)(nil)
	_ cluster.Reconfigurable = (*node)(nil)
	_ cluster.Relocatable    = (*node)(nil)
)

// Name is "simulation".
func (Backend) Name() string { return Name }

// Capabilities is [Missing].
func (Backend) Capabilities() cluster.Capabilities { return Missing() }

// Close does nothing: the world ends with the harness.
func (Backend) Close() error { return nil }

// NewCluster empties the machines and writes their configuration. No daemon runs yet.
func (b Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	c := &machines{spec: spec, workstation: machine(b.Nodes + 1)}
	if err := c.prepare(ctx, b.Nodes); err != nil {
		return nil, fmt.Errorf("create cluster %s: %w", spec.Name, err)
	}
	return c, nil
}

// machines is a cluster.
type machines struct {
	*launch.Credentials
	launch.Members
	spec  cluster.Spec
	nodes []*node // with spare ones

	workstation machine
}

func (c *machines) prepare(ctx context.Context, available int) (err error) {
	layout := c.spec.Layout()
	if n := len(layout.Nodes()); n > available {
		return fmt.Errorf("it needs %d machines, the simulation has %d", n, available)
	}
	if err := launch.Check(c.spec); err != nil {
		return err
	}
	if c.Credentials, err = launch.NewCredentials(c.spec); err != nil {
		return err
	}
	var all []cluster.Node
	hosts := map[cluster.NodeID]string{}
	for i, spec := range layout.Nodes() {
		n := &node{cluster: c, machine: machine(i), id: spec.ID, program: c.spec.BuildOf(spec.ID).Path}
		if n.ip, err = control.Address.Call(ctx, n, agent.None{}); err != nil {
			return err
		}
		if n.host = n.ip; layout.DNS {
			n.host = string(n.id)
		}
		c.nodes, all, hosts[n.id] = append(c.nodes, n), append(all, n), n.host
	}
	c.SetLayout(layout, all)
	network := launch.Hosts(func(id cluster.NodeID) string { return hosts[id] })
	for _, n := range c.nodes {
		if err := n.prepare(ctx, launch.Wire(layout, n.id, network)); err != nil {
			return fmt.Errorf("prepare %s: %w", n.id, err)
		}
	}
	return nil
}

// Spec is what the cluster was made from, with its size.
func (c *machines) Spec() cluster.Spec { return c.spec }

// Collect copies the logs: dir/<node>/daemon.log.
func (c *machines) Collect(_ context.Context, dir string) error {
	var errs []error
	for _, n := range c.nodes {
		b, err := os.ReadFile(n.path(LogFile))
		if errors.Is(err, fs.ErrNotExist) {
			err = nil // never started: an empty log says so
		}
		to := path.Join(dir, string(n.id))
		errs = append(errs, err, os.MkdirAll(to, dirMode), os.WriteFile(path.Join(to, path.Base(LogFile)), b, 0o644))
	}
	return errors.Join(errs...)
}

// Close kills the daemons.
func (c *machines) Close(ctx context.Context) error {
	var errs []error
	for _, n := range c.nodes {
		if err := n.kill(ctx); err != nil && !errors.Is(err, cluster.ErrNotRunning) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Logs is what the daemon has written so far.
func (n *node) Logs(context.Context) (io.ReadCloser, error) { return os.Open(n.path(LogFile)) }
