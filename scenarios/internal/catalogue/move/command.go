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
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs "membershipd move" for the scenario "move". The command copies streams from a plain nats-server
// cluster to membershipd (direction "in") or back ("out"). The scenario freezes or kills it partway, to test that a
// move survives faults.

// An action is the body of a scenario step. It wraps an error in engine.ClusterFailed to blame the system under test
// rather than the harness.
type action = func(context.Context, *engine.Run) error

// command is a running "membershipd move" process. The scenario freezes it at a chosen line of its progress output,
// so that a fault hits a known stage of the move.
type command struct {
	*exec.Cmd
	cancel   context.CancelFunc
	progress *bufio.Scanner  // reads standard error
	log      strings.Builder // the progress lines read so far
	result   bytes.Buffer    // standard output
}

// readUntil reads progress lines until one ends in suffix. It returns false if the output ends first.
func (c *command) readUntil(suffix string) bool {
	for c.progress.Scan() {
		line := c.progress.Text()
		c.log.WriteString(line + "\n")
		if strings.HasSuffix(line, suffix) {
			return true
		}
	}
	return false
}

func (c *command) kill() {
	c.cancel()
	_ = c.Wait() // fails if the process was killed or was already waited for
}

// loginFlags writes the credentials for both clusters to s.dir, and returns the flags that pass them to the
// command.
func (s *migration) loginFlags(ctx context.Context, r *engine.Run) ([]string, error) {
	flags, err := operator.Login(ctx, r, s.dir)
	if err != nil {
		return nil, err
	}
	// s.plain is the nats-server cluster.
	plain, err := (&workload.Env{Cluster: s.plain, Identity: r.Env.Identity}).Login()
	if err != nil {
		return nil, err
	}
	keyFile := filepath.Join(s.dir, "plain.nk")
	if err := os.WriteFile(keyFile, plain.Seed, 0o600); err != nil {
		return nil, err
	}
	caFile := filepath.Join(s.dir, "plain.crt")
	if err := os.WriteFile(caFile, plain.Authorities, 0o600); err != nil {
		return nil, err
	}
	flags = append(flags, "--nats-server", strings.Join(plain.Servers, ","), "--nats-nkey", keyFile)
	if len(plain.Authorities) > 0 {
		flags = append(flags, "--nats-tlsca", caFile)
	}
	return flags, nil
}

// freezeAt returns an action that starts a move and sends it SIGSTOP once it prints a progress line that ends in
// line.
func (s *migration) freezeAt(direction, line string) action {
	return func(ctx context.Context, r *engine.Run) error {
		flags, err := s.loginFlags(ctx, r)
		if err != nil {
			return err
		}
		c := &command{}
		ctx, c.cancel = context.WithTimeout(ctx, timeout)
		// --replace deletes the copies that an earlier move left at the target. --ack-wait limits the wait for pending
		// acks.
		c.Cmd = exec.CommandContext(ctx, r.Build.Path,
			append([]string{"move", direction, "--replace", "--json", "--ack-wait", "3s"}, flags...)...)
		c.Stdout = &c.result
		c.Env = []string{"TMPDIR=" + s.dir}
		s.command = c
		stderr, err := c.StderrPipe()
		if err != nil {
			return err
		}
		if err := c.Start(); err != nil {
			return err
		}
		c.progress = bufio.NewScanner(stderr)
		if !c.readUntil(line) {
			return engine.ClusterFailed(fmt.Errorf("membershipd move exited before it printed %q: %s", line, &c.log))
		}
		return c.Process.Signal(cluster.SIGSTOP)
	}
}

// killAt is like freezeAt, but kills the command at that line.
func (s *migration) killAt(direction, line string) action {
	return func(ctx context.Context, r *engine.Run) error {
		if err := s.freezeAt(direction, line)(ctx, r); err != nil {
			return err
		}
		s.command.kill()
		return nil
	}
}

func (s *migration) resume(context.Context, *engine.Run) error {
	return s.command.Process.Signal(cluster.SIGCONT)
}

// waitForMove returns an action that waits for the command to finish and records its result. If the command reports
// that the pull consumer will get acknowledged messages again, the action sets a mark that allows those
// redeliveries.
func (s *migration) waitForMove(direction string) action {
	return func(_ context.Context, r *engine.Run) error {
		c := s.command
		defer c.cancel()
		c.readUntil("\n") // never matches, so this reads to the end
		var result struct {
			Streams []struct{} `json:"streams"`
			Pause   float64    `json:"pause_seconds"`
		}
		if err := errors.Join(c.Wait(), json.Unmarshal(c.result.Bytes(), &result)); err != nil {
			return engine.ClusterFailed(fmt.Errorf("%w: %s", err, &c.log))
		}
		// The command reports the redeliveries only in a sentence, so search its output for the beginning of that
		// sentence.
		if strings.Contains(c.result.String(), traffic.OrdersStream+"/"+workload.Durable+wording.MoveRedelivers) {
			r.Rec.Mark(rewoundPrefix + direction)
		}
		r.Measure("move "+direction, c.log.String()+c.result.String(),
			map[string]any{"streams": len(result.Streams), "pause_seconds": result.Pause})
		return nil
	}
}
