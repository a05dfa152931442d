package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// Fleet is a cluster of hosts with a network of its own. Nothing is installed on them.
type Fleet struct {
	launch.Credentials // empty until the deploy kit has made some
	launch.Members
	b       *Backend
	spec    cluster.Spec
	dir     string // the administrator's keys and known hosts; removed at the end
	network string // an ID
	hosts   []*host

	mu       sync.Mutex
	replaced []string // containers of replaced hosts

	closing sync.Mutex
}

var (
	_ cluster.Cluster = (*Fleet)(nil)
	_ cluster.Secured = (*Fleet)(nil)
)

// NewCluster implements cluster.Backend. It boots the hosts.
func (b *Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	if spec.RunID == "" || spec.Name == "" {
		return nil, errors.New("create hosts: the spec needs a run ID and a name")
	}
	f := &Fleet{b: b, spec: spec}
	if err := f.build(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("create hosts: %w", err), f.Close(ctx))
	}
	return f, nil
}

func (f *Fleet) build(ctx context.Context) (err error) {
	if f.dir, err = os.MkdirTemp("", "unibus-hosts-"); err != nil {
		return fmt.Errorf("create folder: %w", err)
	}
	if err := f.makeKey(ctx); err != nil {
		return err
	}
	if err := f.makeNetwork(ctx); err != nil {
		return err
	}
	var nodes []cluster.Node
	layout := f.spec.Layout()
	for _, n := range layout.Nodes() {
		h := &host{f: f, id: n.ID}
		f.hosts, nodes = append(f.hosts, h), append(nodes, h)
	}
	f.SetLayout(layout, nodes)
	if err := f.each(func(h *host) error { return h.boot(ctx) }); err != nil {
		return err
	}
	if err := f.writeKnownHosts(); err != nil {
		return err
	}
	return f.each(func(h *host) error { return h.awaitUp(ctx) })
}

// makeKey generates the administrator's key for this run, and writes ssh's configuration.
func (f *Fleet) makeKey(ctx context.Context) error {
	if err := keygen(ctx, filepath.Join(f.dir, "id")); err != nil {
		return err
	}
	config := fmt.Sprintf("Host *\n  IdentityFile %s\n  IdentitiesOnly yes\n  UserKnownHostsFile %s\n"+
		"  GlobalKnownHostsFile /dev/null\n  StrictHostKeyChecking yes\n  LogLevel ERROR\n",
		filepath.Join(f.dir, "id"), f.knownHosts())
	if err := os.WriteFile(f.SSHConfig(), []byte(config), 0o600); err != nil {
		return fmt.Errorf("write ssh's configuration: %w", err)
	}
	return nil
}

func keygen(ctx context.Context, path string) error {
	out, err := exec.CommandContext(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "unibus", "-f",
		path).CombinedOutput()
	if err != nil {
		return fmt.Errorf("generate a key: %w: %s", err, tail(string(out)))
	}
	return nil
}

// SSHConfig returns the configuration file for ssh -F.
func (f *Fleet) SSHConfig() string { return filepath.Join(f.dir, "ssh_config") }

// AdminDir returns a folder for the administrator's files. It is removed with the hosts.
func (f *Fleet) AdminDir() string { return filepath.Join(f.dir, "admin") }

func (f *Fleet) knownHosts() string { return filepath.Join(f.dir, "known_hosts") }

// writeKnownHosts writes the public keys of all hosts.
func (f *Fleet) writeKnownHosts() error {
	var b bytes.Buffer
	for _, h := range f.hosts {
		if addr := h.address(); addr != "" {
			_, _ = fmt.Fprintf(&b, "%s %s\n", addr, h.publicKey()) // a Buffer never fails
		}
	}
	if err := os.WriteFile(f.knownHosts(), b.Bytes(), 0o600); err != nil {
		return fmt.Errorf("write known hosts: %w", err)
	}
	return nil
}

func (f *Fleet) name() string { return fmt.Sprintf("unibus-%s-%s", f.spec.RunID, f.spec.Name) }

func (f *Fleet) makeNetwork(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), makeBound)
	defer cancel()
	n, err := f.b.docker.API().NetworkCreate(ctx, f.name(), client.NetworkCreateOptions{Driver: "bridge",
		Labels: f.b.docker.Labels(f.spec, "", "network"), Internal: job.Own().JoinsNetwork})
	if err != nil {
		return fmt.Errorf("create network: %w", docker.Explain(err))
	}
	f.network = n.ID
	return job.Own().Join(ctx, f.b.docker.API(), f.network)
}

// each calls do for all hosts at once.
func (f *Fleet) each(do func(*host) error) error {
	return await.Each(len(f.hosts), func(i int) error {
		if err := do(f.hosts[i]); err != nil {
			return fmt.Errorf("%s: %w", f.hosts[i].id, err)
		}
		return nil
	})
}

func (f *Fleet) find(id cluster.NodeID) (*host, error) {
	for _, h := range f.hosts {
		if h.id == id {
			return h, nil
		}
	}
	return nil, fmt.Errorf("unknown host %s", id)
}

// Address returns the address of a host.
func (f *Fleet) Address(id cluster.NodeID) string {
	h, err := f.find(id)
	if err != nil {
		return ""
	}
	return h.address()
}

// Run runs a script as root on a host and returns its output.
func (f *Fleet) Run(ctx context.Context, id cluster.NodeID, script string) (string, error) {
	h, err := f.find(id)
	if err != nil {
		return "", err
	}
	return h.run(ctx, script)
}

// ReplaceHost boots a new, empty host with another address, and kills the old one.
func (f *Fleet) ReplaceHost(ctx context.Context, id cluster.NodeID) error {
	h, err := f.find(id)
	if err != nil {
		return err
	}
	old, err := h.replace(ctx)
	f.mu.Lock()
	f.replaced = append(f.replaced, old)
	f.mu.Unlock()
	if err != nil {
		return fmt.Errorf("replace host %s: %w", id, err)
	}
	if err := f.writeKnownHosts(); err != nil {
		return err
	}
	return h.awaitUp(ctx)
}

// Kill kills all processes of a host at once, as a power failure does.
func (f *Fleet) Kill(ctx context.Context, id cluster.NodeID) error {
	h, err := f.find(id)
	if err != nil {
		return err
	}
	if _, err := f.b.docker.API().ContainerKill(ctx, h.containerID(),
		client.ContainerKillOptions{Signal: "KILL"}); err != nil {
		return fmt.Errorf("kill host %s: %w", id, err)
	}
	return nil
}

// Spec implements cluster.Cluster.
func (f *Fleet) Spec() cluster.Spec { return f.spec }

// Collect implements cluster.Cluster: it saves the journal of the unit.
func (f *Fleet) Collect(ctx context.Context, dir string) error {
	return f.each(func(h *host) error { return h.collect(ctx, filepath.Join(dir, string(h.id))) })
}

// Close implements cluster.Cluster.
func (f *Fleet) Close(ctx context.Context) error {
	f.closing.Lock()
	defer f.closing.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	errs := []error{f.each(func(h *host) error { return h.remove(ctx) })}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range f.replaced {
		errs = append(errs, f.b.removeContainer(ctx, id))
	}
	f.replaced = nil
	if f.network != "" {
		if err := job.Own().RemoveNetwork(ctx, f.b.docker.API(), f.network); docker.Gone(err) {
			f.network = ""
		} else {
			errs = append(errs, fmt.Errorf("remove network: %w", err))
		}
	}
	if f.dir != "" {
		errs = append(errs, os.RemoveAll(f.dir))
	}
	return errors.Join(errs...)
}

func (b *Backend) removeContainer(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	_, err := b.docker.API().ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if docker.Gone(err) {
		return nil
	}
	return fmt.Errorf("remove host: %w", err)
}
