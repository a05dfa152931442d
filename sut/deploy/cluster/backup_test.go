//go:build long

package cluster_test

import (
	"bytes"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

func (s site) backupArgs(more ...string) []string {
	out := filepath.Join(s.dir, "backup")
	return append([]string{"backup", "--nodes", s.nodes, "--out", out, "--wait", "5", "--yes"}, more...)
}

func (s site) restoreArgs() []string {
	return []string{"restore", "--nodes", s.nodes, "--from", filepath.Join(s.dir, "backup"), "--wait", "5", "--yes"}
}

func TestBackupChecksAllHostsBeforeItStopsOne(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		file, why string
		args      []string
	}{
		"dead host":                 {"dead", "n2 cannot be backed up", nil},
		"unhealthy node":            {"unhealthy", "n2 is not healthy: no quorum", nil},
		"one node beside a dead":    {"dead", "n2 cannot be backed up", []string{"--node", "n1"}},
		"one node beside a sick":    {"unhealthy", "n2 is not healthy", []string{"--node", "n3"}},
		"one node beside a stopped": {"", "n2 is stopped", []string{"--node", "n1"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			if c.file == "" {
				s.remove(1, "active")
			} else {
				s.write(s.at(1, c.file), "", 0o600)
			}
			out, code := s.run("backup-cluster.sh", s.backupArgs(c.args...)...)
			if code == 0 || !strings.Contains(out, c.why) {
				t.Errorf("exit code %d, want %q:\n%s", code, c.why, out)
			}
			for i := range s.hosts {
				if s.stopped(i) {
					t.Errorf("n%d was stopped", i+1)
				}
			}
		})
	}
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.remove(1, "active") // somebody stopped it for a reason
	s.must("backup-cluster.sh", s.backupArgs()...)
	if s.running() != "n1 n3" {
		t.Errorf("after the backup %s run", s.running())
	}
	for i := range s.hosts {
		s.write(s.at(i, "var/lib/unibus/data/jetstream"), "later", 0o600)
	}
	s.must("backup-cluster.sh", s.restoreArgs()...)
	if s.running() != "n1 n2 n3" {
		t.Errorf("after the restore %s run", s.running())
	}
	for i, h := range s.hosts {
		if got := s.store(i); got != "old store of "+h {
			t.Errorf("n%d has %q", i+1, got)
		}
		if id := s.read(s.at(i, "var/lib/unibus/data/node.json")); id != h {
			t.Errorf("n%d has the node.json %q", i+1, id)
		}
		kept, _ := filepath.Glob(s.at(i, "var/lib/unibus/data.before-*/jetstream"))
		if len(kept) != 1 || s.read(kept[0]) != "later" {
			t.Errorf("n%d kept %q of its previous store", i+1, kept)
		}
	}
}

// TestFailuresStartNodesAgain: whatever happens, the nodes that answer run afterwards, all with the
// store that they had before.
func TestFailuresStartNodesAgain(t *testing.T) {
	t.Parallel()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // under nohup the script would ignore it, too
	for name, c := range map[string]struct {
		restore       bool
		pattern, what string // the fault on n2
		signal        syscall.Signal
		running, says string
	}{
		"stop fails":              {false, "systemctl stop", "fail", 0, "n1 n2 n3", "cannot stop n2"},
		"host dies at the stop":   {false, "systemctl stop", "die", 0, "n1 n3", "cannot stop n2"},
		"archive fails":           {false, "-czf", "fail", 0, "n1 n2 n3", "cannot archive n2"},
		"Ctrl-C":                  {false, "-czf", "hang", syscall.SIGINT, "n1 n2 n3", "Starting the nodes"},
		"terminal closed":         {false, "-czf", "hang", syscall.SIGHUP, "n1 n2 n3", "Starting the nodes"},
		"unpacking fails":         {true, "-xzf", "fail", 0, "n1 n2 n3", "cannot unpack"},
		"Ctrl-C while unpacking":  {true, "-xzf", "hang", syscall.SIGINT, "n1 n2 n3", ""},
		"exchange fails":          {true, "cp -p", "fail", 0, "n1 n2 n3", "cannot exchange the store of n2"},
		"host dies at the switch": {true, "mv -T", "die", 0, "n1 n3", "n2 may have its previous store or the restored one"},
		"start fails":             {false, "systemctl start", "die", 0, "n1 n3", "Cannot start n2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			args := s.backupArgs()
			if c.restore {
				s.must("backup-cluster.sh", args...)
				args = s.restoreArgs()
				for i := range s.hosts {
					s.write(s.at(i, "var/lib/unibus/data/jetstream"), "later", 0o600)
				}
			}
			s.fault(1, c.pattern, c.what)
			out, code := s.interrupted(c.signal, args...)
			if code == 0 || !strings.Contains(out, c.says) {
				t.Errorf("exit code %d, want %q:\n%s", code, c.says, out)
			}
			if s.running() != c.running {
				t.Errorf("%s run, want %s:\n%s", s.running(), c.running, out)
			}
			for i, h := range s.hosts {
				want := "old store of " + h
				if c.restore {
					want = "later"
				}
				if got := s.store(i); got != want && !s.has(i, "dead") {
					t.Errorf("n%d has %q, want %q", i+1, got, want)
				}
			}
			left, _ := filepath.Glob(filepath.Join(s.dir, "backup*"))
			var want []string
			if c.restore || name == "start fails" {
				want = []string{filepath.Join(s.dir, "backup")}
			}
			if !slices.Equal(left, want) {
				t.Errorf("the script left %q, want %q", left, want)
			}
		})
	}
}

// interrupted runs the script like a terminal. It sends the signal to the terminal's process group
// once n2 hangs.
func (s site) interrupted(signal syscall.Signal, args ...string) (string, int) {
	s.t.Helper()
	if signal == 0 {
		return s.run("backup-cluster.sh", args...)
	}
	cmd := exec.CommandContext(s.t.Context(), "./backup-cluster.sh", args...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(s.dir, "bin")+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, 5*time.Second
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !s.has(1, "hangs") {
		select {
		case <-s.t.Context().Done():
			s.t.Fatal("the script did not reach n2")
		case <-tick.C:
		}
	}
	if err := syscall.Kill(-cmd.Process.Pid, signal); err != nil {
		s.t.Fatal(err)
	}
	_ = cmd.Wait() // the exit code tells
	return out.String(), cmd.ProcessState.ExitCode()
}
