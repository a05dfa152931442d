// Package inside is the cluster backend of a harness that itself runs on a simulated machine. The
// nodes are the other machines of its world. Time, network and disks are the simulator's: the
// harness waits in virtual time.
//
// Machine i of the world is node i+1. Its files are below /machines/i, its data directory is
// /machines/i/data.
package inside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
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
		cluster.CapMembers:  "simulated clusters have no spare machines",
	}
}

// Backend makes one cluster at a time.
type Backend struct {
	// Nodes is how many machines there are beside the harness.
	Nodes int
}

var (
	_ cluster.Backend     = Backend{}
	_ cluster.Secured     = (*machines)(nil)
	_ cluster.Storage     = (*node)(nil)
	_ cluster.Editable    = (*node)(nil)
	_ cluster.Rekeyed     = (*node)(nil)
	_ cluster.Replaceable = (*node)(nil)
	_ cluster.PowerLoser  = (*node)(nil)
	_ cluster.DiskFaulty  = (*node)(nil)

	_ cluster.Agented       = (*node)(nil)
	_ cluster.Watched       = (*node)(nil)
	_ cluster.Asserting     = (*node)(nil)
	_ cluster.MemoryLimited = (*node)(nil)
)

// Name is "simulation".
func (Backend) Name() string { return Name }

// Capabilities is [Missing].
func (Backend) Capabilities() cluster.Capabilities { return Missing() }

// Close does nothing: the world ends with the harness.
func (Backend) Close() error { return nil }

// NewCluster empties the machines and writes their configuration. No daemon runs yet.
func (b Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	spec.Size = cmp.Or(spec.Size, cluster.DefaultSize)
	if spec.Size > b.Nodes {
		return nil, fmt.Errorf("create cluster %s: it needs %d machines, the simulation has %d",
			spec.Name, spec.Size, b.Nodes)
	}
	creds, err := launch.NewCredentials(spec)
	if err != nil {
		return nil, fmt.Errorf("create cluster %s: %w", spec.Name, err)
	}
	c := &machines{Credentials: creds, spec: spec}
	var routes []string
	for i := range spec.Size {
		n := &node{cluster: c, machine: machine(i), id: cluster.NodeID("n" + strconv.Itoa(i+1)), program: spec.Build.Path}
		c.nodes = append(c.nodes, n)
		routes = append(routes, n.addr(portRoutes))
	}
	for _, n := range c.nodes {
		if err := n.prepare(ctx, routes); err != nil {
			return nil, fmt.Errorf("create cluster %s: prepare %s: %w", spec.Name, n.id, err)
		}
	}
	return c, nil
}

// machines is a cluster.
type machines struct {
	*launch.Credentials
	spec  cluster.Spec
	nodes []*node
}

// Spec is what the cluster was made from, with its size.
func (c *machines) Spec() cluster.Spec { return c.spec }

// Nodes are n1, n2, ...
func (c *machines) Nodes() []cluster.Node {
	var ns []cluster.Node
	for _, n := range c.nodes {
		ns = append(ns, n)
	}
	return ns
}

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
