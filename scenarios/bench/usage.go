package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file measures the CPU time and memory of nodes and of one-off commands, for 'chaos bench --at-size'.

// usage is the resources that a process has used since it started.
type usage struct {
	cpu    time.Duration
	peakMB float64 // peak resident memory
	readMB float64 // data read from files and sockets
}

func usageOfNode(ctx context.Context, n cluster.Node) (usage, error) {
	state, err := n.State(ctx)
	if err != nil {
		return usage{}, err
	}
	if !state.Running {
		return usage{}, fmt.Errorf("%s has exited with code %d", n.ID(), state.ExitCode)
	}
	return usageOf(state.PID)
}

// usage returns the total CPU time of all nodes, and the highest peak memory of any node.
func (s *session) usage(ctx context.Context) (total usage, err error) {
	for _, n := range s.cluster.Nodes() {
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return usage{}, err
		}
		total.cpu += used.cpu
		total.peakMB = max(total.peakMB, used.peakMB)
	}
	return total, nil
}

// runCommand runs b's program to completion and returns its CPU time and peak memory. It polls for the peak
// memory, because the value that Linux reports at exit includes the parent's memory.
func (t *sizeRun) runCommand(ctx context.Context, b cluster.Build, args ...string) (used usage, err error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, b.Path, args...)
	cmd.Env = []string{"TMPDIR=" + t.dir}
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return used, err
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	began := time.Now()
	progress := time.Tick(progressEvery)
	for {
		now, _ := usageOf(cmd.Process.Pid) // fails once the process has exited
		used.peakMB = max(used.peakMB, now.peakMB)
		select {
		case <-time.After(settleEvery): // the poll interval
		case <-progress:
			t.Note("still running after %v", time.Since(began).Round(time.Second))
		case err := <-done:
			if err != nil {
				return used, fmt.Errorf("%s %s: %w: %s", b.Kind, args[0], err, bytes.TrimSpace(stderr.Bytes()))
			}
			used.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			return used, nil
		}
	}
}

// runAdminCommand runs a membershipd subcommand that connects to n as the session's user, the cluster's
// administrator.
func (t *sizeRun) runAdminCommand(ctx context.Context, s *session, n cluster.Node, args ...string) (usage, error) {
	key, ca := filepath.Join(t.dir, "admin.nk"), filepath.Join(t.dir, "ca.crt")
	seed, err := s.key.Seed()
	err = errors.Join(err, os.WriteFile(key, seed, 0o600),
		os.WriteFile(ca, s.cluster.(cluster.Secured).Trust().ClientRoots, 0o600))
	if err != nil {
		return usage{}, fmt.Errorf("write the credentials: %w", err)
	}
	args = append(args, "--server", n.Endpoints().Client, "--nkey-file", key, "--ca", ca)
	return t.runCommand(ctx, t.Membershipd, args...)
}
