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

// usage is what a process has used since its start.
type usage struct {
	processor time.Duration
	peakMB    float64 // resident
	readMB    float64 // from files and sockets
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

// usage has the processor time of all nodes, and the peak memory of the largest.
func (s *session) usage(ctx context.Context) (all usage, err error) {
	for _, n := range s.cluster.Nodes() {
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return usage{}, err
		}
		all.processor, all.peakMB = all.processor+used.processor, max(all.peakMB, used.peakMB)
	}
	return all, nil
}

// command runs a program to its end. It samples the peak memory, because the figure that Linux
// reports at the exit includes the memory of the parent.
func (t *trial) command(ctx context.Context, b cluster.Build, args ...string) (used usage, err error) {
	var complaint bytes.Buffer
	cmd := exec.CommandContext(ctx, b.Path, args...)
	cmd.Env, cmd.Stderr = []string{"TMPDIR=" + t.dir}, &complaint
	if err := cmd.Start(); err != nil {
		return used, err
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	began, progress := time.Now(), time.Tick(progressEvery)
	for {
		now, _ := usageOf(cmd.Process.Pid) // fails once it has exited
		used.peakMB = max(used.peakMB, now.peakMB)
		select {
		case <-time.After(settleEvery):
		case <-progress:
			t.Note("still running after %v", time.Since(began).Round(time.Second))
		case err := <-done:
			if err != nil {
				return used, fmt.Errorf("%s %s: %w: %s", b.Kind, args[0], err, bytes.TrimSpace(complaint.Bytes()))
			}
			used.processor = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
			return used, nil
		}
	}
}

// administer runs a command of membershipd that connects to n as the session's user.
func (t *trial) administer(ctx context.Context, s *session, n cluster.Node, args ...string) (usage, error) {
	key, ca := filepath.Join(t.dir, "admin.nk"), filepath.Join(t.dir, "ca.crt")
	seed, err := s.key.Seed()
	err = errors.Join(err, os.WriteFile(key, seed, 0o600),
		os.WriteFile(ca, s.cluster.(cluster.Secured).Trust().ClientRoots, 0o600))
	if err != nil {
		return usage{}, fmt.Errorf("write the credentials: %w", err)
	}
	args = append(args, "--server", n.Endpoints().Client, "--nkey-file", key, "--ca", ca)
	return t.command(ctx, t.Membershipd, args...)
}
