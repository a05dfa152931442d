// Package hosts runs clusters on containers that behave like hosts: with Debian, systemd as PID 1,
// sshd and sudo. They test the installation too, which the deploy kit does over ssh.
//
//	debootstrap ──> rootfs.tar (cached) ──> image ──> container = host ──ssh── deploy-cluster.sh
package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/sut/cluster"
)

// Name is the backend's name in reports.
const Name = "docker/hosts"

// Timeouts for creating hosts.
const (
	bootTimeout  = 90 * time.Second // until systemd has started everything
	makeBound    = time.Minute      // for one container
	closeTimeout = 45 * time.Second
)

// ErrNoHosts means that this machine cannot run hosts with systemd.
var ErrNoHosts = errors.New("this machine cannot run hosts with systemd")

// Backend makes hosts on the engine of package docker.
type Backend struct {
	docker *docker.Backend
	image  string
}

var _ cluster.Backend = (*Backend)(nil)

// New connects to the engine, builds the image if necessary, and boots one host as a test. Every
// error wraps ErrNoHosts.
func New(ctx context.Context) (*Backend, error) {
	b, err := open(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoHosts, err)
	}
	if err := b.probe(ctx); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoHosts, errors.Join(err, b.Close()))
	}
	return b, nil
}

// lackingProgram says which program for the administration of hosts is missing, or returns "".
func lackingProgram() string {
	for _, p := range []string{"ssh", "ssh-keygen", "bash", "tar"} {
		if _, err := exec.LookPath(p); err != nil {
			return fmt.Sprintf("the program %s is not on PATH", p)
		}
	}
	return ""
}

func open(ctx context.Context) (*Backend, error) {
	if why := lackingProgram(); why != "" {
		return nil, errors.New(why)
	}
	d, err := docker.New(ctx, docker.Options{})
	if err != nil {
		return nil, err
	}
	b := &Backend{docker: d}
	if b.image, err = b.ensureImage(ctx); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return b, nil
}

// probe boots one host and removes it.
func (b *Backend) probe(ctx context.Context) error {
	c, err := b.NewCluster(ctx, cluster.Spec{RunID: fmt.Sprintf("probe-%d", os.Getpid()),
		Name: strings.ToLower(fmt.Sprintf("h%d", time.Now().UnixNano())), Topology: cluster.Single(1, 0)})
	if err != nil {
		return err
	}
	return c.Close(ctx)
}

// Name implements cluster.Backend.
func (b *Backend) Name() string { return Name }

// Capabilities implements cluster.Backend.
func (b *Backend) Capabilities() cluster.Capabilities {
	const why = "there is no fault agent on a host that the deploy kit has installed"
	return cluster.Capabilities{cluster.CapPartition: why, cluster.CapNetwork: why,
		cluster.CapMembers: "a list of nodes for the deploy kit has three or five"}
}

// Close implements cluster.Backend.
func (b *Backend) Close() error { return b.docker.Close() }
