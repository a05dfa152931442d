// Package process runs clusters as child processes on 127.0.0.1, for machines without a container
// engine. It can inject faults into processes and data directories, and cut the links between
// nodes.
//
// No daemon outlives the harness. On Linux the kernel kills it with the thread that started it.
// [Sweep] removes the directories of dead harnesses, and on other systems their processes.
package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Name is the backend's name in reports and on the command line.
const Name = "process"

// Missing returns what this backend cannot do, and why.
func Missing() cluster.Capabilities {
	m := cluster.Capabilities{
		cluster.CapNetwork:   "child processes share this host's network; it has no faults but partitions",
		cluster.CapClock:     "child processes have no agent beside them that could move their clocks",
		cluster.CapResources: "child processes share this host's processors: their share is not limited",
		cluster.CapCounts:    "child processes have no agent beside them that could limit their descriptors",
		cluster.CapThreads:   "child processes have no agent beside them that could limit their threads",
		cluster.CapMemory:    "child processes have no cgroup of their own: their memory cannot be limited",
		cluster.CapAddresses: "child processes share this host's address and its resolver",
	}
	if why := host.Unavailable(); why != "" {
		m[cluster.CapPowerFail], m[cluster.CapDiskFaults] = why, why
	}
	return m
}

// Options of a Backend. The zero value is usable.
type Options struct {
	Dir string // where clusters keep their files; "" means the system's directory for temporary files
	// PowerFS is the binary of cmd/powerfs. Without it there are no power failures and disk faults.
	PowerFS string
}

// Backend makes clusters of child processes.
type Backend struct {
	opts    Options
	starter *starter

	mu       sync.Mutex
	clusters map[*processes]bool
	closed   bool
}

var (
	_ cluster.Backend    = (*Backend)(nil)
	_ cluster.Cluster    = (*processes)(nil)
	_ cluster.Secured    = (*processes)(nil)
	_ cluster.Node       = (*node)(nil)
	_ cluster.Storage    = (*node)(nil)
	_ cluster.Editable   = (*node)(nil)
	_ cluster.DiskFaulty = (*node)(nil)
	_ cluster.Rekeyed    = (*node)(nil)
)

// ErrWindows means that this host cannot pause or stop real nodes.
var ErrWindows = errors.New("on Windows, child processes need chaos to run in WSL; or use the simulation")

// New makes a backend. It holds a thread until Close.
func New(opts Options) *Backend {
	if opts.Dir == "" {
		opts.Dir = os.TempDir()
	}
	return &Backend{opts: opts, starter: newStarter(), clusters: map[*processes]bool{}}
}

// Name is "process".
func (b *Backend) Name() string { return Name }

// DataDir returns the folder below which the nodes keep their data.
func (b *Backend) DataDir() string { return b.opts.Dir }

// Capabilities implements cluster.Backend.
func (b *Backend) Capabilities() cluster.Capabilities {
	return host.NeedBinary(Missing(), b.opts.PowerFS)
}

// Close closes all clusters.
func (b *Backend) Close() error {
	b.mu.Lock()
	b.closed = true
	var left []*processes
	for c := range b.clusters {
		left = append(left, c)
	}
	b.mu.Unlock()
	var errs []error
	for _, c := range left {
		errs = append(errs, c.Close(context.Background()))
	}
	b.starter.stop()
	return errors.Join(errs...)
}

// NewCluster implements cluster.Backend.
func (b *Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if runtime.GOOS == "windows" {
		return nil, ErrWindows
	}
	if err := checkSpec(spec); err != nil {
		return nil, fmt.Errorf("create cluster: %w", err)
	}
	dir, err := proc.MkdirTemp(b.opts.Dir, homePrefix)
	if err != nil {
		return nil, fmt.Errorf("create cluster %s: %w", spec.Name, err)
	}
	c := &processes{spec: spec, backend: b, home: home{dir}}
	if err := errors.Join(c.prepare(), c.mountDisks(ctx)); err != nil {
		return nil, errors.Join(fmt.Errorf("create cluster %s: %w", spec.Name, err), c.Close(ctx))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, errors.Join(errors.New("create cluster: the backend is closed"), c.release())
	}
	b.clusters[c] = true
	return c, nil
}

func checkSpec(s cluster.Spec) error {
	if s.RunID == "" || s.Name == "" || s.Build.Path == "" {
		return errors.New("the spec needs a run ID, a name and a build")
	}
	if err := launch.Check(s); err != nil {
		return err
	}
	return checkProgram(s.Build.Path)
}

// checkProgram checks that a path is an executable file.
func checkProgram(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("check the build: %w", err)
	}
	if info.Mode()&0o111 == 0 || !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not an executable file", path)
	}
	return nil
}

// processes is a cluster.
type processes struct {
	*launch.Credentials
	launch.Members
	spec    cluster.Spec
	backend *Backend
	home    home
	nodes   []*node // with spare ones
	links   *links

	mu       sync.Mutex
	released bool
}

// prepare reserves all ports before it writes the first configuration, which names them.
func (c *processes) prepare() error {
	creds, err := launch.NewCredentials(c.spec)
	if err != nil {
		return err
	}
	c.Credentials = creds
	var nodes []cluster.Node
	layout := c.spec.Layout()
	for _, spec := range layout.Nodes() {
		n := &node{id: spec.ID, cluster: c}
		c.nodes, nodes = append(c.nodes, n), append(nodes, n)
		if n.ports, err = reserve(); err != nil {
			return err
		}
	}
	c.SetLayout(layout, nodes)
	if c.links, err = newLinks(layout, c.nodes, c.spec.Partition); err != nil {
		return err
	}
	for _, n := range c.nodes {
		if err := n.prepare(); err != nil {
			return err
		}
	}
	return nil
}

// Spec implements cluster.Cluster.
func (c *processes) Spec() cluster.Spec { return c.spec }

// Collect implements cluster.Cluster.
func (c *processes) Collect(ctx context.Context, dir string) error {
	var errs []error
	for _, n := range c.nodes {
		if err := ctx.Err(); err != nil {
			return errors.Join(append(errs, fmt.Errorf("collect: %w", err))...)
		}
		if err := n.collect(filepath.Join(dir, string(n.id))); err != nil {
			errs = append(errs, fmt.Errorf("collect %s: %w", n.id, err))
		}
	}
	return errors.Join(errs...)
}

// Close implements cluster.Cluster. It ignores the end of the context, because it takes no time.
func (c *processes) Close(_ context.Context) error {
	if err := await.Each(len(c.nodes), func(i int) error { return c.nodes[i].end() }); err != nil {
		return fmt.Errorf("close cluster %s: %w", c.spec.Name, err) // its files stay as long as it may write to them
	}
	c.backend.mu.Lock()
	delete(c.backend.clusters, c)
	c.backend.mu.Unlock()
	return c.release()
}

// release releases ports and directories, once.
func (c *processes) release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released {
		return nil
	}
	if c.links != nil {
		c.links.close()
	}
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.ports.release(), n.removeDisk())
	}
	errs = append(errs, c.home.Remove())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close cluster %s: %w", c.spec.Name, err)
	}
	c.released = true
	return nil
}

// gone reports whether an error only means that something does not exist.
func gone(err error) bool { return errors.Is(err, fs.ErrNotExist) }
