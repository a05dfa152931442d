package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	ports "github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// create creates a container and does not start it. It finishes even if ctx ends, so that no
// unknown container is left behind.
func (p *pod) create(ctx context.Context, role string, img image, req testcontainers.ContainerRequest) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createBound)
	defer cancel()
	req.Image, req.Name, req.Labels = img.fullName(), p.name(role), p.c.b.Labels(p.c.spec, p.id, role)
	c, err := p.c.b.provider.CreateContainer(ctx, req)
	if err != nil {
		return "", fmt.Errorf("create %s: %w", role, Explain(err))
	}
	return c.GetContainerID(), nil
}

func (p *pod) startContainer(ctx context.Context, id, role string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), createBound)
	defer cancel()
	if _, err := p.c.b.cli.ContainerStart(ctx, id, client.ContainerStartOptions{}); err != nil {
		return fmt.Errorf("start %s: %w", role, Explain(err))
	}
	return nil
}

// loopback is the address of published ports.
const loopback = "127.0.0.1"

// publishedPorts are the ports that the harness uses.
var publishedPorts = []int{portClient, portHTTP, portMonitor, launch.PortWebsocket}

// portBindings lets the engine choose free ports on the loopback interface. A node that can move
// gets reserved ones: the engine would choose again.
func (p *pod) portBindings() (network.PortMap, error) {
	m := network.PortMap{}
	for _, n := range publishedPorts {
		port, err := network.ParsePort(strconv.Itoa(n) + "/tcp")
		if err != nil {
			return nil, fmt.Errorf("publish ports: %w", err)
		}
		binding := network.PortBinding{HostIP: netip.AddrFrom4([4]byte{127, 0, 0, 1})}
		if p.c.spec.Topology.DNS {
			reserved, err := ports.Reserve()
			if err != nil {
				return nil, fmt.Errorf("publish ports: %w", err)
			}
			p.reserved, binding.HostPort = append(p.reserved, reserved), strings.TrimPrefix(reserved.Addr, loopback+":")
		}
		m[port] = []network.PortBinding{binding}
	}
	return m, nil
}

// startPause starts the pause container and reads the node's address.
func (p *pod) startPause(ctx context.Context, args ...string) error {
	bindings, err := p.portBindings()
	if err != nil {
		return err
	}
	req := testcontainers.ContainerRequest{
		Networks: []string{p.c.network}, NetworkAliases: map[string][]string{p.c.network: p.aliases()}, Cmd: args,
		ConfigModifier: func(c *container.Config) {
			c.Hostname, c.Entrypoint = string(p.id), []string{"/" + filepath.Base(p.c.b.opts.Pause)}
		},
		HostConfigModifier: func(h *container.HostConfig) {
			harden(h)
			h.NetworkMode = container.NetworkMode(p.c.network)
			if p.publish {
				h.PortBindings = bindings
			}
		},
	}
	if p.publish {
		for _, port := range publishedPorts {
			req.ExposedPorts = append(req.ExposedPorts, strconv.Itoa(port)+"/tcp")
		}
	}
	if p.pauseID, err = p.create(ctx, "pause", p.images.pause, req); err != nil {
		return err
	}
	if err := p.startContainer(ctx, p.pauseID, "pause"); err != nil {
		return err
	}
	return p.locate(ctx)
}

// locate reads the node's addresses.
func (p *pod) locate(ctx context.Context) error {
	ns, addr, err := p.c.addressOf(ctx, p.pauseID)
	if err != nil {
		return err
	}
	p.addr = addr
	at := func(port int) string {
		if p.publish {
			return published(ns.Ports, port)
		}
		return net.JoinHostPort(cmp.Or(p.dnsName(), p.addr), strconv.Itoa(port))
	}
	p.endpoints = launch.Endpoints(p.c.spec, at(portClient), at(portHTTP), at(portMonitor))
	if p.c.spec.Websocket {
		p.endpoints.Websocket = at(launch.PortWebsocket)
	}
	if !p.publish {
		p.endpoints.Routes = at(portRoutes)
	}
	return nil
}

// published returns the host's address of a published port, or an address that refuses connections.
func published(all network.PortMap, port int) string {
	for k, bs := range all {
		if int(k.Num()) == port && len(bs) > 0 {
			return net.JoinHostPort(loopback, bs[0].HostPort)
		}
	}
	return net.JoinHostPort(loopback, "0")
}

// harden removes all privileges.
func harden(h *container.HostConfig) {
	h.CapDrop = []string{"ALL"}
	h.SecurityOpt = []string{"no-new-privileges"}
	h.ReadonlyRootfs = true
}

// mounts adds the node's volume. Only one container may copy its image's files to a new volume: two
// at the same time fail.
func (p *pod) mounts(h *container.HostConfig, fill bool) {
	h.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: p.volume, Target: home,
		VolumeOptions: &mount.VolumeOptions{NoCopy: !fill, Labels: p.c.b.Labels(p.c.spec, p.id, "volume")}}}
	p.mountPowerFS(h)
}

func (p *pod) join(h *container.HostConfig) {
	h.NetworkMode = container.NetworkMode("container:" + p.pauseID)
	h.PidMode = container.PidMode("container:" + p.pauseID)
}

// createContainers creates daemon and agent at the same time. It starts the agent when the volume
// is filled, because the start creates the mount point of the data directory there.
func (p *pod) createContainers(ctx context.Context) error {
	if err := p.startPowerFS(ctx); err != nil {
		return err
	}
	p.hasVolume = true
	var wg sync.WaitGroup
	var daemonErr, agentErr error
	filled := make(chan struct{})
	wg.Go(func() { daemonErr = p.createDaemon(ctx, filled) })
	wg.Go(func() { agentErr = p.startAgent(ctx, filled) })
	wg.Wait()
	return errors.Join(daemonErr, agentErr)
}

// createDaemon closes filled when the engine has filled the volume, or has failed.
func (p *pod) createDaemon(ctx context.Context, filled chan<- struct{}) (err error) {
	done := sync.OnceFunc(func() { close(filled) })
	defer done()
	certs, err := p.c.Issue(p.id, p.Hosts())
	if err != nil {
		return err
	}
	p.config = launch.Node{ID: p.id, Spec: p.c.spec, Addr: p.listen(), DataDir: dataDir, ConfDir: confDir,
		Password: p.c.Password, TLS: certs}
	l, err := launch.Render(p.config)
	if err != nil {
		return err
	}
	p.daemonID, err = p.create(ctx, "daemon", p.images.daemon, testcontainers.ContainerRequest{
		ConfigModifier: func(c *container.Config) {
			c.Entrypoint, c.Cmd = []string{"/" + p.program()}, l.Args
			c.Env = append(c.Env, l.Env...)
			c.User = fmt.Sprintf("%d:%d", userID, userID)
		},
		HostConfigModifier: func(h *container.HostConfig) {
			harden(h)
			p.join(h)
			p.mounts(h, true)
		},
	})
	done()
	if err != nil {
		return err
	}
	return p.put(ctx, l.Files...)
}

// listen has names, not addresses: nodes check the certificate for the name that they dial.
func (p *pod) listen() launch.Addresses {
	a := launch.Wire(p.c.spec.Layout(), p.id, launch.Hosts(func(id cluster.NodeID) string { return string(id) }))
	a.HTTP, a.Monitor = "0.0.0.0:"+strconv.Itoa(portHTTP), "0.0.0.0:"+strconv.Itoa(portMonitor)
	a.Websocket = "0.0.0.0:" + strconv.Itoa(launch.PortWebsocket)
	a.ClientAdvertise = p.endpoints.Client[len("nats://"):]
	return a
}

// startAgent starts faultd once filled is closed. Its capabilities are NET_ADMIN for network
// faults, NET_RAW for duplicate packets, KILL and DAC_OVERRIDE for the daemon's process and files,
// SYS_PTRACE for its clock, SETUID and SETGID to limit its descriptors.
func (p *pod) startAgent(ctx context.Context, filled <-chan struct{}) (err error) {
	p.agentID, err = p.create(ctx, "agent", p.images.agent, testcontainers.ContainerRequest{
		ConfigModifier: func(c *container.Config) {
			c.Entrypoint = []string{"/" + filepath.Base(p.c.b.opts.Agent)}
			c.Cmd = []string{"--daemon", p.program(), "--data-dir", dataDir, "--cgroups", agentCgroups}
			c.OpenStdin, c.StdinOnce, c.AttachStdin, c.AttachStdout, c.AttachStderr = true, true, true, true, true
		},
		HostConfigModifier: func(h *container.HostConfig) {
			harden(h)
			h.CapAdd = []string{"NET_ADMIN", "NET_RAW", "KILL", "DAC_OVERRIDE", "SYS_PTRACE", "SETUID", "SETGID"}
			p.join(h)
			p.mounts(h, false)
			mountCgroups(h)
		},
	})
	if err != nil {
		return err
	}
	// Attach before the start: the agent exits at the end of its input.
	at, err := p.c.b.cli.ContainerAttach(ctx, p.agentID,
		client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true})
	if err != nil {
		return fmt.Errorf("attach to the agent: %w", err)
	}
	p.ctl = newControl(at.Conn, at.Reader)
	<-filled
	if err := p.startContainer(ctx, p.agentID, "agent"); err != nil {
		return err
	}
	if _, err := agent.Hello.Call(ctx, p.ctl, agent.None{}); err != nil {
		return fmt.Errorf("start the fault agent: %w", err)
	}
	go p.ctl.renew(context.WithoutCancel(ctx))
	return nil
}

// remove removes the pod. It may be called again.
func (p *pod) remove(ctx context.Context) error {
	if p.ctl != nil {
		p.ctl.close()
	}
	rm := func(id *string, role string) error {
		if *id == "" {
			return nil
		}
		_, err := p.c.b.cli.ContainerRemove(ctx, *id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		if Gone(err) {
			*id = ""
			return nil
		}
		return fmt.Errorf("remove %s: %w", role, err)
	}
	// The engine cannot remove a container after the one whose namespaces it shares.
	var wg sync.WaitGroup
	var daemonErr, agentErr error
	wg.Go(func() { daemonErr = rm(&p.daemonID, "daemon") })
	wg.Go(func() { agentErr = rm(&p.agentID, "agent") })
	wg.Wait()
	errs := []error{daemonErr, agentErr, p.removeReplaced(rm), rm(&p.pauseID, "pause"), p.stopPowerFS(),
		ports.ReleaseAll(p.reserved)}
	for i := range p.placeholders {
		errs = append(errs, rm(&p.placeholders[i], "placeholder"))
	}
	if !p.hasVolume {
		return errors.Join(errs...)
	}
	if _, err := p.c.b.cli.VolumeRemove(ctx, p.volume, client.VolumeRemoveOptions{Force: true}); Gone(err) {
		p.hasVolume = false
	} else {
		errs = append(errs, fmt.Errorf("remove volume: %w", err))
	}
	return errors.Join(errs...)
}

// Gone reports whether a removal has succeeded, found nothing to remove, or is under way.
func Gone(err error) bool {
	return err == nil || errdefs.IsNotFound(err) || errdefs.IsConflict(err) &&
		strings.Contains(err.Error(), "already in progress")
}
