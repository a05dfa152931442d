// Package operator runs commands of membershipd as an administrator of the cluster does.
package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// limit is for a command that copies streams.
const limit = 2 * time.Minute

// noticeLimit is for a node to hear of a changed key.
const noticeLimit = 15 * time.Second

// Command is a command of membershipd that an administrator runs, see [Exec]. The bundle's
// logs/NAME.log has its output.
type Command struct {
	Name string // "" means "command"

	log  string
	done chan struct{}
	exit int
	err  error
}

// Exec runs a command of the build under test to its end, and returns its exit code. The end of ctx
// kills it.
func Exec(ctx context.Context, r *engine.Run, output io.Writer, args ...string) (int, error) {
	if w, ok := r.Cluster.(cluster.Workstation); ok {
		return w.Exec(ctx, r.Build, args, output)
	}
	cmd := exec.CommandContext(ctx, r.Build.Path, args...)
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Run(); cmd.ProcessState == nil {
		return -1, fmt.Errorf("run a command: %w", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

// Start adds an administrator and runs the command with its key.
func (c *Command) Start(ctx context.Context, r *engine.Run, args ...string) error {
	return c.StartVia(ctx, r, clientURLs(r), args...)
}

// StartVia is like [Command.Start], but the command connects to the given URLs, such as proxies, instead of the nodes.
func (c *Command) StartVia(ctx context.Context, r *engine.Run, servers []string, args ...string) error {
	dir, err := os.MkdirTemp("", "unibus-command-")
	if err != nil {
		return fmt.Errorf("run a command: %w", err)
	}
	c.log, c.done = filepath.Join(r.LogDir(), cmp.Or(c.Name, "command")+".log"), make(chan struct{})
	options, err := login(ctx, r, dir, servers)
	log, err2 := os.Create(c.log)
	if err := errors.Join(err, err2); err != nil {
		return errors.Join(fmt.Errorf("run a command: %w", err), os.RemoveAll(dir))
	}
	go func() {
		defer close(c.done)
		c.exit, c.err = Exec(ctx, r, log, append(args, options...)...)
		_ = errors.Join(log.Close(), os.RemoveAll(dir))
	}()
	return nil
}

// Login creates an administrator, and returns the options that make a command log in as such.
func Login(ctx context.Context, r *engine.Run, dir string) ([]string, error) {
	return login(ctx, r, dir, clientURLs(r))
}

func clientURLs(r *engine.Run) (urls []string) {
	for _, n := range r.Cluster.Nodes() {
		urls = append(urls, n.Endpoints().Client)
	}
	return urls
}

func login(ctx context.Context, r *engine.Run, dir string, servers []string) ([]string, error) {
	seed, public, err := engine.NewUserKey()
	if err != nil {
		return nil, err
	}
	key, ca := filepath.Join(dir, "admin.nk"), filepath.Join(dir, "ca.crt")
	if err := os.WriteFile(key, seed, 0o600); err != nil {
		return nil, err
	}
	name := "operator-" + strings.ToLower(public[len(public)-8:])
	if err := r.Env.Control(ctx, "users.add", map[string]string{"name": name, "nkey": public, "role": "admin"},
		&struct{}{}); err != nil {
		return nil, err
	}
	options := []string{"--nkey-file", key}
	if s, ok := r.Cluster.(cluster.Secured); ok && len(s.Trust().ClientRoots) > 0 {
		options = append(options, "--ca", ca)
		if err := os.WriteFile(ca, s.Trust().ClientRoots, 0o600); err != nil {
			return nil, err
		}
	}
	for _, server := range servers {
		options = append(options, "--server", server)
	}
	return options, nil
}

// Output returns what the command has printed so far.
func (c *Command) Output() string {
	b, err := os.ReadFile(c.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Exited reports whether a started command has ended.
func (c *Command) Exited() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Wait returns the exit code.
func (c *Command) Wait(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	select {
	case <-c.done:
		return c.exit, c.err
	case <-ctx.Done():
		return -1, engine.ClusterFailed(errors.New("the command did not end: " + c.Output()))
	}
}

// Run runs the command to its end, and returns its exit code.
func (c *Command) Run(ctx context.Context, r *engine.Run, args ...string) (int, error) {
	if err := c.Start(ctx, r, args...); err != nil {
		return -1, err
	}
	return c.Wait(ctx)
}

// LogIn tries a key at every node, and measures as "accepted" whether the node lets it in. It waits
// a moment for the answer that is wanted.
func LogIn(ctx context.Context, r *engine.Run, name string, key workload.Identity, wanted bool) error {
	for _, n := range r.Cluster.Nodes() {
		var last error
		err := r.Until(ctx, noticeLimit, "answer of "+string(n.ID()), func(ctx context.Context) bool {
			var c *wire.Conn
			if c, last = wire.Connect(ctx, r.Env, n, key, name, 0); last == nil {
				last = c.Close()
			}
			return wanted && last == nil || !wanted && errors.Is(last, wire.ErrRefused)
		})
		if ctx.Err() != nil {
			return err
		}
		if last != nil && !errors.Is(last, wire.ErrRefused) {
			return engine.ClusterFailed(last)
		}
		r.Measure(name, "", map[string]any{"accepted": last == nil}, n.ID())
	}
	return nil
}

// Accepted demands that all three nodes let a login in, with 1, or none of them, with 0. LogIn
// measures it.
func Accepted(name string, want float64) check.Measured {
	return check.Measured{Names: []string{name}, Min: 3, Nodes: 3, Bounds: []check.Bound{check.Exactly("accepted", want)}}
}
