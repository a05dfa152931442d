package rehearsal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

const (
	// withoutProof is the reason for deploying without a proof: the rehearsal's own bundle will be
	// that proof.
	withoutProof  = "a rehearsal of the runbook: this is the proof that is being made"
	secondVersion = "rehearsal-second-build"
	keptOutput    = 400 // bytes of a command's output in an error
)

// workstation is the administrator's: the scripts, a list of nodes, secrets, and two builds of the
// daemon.
type workstation struct {
	r       *engine.Run
	hosts   hosts
	tree    string // the source tree
	scripts string
	dir     string // of all files that the rehearsal writes
	second  string // the second build
	release string // the last release's build, while the workstation uses that release; otherwise ""
	site    string // "" for the first site
	// settings replaces lines of the template of nodes.env.
	settings map[string]string
	output   string // of the last command

	issuer   *issuer
	serials  map[cluster.NodeID]string // of the first certificates
	messages uint64                    // in the orders stream, at the backup
}

// open prepares the workstation once.
func (w *workstation) open(r *engine.Run) error {
	if w.r == r {
		return nil
	}
	h, ok := r.Cluster.(hosts)
	if !ok {
		return errors.New("the nodes are not hosts")
	}
	tree := r.Settings.Source
	if tree == "" {
		return program.ErrNoSource
	}
	w.r, w.hosts, w.tree, w.dir = r, h, tree, filepath.Join(h.AdminDir(), w.site)
	w.scripts = scriptsIn(tree)
	w.second = filepath.Join(w.dir, "second", "membershipd")
	w.serials = map[cluster.NodeID]string{}
	return nil
}

func scriptsIn(tree string) string { return filepath.Join(tree, "sut", "deploy", "cluster") }

func (w *workstation) path(parts ...string) string {
	return filepath.Join(append([]string{w.dir}, parts...)...)
}
func (w *workstation) secret(name string) string    { return w.path("secrets", name) }
func (w *workstation) nodesFile() string            { return w.path("nodes.env") }
func (w *workstation) first() string                { return cmp.Or(w.release, w.r.Cluster.Spec().Build.Path) }
func (w *workstation) url(id cluster.NodeID) string { return "tls://" + w.hosts.Address(id) + ":4222" }

func (w *workstation) outputEnd() string {
	s := strings.TrimSpace(w.output)
	if len(s) > keptOutput {
		s = "... " + s[len(s)-keptOutput:]
	}
	return s
}

// command runs a program and returns its exit code. The bundle's logs/runbook.log has the command
// and its output.
func (w *workstation) command(ctx context.Context, program string, args ...string) (int, error) {
	return w.commandUntil(ctx, nil, program, args...)
}

// commandUntil is like command, and sends the program a SIGINT when the channel is closed.
func (w *workstation) commandUntil(ctx context.Context, interrupt <-chan struct{}, program string,
	args ...string) (int, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("run %s: %w", filepath.Base(program), err)
	}
	ended := make(chan struct{})
	go func() {
		select {
		case <-interrupt:
			_ = cmd.Process.Signal(os.Interrupt) // the program may have ended
		case <-ended:
		}
	}()
	err := cmd.Wait()
	close(ended)
	w.output = out.String()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return 0, fmt.Errorf("run %s: %w", filepath.Base(program), err)
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	return cmd.ProcessState.ExitCode(), w.log(program, args, cmd.ProcessState.ExitCode(), time.Since(began))
}

func (w *workstation) log(program string, args []string, exit int, took time.Duration) error {
	f, err := os.OpenFile(filepath.Join(w.r.LogDir(), "runbook.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("write the log of commands: %w", err)
	}
	text := fmt.Sprintf("$ %s %s\n%s[exit %d after %.1f s]\n\n", filepath.Base(program), strings.Join(args, " "), w.output,
		exit, took.Seconds())
	_, err = f.WriteString(strings.ReplaceAll(text, w.dir, "$ADMIN_DIR"))
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write the log of commands: %w", err)
	}
	return nil
}

func (w *workstation) certs(ctx context.Context, args ...string) (int, error) {
	base := []string{"--nodes", w.nodesFile(), "--out", w.path("secrets")}
	return w.command(ctx, filepath.Join(w.scripts, "generate-cluster-certs.sh"), append(base, args...)...)
}

func (w *workstation) deploy(ctx context.Context, action string, args ...string) (int, error) {
	base := []string{action, "--nodes", w.nodesFile(), "--secrets", w.path("secrets"), "--ssh-config", w.hosts.SSHConfig()}
	return w.command(ctx, filepath.Join(w.scripts, "deploy-cluster.sh"), append(base, args...)...)
}

func (w *workstation) backupScript(ctx context.Context, action string, args ...string) (int, error) {
	base := []string{action, "--nodes", w.nodesFile(), "--ssh-config", w.hosts.SSHConfig()}
	return w.command(ctx, filepath.Join(w.scripts, "backup-cluster.sh"), append(base, args...)...)
}

// admin runs a command of membershipd as the first administrator, through one node.
func (w *workstation) admin(ctx context.Context, through cluster.NodeID, args ...string) (int, error) {
	return w.command(ctx, w.first(), append(args, "--server", w.url(through), "--ca", w.secret("client-trust.crt"),
		"--nkey-file", w.secret("admin.nk"))...)
}

// newKey creates a user's key and returns its public half.
func (w *workstation) newKey(ctx context.Context, file string) (string, error) {
	exit, err := w.command(ctx, w.first(), "key", "new", file)
	if err != nil || exit != 0 {
		return "", errors.Join(err, fmt.Errorf("create a key: %s", w.outputEnd()))
	}
	return strings.TrimSpace(w.output), nil
}

// writeNodes fills in the template of the list of nodes. Beside the placeholders it changes only
// what the harness needs to observe the nodes.
func (w *workstation) writeNodes(replicas int) error {
	b, err := os.ReadFile(filepath.Join(w.scripts, "nodes.env"))
	if err != nil {
		return fmt.Errorf("fill in nodes.env: %w", err)
	}
	s := string(b)
	changes := map[string]string{
		"<cluster-name>": "rehearsal" + w.site, "<private-or-public>": "private", "HTTP_BIND=loopback": "HTTP_BIND=node",
		"MONITOR_PORT=\n": "MONITOR_PORT=8222\n", "REPLICAS=3": fmt.Sprintf("REPLICAS=%d", replicas),
	}
	maps.Copy(changes, w.settings)
	for from, to := range changes {
		if !strings.Contains(s, from) {
			return fmt.Errorf("fill in nodes.env: it has no %q", from)
		}
		s = strings.ReplaceAll(s, from, to)
	}
	for i, id := range cluster.IDs(w.r.Cluster) {
		user := "root"
		if id == "n3" { // one administrator uses sudo
			user = "ops"
		}
		address := w.hosts.Address(id)
		line := fmt.Sprintf("NODE n%d <address-of-n%[1]d> <root@host-of-n%[1]d>", i+1)
		s = strings.ReplaceAll(s, line, fmt.Sprintf("NODE %s %s %s@%[2]s", id, address, user))
	}
	if err := os.WriteFile(w.nodesFile(), []byte(s), 0o600); err != nil {
		return fmt.Errorf("fill in nodes.env: %w", err)
	}
	return nil
}

// updateTrust has the harness's own clients trust what the runbook tells clients to trust.
func (w *workstation) updateTrust() error {
	b, err := os.ReadFile(w.secret("client-trust.crt"))
	if err != nil {
		return fmt.Errorf("read what clients trust: %w", err)
	}
	t := w.hosts.Trust()
	t.ClientRoots = b
	w.hosts.SetTrust(t)
	return nil
}

// buildSecond builds the daemon as the deploy script does, with another version.
func (w *workstation) buildSecond(ctx context.Context) (int, error) {
	var server string
	if w.r.Build.Selected {
		server = w.r.Build.Embeds
	}
	cmd := exec.CommandContext(ctx, "make", "daemon", "NATS="+server, "DAEMON="+w.second, "DAEMON_VERSION="+secondVersion)
	cmd.Dir, cmd.Env = w.tree, append(os.Environ(), "GOOS=linux")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("build the second version: %w: %s", err, out)
	}
	return 0, nil
}

// login connects as a user to one node. It returns the node's name and the serial number of its
// certificate.
func (w *workstation) login(
	ctx context.Context, seedFile, trust string, id cluster.NodeID,
) (node, serial string, err error) {
	c, err := client.Connect(ctx, client.Options{Servers: []string{w.url(id)}, SeedFile: seedFile, CAFile: trust,
		Name: "rehearsal"})
	if err != nil {
		return "", "", err
	}
	defer c.Close()
	s, err := c.TLSConnectionState()
	if err != nil {
		return "", "", fmt.Errorf("read the state of TLS: %w", err)
	}
	return c.ConnectedServerName(), s.PeerCertificates[0].SerialNumber.String(), nil
}

func copyFile(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return fmt.Errorf("copy file: %w", err)
	}
	if err := os.WriteFile(to, b, 0o600); err != nil {
		return fmt.Errorf("copy file: %w", err)
	}
	return nil
}
