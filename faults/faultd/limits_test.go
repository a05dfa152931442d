//go:build linux

package faultd_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/unibus/unibus/faults/faultd"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// groupsDir is where the control groups of the machine under the test are.
const groupsDir = "/sys/fs/cgroup"

// roleOpener is a process that opens a file again and again, and prints whether that worked.
const roleOpener = "opener"

// playOpener takes the daemon's name only once it runs: a program that may open no files cannot
// even load its libraries.
func playOpener() {
	if err := os.WriteFile("/proc/self/comm", []byte(os.Getenv(daemonEnv)), 0); err != nil {
		panic(err)
	}
	for range time.Tick(10 * time.Millisecond) {
		f, err := os.Open(os.DevNull)
		if err != nil {
			_, _ = os.Stdout.WriteString("refused\n")
			continue
		}
		_ = f.Close()
		_, _ = os.Stdout.WriteString("opened\n")
	}
}

type opener struct {
	cmd   *exec.Cmd
	lines *bufio.Scanner
}

func openFiles(t *testing.T, name string) *opener {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), roleEnv+"="+roleOpener, daemonEnv+"="+name)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return &opener{cmd: cmd, lines: bufio.NewScanner(out)}
}

// prints waits until the process prints that word three times in a row.
func (o *opener) prints(t *testing.T, word string) {
	t.Helper()
	eventually(t, callBound, "the process prints "+word, func() bool {
		for range 3 {
			if !o.lines.Scan() {
				t.Fatalf("the process has ended: %v", o.lines.Err())
			}
			if o.lines.Text() != word {
				return false
			}
		}
		return true
	})
}

// busy starts a daemon that uses a whole processor, in a control group of its own.
func busy(t *testing.T, name string) *told {
	t.Helper()
	p := tellTime(t, name, busyEnv+"=1")
	confined(t, "cpu", name, p.cmd)
	go func() { // reads the output: a process with a full pipe is not busy
		for p.lines.Scan() {
		}
	}()
	return p
}

// confined moves a process into a new control group.
func confined(t *testing.T, controller, name string, cmd *exec.Cmd) (dir string) {
	t.Helper()
	dir = filepath.Join(groupsDir, controller)
	if _, err := os.Stat(filepath.Join(groupsDir, "cgroup.controllers")); err == nil {
		dir = groupsDir
	}
	dir = filepath.Join(dir, fmt.Sprintf("unibus-test-%s-%d", name, cmd.Process.Pid))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Skipf("cannot make a control group: %v", err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		eventually(t, callBound, "the control group can be removed", func() bool { return os.Remove(dir) == nil })
	})
	if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(cmd.Process.Pid)), 0o600); err != nil {
		t.Skipf("cannot move a process into a control group: %v", err)
	}
	return dir
}

// keepRenewed renews the leases until the test ends.
func keepRenewed(t *testing.T, c *client) {
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(agent.Lease / 8)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				_ = c.call(agent.Renew, nil, nil) // the test renews too, and checks the result
			}
		}
	}()
	t.Cleanup(func() { close(stop); <-done })
}

func readLimit(t *testing.T, c *client, r agent.Resource) (s agent.LimitState) {
	t.Helper()
	if err := c.call(agent.ReadLimit, agent.ResourceParams{Resource: r}, &s); err != nil {
		var e *agent.Error
		if errors.As(err, &e) && e.Code == agent.CodeUnsupported {
			t.Skip(e.Text)
		}
		t.Fatal(err)
	}
	return s
}

func setLimit(t *testing.T, c *client, r agent.Resource, limit uint64) (s agent.LimitState) {
	t.Helper()
	if err := c.call(agent.SetLimit, agent.LimitParams{Resource: r, Limit: limit}, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

// clearLimit checks that the limit is as it was before.
func clearLimit(t *testing.T, c *client, r agent.Resource, before uint64) {
	t.Helper()
	var s agent.LimitState
	if err := c.call(agent.ClearLimit, agent.ResourceParams{Resource: r}, &s); err != nil || s.Limit != before ||
		s.InForce {
		t.Errorf("after it was cleared: %+v, %v", s, err)
	}
}

// The daemon is throttled, its next life too, and nothing stays after the limit is cleared.
func TestCPULimit(t *testing.T) {
	t.Parallel()
	const limit = 50
	name := daemonName("cpu")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}, Cgroups: groupsDir})
	p := busy(t, name)
	if s := readLimit(t, c, agent.CPU); s.Limit != agent.Unlimited || s.InForce {
		t.Fatalf("before: %+v", s)
	}
	s := setLimit(t, c, agent.CPU, limit)
	if s.Limit != limit || !s.InForce || s.Remaining <= 0 {
		t.Errorf("right after: %+v", s)
	}
	keepRenewed(t, c)
	eventually(t, callBound, "the daemon is throttled",
		func() bool { return readLimit(t, c, agent.CPU).Refused > s.Refused })
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	if s := readLimit(t, c, agent.CPU); s.InForce || !s.Ended {
		t.Errorf("without a daemon: %+v", s)
	}
	if err := c.call(agent.Renew, nil, nil); err != nil {
		t.Fatalf("renew while the daemon is down: %v", err)
	}
	busy(t, name)
	if err := c.call(agent.Renew, nil, nil); err != nil {
		t.Fatal(err)
	}
	if s := readLimit(t, c, agent.CPU); s.Limit != limit || !s.InForce {
		t.Errorf("in the next life: %+v", s)
	}
	clearLimit(t, c, agent.CPU, agent.Unlimited)
}

// The process can open nothing more, its next life neither, and all is as before once the limit is
// cleared.
func TestOutOfDescriptors(t *testing.T) {
	t.Parallel()
	name := daemonName("fds")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}})
	p := openFiles(t, name)
	p.prints(t, "opened")
	before := readLimit(t, c, agent.Descriptors)
	if before.InForce || before.Free == 0 || before.Used == 0 {
		t.Fatalf("before: %+v", before)
	}
	if s := setLimit(t, c, agent.Descriptors, 0); !s.InForce || s.Limit >= before.Limit {
		t.Errorf("right after: %+v", s)
	}
	keepRenewed(t, c)
	p.prints(t, "refused")
	eventually(t, callBound, "nothing is free", func() bool { return readLimit(t, c, agent.Descriptors).Free == 0 })
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	if s := readLimit(t, c, agent.Descriptors); !s.Ended || s.InForce || s.Used != 0 {
		t.Errorf("without a daemon: %+v", s)
	}
	next := openFiles(t, name)
	next.prints(t, "refused")
	clearLimit(t, c, agent.Descriptors, before.Limit)
	next.prints(t, "opened")
}

// The control group takes no more threads, and as many as before once the limit is cleared.
func TestOutOfThreads(t *testing.T) {
	t.Parallel()
	name := daemonName("thr")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}, Cgroups: groupsDir})
	p := openFiles(t, name)
	p.prints(t, "opened")
	group := confined(t, "pids", name, p.cmd)
	before := readLimit(t, c, agent.Threads)
	if before.InForce || before.Free == 0 || before.Used == 0 {
		t.Fatalf("before: %+v", before)
	}
	if s := setLimit(t, c, agent.Threads, 0); !s.InForce || s.Free != 0 || s.Limit != before.Used {
		t.Errorf("right after: %+v, before %+v", s, before)
	}
	keepRenewed(t, c)
	// A shell in the group needs a second process.
	sh := exec.Command("/bin/sh", "-c", "echo $$ > "+group+"/cgroup.procs; /bin/true || echo refused")
	if out, _ := sh.CombinedOutput(); readLimit(t, c, agent.Threads).Refused == 0 {
		t.Errorf("the kernel refused nothing: %s", out)
	}
	clearLimit(t, c, agent.Threads, before.Limit)
}

func TestLimitsAreRefused(t *testing.T) {
	name := daemonName("lix")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}, Cgroups: groupsDir})
	none := inProcess(t, &faultd.Server{Daemon: []string{name}})
	refused := func(c *client, p agent.LimitParams, want agent.Code) {
		t.Helper()
		var e *agent.Error
		if err := c.call(agent.SetLimit, p, nil); !errors.As(err, &e) || e.Code != want {
			t.Errorf("%+v: %v, want %s", p, err, want)
		}
	}
	cpu := agent.LimitParams{Resource: agent.CPU, Limit: 1000}
	refused(c, agent.LimitParams{Resource: "hats"}, agent.CodeBadRequest)
	for _, n := range []uint64{0, 1, 1e12} {
		refused(c, agent.LimitParams{Resource: agent.CPU, Limit: n}, agent.CodeBadRequest)
	}
	for _, p := range []agent.LimitParams{cpu, {Resource: agent.Descriptors}, {Resource: agent.Threads}} {
		refused(c, p, agent.CodeNotRunning)
	}
	daemonProcess(t, name) // in the control group of the test, as the agent is
	refused(c, cpu, agent.CodeUnsupported)
	refused(none, cpu, agent.CodeUnsupported)
	refused(none, agent.LimitParams{Resource: agent.Threads}, agent.CodeUnsupported)
}
