//go:build linux

package faultd

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

func TestFindGroup(t *testing.T) {
	v1 := []procfs.Cgroup{{HierarchyID: 3, Controllers: []string{"cpuset"}, Path: "/docker/c"},
		{HierarchyID: 2, Controllers: []string{"cpu", "cpuacct"}, Path: "/docker/b"}, {Path: "/docker/z"}}
	for _, tc := range []struct {
		name   string
		groups []procfs.Cgroup
		path   string
		v2, ok bool
	}{
		{"version 1, with another controller", v1, "/docker/b", false, true},
		{"version 2", v1[2:], "/docker/z", true, true},
		{"version 2, for a controller that version 1 lacks", []procfs.Cgroup{v1[0], v1[2]}, "/docker/z", true, true},
		{"neither", v1[:1], "", false, false},
	} {
		if path, v2, ok := findGroup(tc.groups, "cpu"); path != tc.path || v2 != tc.v2 || ok != tc.ok {
			t.Errorf("%s: %q, %v, %v", tc.name, path, v2, ok)
		}
	}
}

func TestParseQuota(t *testing.T) {
	for in, want := range map[string]uint64{
		"-1": agent.Unlimited, "5000": 50, "max 100000": agent.Unlimited, "5000 100000": 50, "10000 20000": 500,
		"": agent.Unlimited,
	} {
		if got := parseQuota(in); got != want {
			t.Errorf("%q: %d, want %d", in, got, want)
		}
	}
}

func TestParseThrottled(t *testing.T) {
	if n := parseThrottled("usage_usec 7\nnr_periods 12\nnr_throttled 5\nthrottled_time 99\nodd\n"); n != 5 {
		t.Errorf("%d", n)
	}
}

// TestLateRenewal: an expired fault is not renewed, even if the renewal is the first to notice.
func TestLateRenewal(t *testing.T) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		t.Fatal(err)
	}
	none := processes{proc: proc} // without a name, no process is the daemon
	for _, tc := range []struct {
		name   string
		expiry time.Time
		kept   bool
	}{{"late", time.Now().Add(-time.Millisecond), false}, {"in time", time.Now().Add(time.Minute), true}} {
		for _, r := range []agent.Resource{agent.CPU, agent.Descriptors, agent.Threads} {
			l := newLimits(none, "")
			l.held[r] = &limit{want: 50, expiry: tc.expiry}
			if err := l.renew(); err != nil || (l.held[r] != nil) != tc.kept {
				t.Errorf("%s: %s %+v, %v", tc.name, r, l.held, err)
			}
		}
		c := &clock{proc: none, want: agent.ClockSkew{OffsetSeconds: 5}, expiry: tc.expiry}
		if err := c.renew(); err != nil || (c.want != agent.ClockSkew{}) != tc.kept {
			t.Errorf("%s: clock %+v, %v", tc.name, c.want, err)
		}
		if s, err := c.read(t.Context(), agent.None{}); err != nil || s.Applied {
			t.Errorf("%s: clock %+v, %v", tc.name, s, err)
		}
	}
}

func TestAnExitingProcessHasNoGroup(t *testing.T) {
	child := exec.CommandContext(t.Context(), "true")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = child.Wait() }()
	if err := unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if _, _, err := daemonGroup("/sys/fs/cgroup", child.Process.Pid, "pids"); !errors.Is(err, errNotRunning) {
		t.Errorf("got %v", err)
	}
}

// exiting is a resource of a daemon that has begun to exit.
type exiting struct{}

func (exiting) read(int) (usage, error) { return usage{}, errNotRunning }
func (exiting) limit(int, uint64) error { return errNotRunning }

func TestHealingWhileTheDaemonExits(t *testing.T) {
	root := t.TempDir()
	if err := os.Symlink(fmt.Sprint("/proc/", os.Getppid()), fmt.Sprint(root, "/", os.Getppid())); err != nil {
		t.Fatal(err)
	}
	proc, err := procfs.NewFS(root)
	if err != nil {
		t.Fatal(err)
	}
	daemon := processes{proc: proc}
	parent, err := daemon.stat(os.Getppid())
	if err != nil {
		t.Fatal(err)
	}
	daemon.names = []string{parent.Comm}
	p, err := daemon.running()
	if err != nil {
		t.Fatal(err)
	}
	l := newLimits(daemon, "")
	l.resources[agent.Threads], l.held[agent.Threads] = exiting{}, &limit{process: p}
	if err := l.lift(agent.Threads); err != nil {
		t.Errorf("lift: %v", err)
	}
	if s, err := l.state(agent.Threads, exiting{}); err != nil || s.InForce {
		t.Errorf("the state is %+v, %v", s, err)
	}
}
