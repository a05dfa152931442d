package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// Paths and ports of the deploy kit, as in the template of nodes.env.
const (
	stateDir  = "/var/lib/unibus"
	dataDir   = stateDir + "/data"
	portHTTP  = "8080"
	portNATS  = "4222"
	portWatch = "8222"

	// unit is a shell word for the daemon's unit, which release 5da7d72 named differently.
	unit = `"$(test -e /etc/systemd/system/membershipd-cluster.service && echo membershipd-cluster || ` +
		`echo membershipd).service"`
	journal = "journalctl --no-pager -o short-iso-precise -u membershipd.service -u membershipd-cluster.service"

	poll = 200 * time.Millisecond
)

// host is a container with systemd. It becomes a node when the deploy kit has installed the daemon.
type host struct {
	f  *Fleet
	id cluster.NodeID

	mu        sync.Mutex
	container string
	addr      string
	key       string // public key of its sshd
	machines  int    // containers that have had this name
	started   time.Time
}

var (
	_ cluster.Node    = (*host)(nil)
	_ cluster.Storage = (*host)(nil)
)

func (h *host) containerID() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.container
}

func (h *host) address() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.addr
}

func (h *host) publicKey() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.key
}

// boot creates and starts a container.
func (h *host) boot(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), makeBound)
	defer cancel()
	h.mu.Lock()
	h.machines++
	number := h.machines
	h.mu.Unlock()
	api := h.f.b.docker.API()
	name := fmt.Sprintf("%s-%s-%d", h.f.name(), h.id, number)
	c, err := api.ContainerCreate(ctx, client.ContainerCreateOptions{
		Name: name, Config: h.config(), HostConfig: h.hostConfig(),
		NetworkingConfig: &network.NetworkingConfig{EndpointsConfig: map[string]*network.EndpointSettings{h.f.network: {}}},
	})
	if err != nil {
		return fmt.Errorf("create host: %w", docker.Explain(err))
	}
	h.mu.Lock()
	h.container = c.ID
	h.mu.Unlock()
	key, err := h.copyKeys(ctx, c.ID, number)
	if err != nil {
		return err
	}
	if _, err := api.ContainerStart(ctx, c.ID, client.ContainerStartOptions{}); err != nil {
		return fmt.Errorf("start host: %w", docker.Explain(err))
	}
	return h.locate(ctx, c.ID, key)
}

// startSystemd is a host's first process. With cgroup v2 the engine mounts the container's control
// groups read-only, and systemd would exit. With v1, systemd mounts a tree of its own.
const startSystemd = `if [ -e /sys/fs/cgroup/cgroup.controllers ]; then mount -o remount,bind,rw /sys/fs/cgroup; fi
exec /sbin/init`

func (h *host) config() *container.Config {
	return &container.Config{
		Image: h.f.b.image, Hostname: string(h.id), Env: []string{"container=docker"},
		Cmd: []string{"/bin/sh", "-ec", startSystemd}, Labels: h.f.b.docker.Labels(h.f.spec, h.id, "host"),
	}
}

// hostConfig allows what systemd needs as PID 1 and for the unit's sandbox: mounts and a cgroup
// tree of its own. PrivateUsers with ProtectProc needs SYS_PTRACE, to write another process's
// uid_map. Privileged containers do not start on some hosts.
func (h *host) hostConfig() *container.HostConfig {
	return &container.HostConfig{
		NetworkMode: container.NetworkMode(h.f.network), CgroupnsMode: container.CgroupnsModePrivate,
		CapAdd: []string{"SYS_ADMIN", "SYS_PTRACE"}, SecurityOpt: []string{"seccomp=unconfined", "apparmor=unconfined"},
		Tmpfs: map[string]string{"/run": "", "/tmp": ""},
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Target: stateDir,
			VolumeOptions: &mount.VolumeOptions{Labels: h.f.b.docker.Labels(h.f.spec, h.id, "volume")}}},
	}
}

// copyKeys installs the administrator's public key and a key for sshd, before the first boot. It
// returns the public key of sshd.
func (h *host) copyKeys(ctx context.Context, id string, number int) (string, error) {
	path := filepath.Join(h.f.dir, fmt.Sprintf("sshd-%s-%d", h.id, number))
	if err := keygen(ctx, path); err != nil {
		return "", err
	}
	secret, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read a key: %w", err)
	}
	public, err := os.ReadFile(path + ".pub")
	if err != nil {
		return "", fmt.Errorf("read a key: %w", err)
	}
	admin, err := os.ReadFile(filepath.Join(h.f.dir, "id.pub"))
	if err != nil {
		return "", fmt.Errorf("read a key: %w", err)
	}
	const ops = 1000 // the only user that the image adds
	const etc, key = "etc/ssh/ssh_host_ed25519_key", ".ssh/authorized_keys"
	archive, err := docker.Archive(
		docker.File{Name: etc, Content: secret, Mode: 0o600}, docker.File{Name: etc + ".pub", Content: public, Mode: 0o644},
		docker.File{Name: "root/.ssh", Mode: 0o700}, docker.File{Name: "root/" + key, Content: admin, Mode: 0o600},
		docker.File{Name: "home/ops/.ssh", Mode: 0o700, UID: ops},
		docker.File{Name: "home/ops/" + key, Content: admin, Mode: 0o600, UID: ops},
	)
	if err != nil {
		return "", err
	}
	_, err = h.f.b.docker.API().CopyToContainer(ctx, id,
		client.CopyToContainerOptions{DestinationPath: "/", Content: bytes.NewReader(archive)})
	if err != nil {
		return "", fmt.Errorf("copy keys to the host: %w", err)
	}
	return strings.TrimSpace(string(public)), nil
}

// locate reads the host's address.
func (h *host) locate(ctx context.Context, id, key string) error {
	r, err := h.f.b.docker.API().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return fmt.Errorf("inspect host: %w", err)
	}
	var addr netip.Addr
	if s := r.Container.NetworkSettings; s != nil {
		for _, n := range s.Networks {
			if n != nil {
				addr = n.IPAddress
			}
		}
	}
	if !addr.IsValid() {
		return fmt.Errorf("the host exited at once: systemd cannot be PID 1 of a container here (exit code %d)",
			r.Container.State.ExitCode)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	// A replacement may get the old address, which stays silent until its ARP entry has expired.
	if h.addr == "" && !docker.Reachable(ctx, addr.String()) {
		return errors.New("this machine cannot reach the addresses of containers")
	}
	h.addr, h.key = addr.String(), key
	return nil
}

// awaitUp waits until systemd has started all units.
func (h *host) awaitUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, bootTimeout, fmt.Errorf("the host did not boot within %v", bootTimeout))
	defer cancel()
	for {
		out, err := h.run(ctx, "systemctl is-system-running --wait || true")
		if state := strings.TrimSpace(out); err == nil && (state == "running" || state == "degraded") {
			return nil
		}
		r, ierr := h.f.b.docker.API().ContainerInspect(ctx, h.containerID(), client.ContainerInspectOptions{})
		if ierr == nil && r.Container.State != nil && !r.Container.State.Running {
			return fmt.Errorf("the host exited: systemd cannot be PID 1 of a container here (exit code %d)",
				r.Container.State.ExitCode)
		}
		if !await.Sleep(ctx, poll) {
			return fmt.Errorf("%w: %s %w", context.Cause(ctx), strings.TrimSpace(out), err)
		}
	}
}

// command runs a command on the host as root.
func (h *host) command(ctx context.Context, args ...string) *exec.Cmd {
	base := []string{"-F", h.f.SSHConfig(), "-o", "BatchMode=yes", "-o", "ConnectTimeout=5", "-o", "ServerAliveInterval=5",
		"root@" + h.address()}
	return exec.CommandContext(ctx, "ssh", append(base, args...)...)
}

func (h *host) run(ctx context.Context, script string) (string, error) {
	cmd := h.command(ctx, "bash -s")
	cmd.Stdin = strings.NewReader(script)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("run on %s: %w: %s", h.id, err, tail(errs.String()))
	}
	return out.String(), nil
}

// replace boots another container under the same name, and kills the old one. It returns the old
// one's ID. Both run for a moment, so that their addresses differ.
func (h *host) replace(ctx context.Context) (old string, err error) {
	old = h.containerID()
	if err := h.boot(ctx); err != nil {
		return old, err
	}
	if _, err := h.f.b.docker.API().ContainerKill(ctx, old, client.ContainerKillOptions{Signal: "KILL"}); err != nil &&
		!docker.Gone(err) {
		return old, fmt.Errorf("kill the old host: %w", err)
	}
	return old, nil
}

func (h *host) remove(ctx context.Context) error {
	if err := h.f.b.removeContainer(ctx, h.containerID()); err != nil {
		return err
	}
	h.mu.Lock()
	h.container = ""
	h.mu.Unlock()
	return nil
}

// ID implements cluster.Node.
func (h *host) ID() cluster.NodeID { return h.id }

// Endpoints implements cluster.Node. They change when the host is replaced.
func (h *host) Endpoints() cluster.Endpoints {
	a := h.address()
	return launch.Endpoints(cluster.Spec{Build: cluster.Build{Kind: cluster.Membershipd}}, a+":"+portNATS, a+":"+portHTTP,
		a+":"+portWatch)
}

// State implements cluster.Node.
func (h *host) State(ctx context.Context) (cluster.State, error) {
	out, err := h.run(ctx, "systemctl show -p MainPID -p ExecMainStatus --value "+unit+
		`; pid=$(systemctl show -p MainPID --value `+unit+`); test "$pid" = 0 || `+
		`sed 's/.*) //' "/proc/$pid/stat" 2>/dev/null | cut -d' ' -f1,20`)
	if err != nil {
		return cluster.State{}, err
	}
	h.mu.Lock()
	s := cluster.State{Started: h.started, ExitCode: -1}
	h.mu.Unlock()
	f := strings.Fields(out)
	if len(f) < 2 {
		return s, fmt.Errorf("read the state of %s: systemctl printed %q", h.id, out)
	}
	if s.PID, err = strconv.Atoi(f[0]); err != nil {
		return s, fmt.Errorf("read the state of %s: %w", h.id, err)
	}
	if s.PID == 0 {
		s.ExitCode, err = strconv.Atoi(f[1])
		return s, err
	}
	if len(f) == 4 {
		s.Running, s.Paused = f[2] != "Z", f[2] == "T"
		s.StartTime, err = strconv.ParseUint(f[3], 10, 64)
	}
	return s, err
}

// Start implements cluster.Node.
func (h *host) Start(ctx context.Context) error {
	s, err := h.State(ctx)
	if err != nil {
		return err
	}
	if s.Running {
		return cluster.ErrRunning
	}
	h.mu.Lock()
	h.started = time.Now()
	h.mu.Unlock()
	_, err = h.run(ctx, "systemctl start "+unit)
	return err
}

// Signal implements cluster.Node. It stops the daemon through systemd, which would restart a daemon
// that exits by itself.
func (h *host) Signal(ctx context.Context, sig syscall.Signal) error {
	s, err := h.State(ctx)
	if err != nil {
		return err
	}
	if !s.Running {
		return cluster.ErrNotRunning
	}
	script := fmt.Sprintf("systemctl kill --signal=%d %s", int(sig), unit)
	switch sig {
	case syscall.SIGTERM:
		script = "systemctl stop --no-block " + unit
	case syscall.SIGKILL:
		script += "\nsystemctl stop " + unit
	}
	_, err = h.run(ctx, script)
	return err
}

// WaitExit implements cluster.Node.
func (h *host) WaitExit(ctx context.Context) (err error) {
	exited := await.Until(ctx, poll, func() bool {
		var s cluster.State
		s, err = h.State(ctx)
		return err == nil && s.PID == 0
	})
	if !exited {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

// Logs implements cluster.Node.
func (h *host) Logs(ctx context.Context) (io.ReadCloser, error) {
	out, err := h.run(ctx, journal)
	return io.NopCloser(strings.NewReader(out)), err
}

func (h *host) collect(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("collect logs: %w", err)
	}
	var errs []error
	for name, script := range map[string]string{
		"daemon.log": journal,
		"deploy.log": "cat /opt/unibus/deploy.log 2>/dev/null || true",
	} {
		out, err := h.run(ctx, script)
		errs = append(errs, err, os.WriteFile(filepath.Join(dir, name), []byte(out), 0o644))
	}
	return errors.Join(errs...)
}

// Usage implements cluster.Storage.
func (h *host) Usage(ctx context.Context) (cluster.Usage, error) {
	out, err := h.run(ctx, "find "+dataDir+` -type f -printf '%s\n' 2>/dev/null | awk '{n++; b+=$1} END {print n+0, b+0}'`)
	if err != nil {
		return cluster.Usage{}, err
	}
	var u cluster.Usage
	if _, err := fmt.Sscan(out, &u.Files, &u.Bytes); err != nil {
		return u, fmt.Errorf("measure the store of %s: %w", h.id, err)
	}
	return u, nil
}

// Wipe implements cluster.Storage.
func (h *host) Wipe(ctx context.Context) (cluster.Usage, error) {
	s, err := h.State(ctx)
	if err != nil {
		return cluster.Usage{}, err
	}
	if s.Running {
		return cluster.Usage{}, cluster.ErrRunning
	}
	u, err := h.Usage(ctx)
	if err != nil {
		return u, err
	}
	_, err = h.run(ctx, "find "+dataDir+" -mindepth 1 -delete")
	return u, err
}

// CopyStore implements cluster.Storage. The folder does not contain the internal identity.
func (h *host) CopyStore(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("copy store of %s: %w", h.id, err)
	}
	// A daemon that could never start has made no folder. That is a failure of the run, and not of this copy.
	const pack = "if test -e " + dataDir + "; then tar -C " + dataDir + " -cf - .; else tar -cf - -T /dev/null; fi"
	send, receive := h.command(ctx, pack),
		exec.CommandContext(ctx, "tar", "--no-same-owner", "--no-same-permissions", "-xf", "-", "-C", dir)
	pipe, err := send.StdoutPipe()
	if err != nil {
		return fmt.Errorf("copy store of %s: %w", h.id, err)
	}
	var errs bytes.Buffer
	send.Stderr, receive.Stderr, receive.Stdin = &errs, &errs, pipe
	if err := send.Start(); err != nil {
		return fmt.Errorf("copy store of %s: %w", h.id, err)
	}
	err = receive.Run()
	if err := errors.Join(err, send.Wait()); err != nil {
		return fmt.Errorf("copy store of %s: %w: %s", h.id, err, tail(errs.String()))
	}
	return nil
}
