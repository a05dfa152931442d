package move

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/operator"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

type action = func(context.Context, *engine.Run) error

// command is a running "membershipd move". It can be frozen, so that a fault meets a chosen stage.
type command struct {
	*exec.Cmd
	cancel   context.CancelFunc
	progress *bufio.Scanner
	log      strings.Builder
	result   bytes.Buffer
}

// readUntil reports whether the command prints a line with this end.
func (c *command) readUntil(end string) bool {
	for c.progress.Scan() {
		if c.log.WriteString(c.progress.Text() + "\n"); strings.HasSuffix(c.progress.Text(), end) {
			return true
		}
	}
	return false
}

func (c *command) kill() {
	c.cancel()
	_ = c.Wait() // it was killed, or had ended
}

// login returns the flags that reach both clusters.
func (s *sites) login(ctx context.Context, r *engine.Run) ([]string, error) {
	flags, err1 := operator.Login(ctx, r, s.dir)
	plain, err2 := (&workload.Env{Cluster: s.plain, Identity: r.Env.Identity}).Login()
	key, ca := filepath.Join(s.dir, "plain.nk"), filepath.Join(s.dir, "plain.crt")
	flags = append(flags, "--nats-server", strings.Join(plain.Servers, ","), "--nats-nkey", key)
	if len(plain.Authorities) > 0 {
		flags = append(flags, "--nats-tlsca", ca)
	}
	return flags, errors.Join(err1, err2, os.WriteFile(key, plain.Seed, 0o600),
		os.WriteFile(ca, plain.Authorities, 0o600))
}

func (s *sites) freezeAt(direction, line string) action {
	return func(ctx context.Context, r *engine.Run) error {
		flags, err := s.login(ctx, r)
		if err != nil {
			return err
		}
		c := &command{}
		ctx, c.cancel = context.WithTimeout(ctx, limit)
		c.Cmd = exec.CommandContext(ctx, r.Build.Path,
			append([]string{"move", direction, "--replace", "--json", "--ack-wait", "3s"}, flags...)...)
		s.command, c.Stdout, c.Env = c, &c.result, []string{"TMPDIR=" + s.dir}
		stderr, err := c.StderrPipe()
		if err := errors.Join(err, c.Start()); err != nil {
			return err
		}
		if c.progress = bufio.NewScanner(stderr); !c.readUntil(line) {
			return engine.ClusterFailed(fmt.Errorf("the move ended early: %s", &c.log))
		}
		return c.Process.Signal(cluster.SIGSTOP)
	}
}

func (s *sites) killAt(direction, line string) action {
	return func(ctx context.Context, r *engine.Run) error {
		err := s.freezeAt(direction, line)(ctx, r)
		if err == nil {
			s.command.kill()
		}
		return err
	}
}

func (s *sites) thaw(context.Context, *engine.Run) error {
	return s.command.Process.Signal(cluster.SIGCONT)
}

func (s *sites) await(direction string) action {
	return func(_ context.Context, r *engine.Run) error {
		c := s.command
		defer c.cancel()
		c.readUntil("\n") // no line ends so
		var result struct {
			Streams []struct{} `json:"streams"`
			Pause   float64    `json:"pause_seconds"`
		}
		if err := errors.Join(c.Wait(), json.Unmarshal(c.result.Bytes(), &result)); err != nil {
			return engine.ClusterFailed(fmt.Errorf("%w: %s", err, &c.log))
		}
		if strings.Contains(c.result.String(), traffic.OrdersStream+"/"+workload.Durable+": gets acknowledged") {
			r.Rec.Mark(rewound + direction)
		}
		r.Measure("move "+direction, c.log.String()+c.result.String(),
			map[string]any{"streams": len(result.Streams), "pause_seconds": result.Pause})
		return nil
	}
}
