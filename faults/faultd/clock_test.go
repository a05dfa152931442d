//go:build linux && amd64

package faultd_test

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/faults/faultd"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// fresh returns a reading from after the call. Older ones may still be in the pipe.
func (p *told) fresh(t *testing.T) (ahead, monotonic time.Duration) {
	t.Helper()
	called := kernelClock(unix.CLOCK_MONOTONIC)
	for {
		if ahead, monotonic = p.next(t); monotonic >= called {
			return ahead, monotonic
		}
	}
}

// until reads until the clock is ahead by about want.
func (p *told) until(t *testing.T, want int64) {
	t.Helper()
	deadline := time.Now().Add(callBound)
	for {
		ahead, _ := p.next(t)
		if (ahead - time.Duration(want)*time.Second).Abs() < time.Second {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the clock is %v ahead, want %d s", ahead, want)
		}
	}
}

// The clock of a running static Go program changes at once, in both directions, and its monotonic
// clock does not. It is right again after healing, and without renewals.
func TestClockOfARunningProcess(t *testing.T) {
	t.Parallel()
	name := daemonName("clk")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}})
	p := tellTime(t, name)
	for _, offset := range []int64{3600, -3600, 86400} {
		var r agent.ClockState
		if err := c.call(agent.SetClock, agent.ClockSkew{OffsetSeconds: offset}, &r); err != nil {
			var e *agent.Error
			if errors.As(err, &e) && e.Code == agent.CodeUnsupported {
				t.Skip(e.Text)
			}
			t.Fatal(err)
		}
		if !r.Applied || r.OffsetSeconds != offset {
			t.Errorf("%+v", r)
		}
		_, before := p.fresh(t)
		p.until(t, offset)
		if _, after := p.next(t); after < before || after-before > 10*time.Second {
			t.Errorf("the monotonic clock went from %v to %v", before, after)
		}
	}
	if err := c.call(agent.SetClock, agent.ClockSkew{}, nil); err != nil {
		t.Fatal(err)
	}
	p.until(t, 0)
	if err := c.call(agent.SetClock, agent.ClockSkew{OffsetSeconds: 500}, nil); err != nil {
		t.Fatal(err)
	}
	p.until(t, 500)
	p.until(t, 0) // without renewals
	var r agent.ClockState
	if err := c.call(agent.ReadClock, nil, &r); err != nil || r.Applied {
		t.Errorf("after the lease: %+v, %v", r, err)
	}
	if err := c.call(agent.Renew, nil, nil); err != nil { // too late
		t.Fatal(err)
	}
	staysRight(t, c, p)
}

// staysRight fails the test if an expired skew comes back.
func staysRight(t *testing.T, c *client, p *told) {
	t.Helper()
	_, began := p.fresh(t)
	for {
		ahead, now := p.next(t)
		if ahead.Abs() > time.Second {
			t.Fatalf("a late renewal brought the fault back: the clock is %v ahead", ahead)
		}
		if now-began > time.Second {
			break
		}
	}
	var r agent.ClockState
	if err := c.call(agent.ReadClock, nil, &r); err != nil || r != (agent.ClockState{}) {
		t.Errorf("after a late renewal: %+v, %v", r, err)
	}
}

// A restarted daemon has the wrong clock too, unless the lease has expired.
func TestClockFollowsTheDaemon(t *testing.T) {
	t.Parallel()
	name := daemonName("clf")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}})
	p := tellTime(t, name)
	mustClock(t, c, agent.ClockSkew{OffsetSeconds: 1000})
	p.until(t, 1000)
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
	if err := c.call(agent.Renew, nil, nil); err != nil {
		t.Fatalf("renew while the daemon is down: %v", err)
	}
	next := tellTime(t, name)
	next.right = byOurs() // its first reading may already be wrong
	next.until(t, 1000)
	_ = next.cmd.Process.Kill()
	_ = next.cmd.Wait()
	<-time.After(agent.Lease + time.Second)
	last := tellTime(t, name)
	last.right = byOurs()
	for {
		ahead, now := last.next(t)
		if ahead.Abs() > time.Second {
			t.Fatalf("nobody renews, and the clock is %v ahead", ahead)
		}
		if now-last.first > time.Second {
			break
		}
	}
}

// byOurs returns the offset between the kernel's clocks, which are right.
func byOurs() time.Duration {
	return kernelClock(unix.CLOCK_REALTIME) - kernelClock(unix.CLOCK_MONOTONIC)
}

// mustClock sets a skew, and skips the test if that is not supported.
func mustClock(t *testing.T, c *client, p agent.ClockSkew) {
	t.Helper()
	err := c.call(agent.SetClock, p, nil)
	var e *agent.Error
	if errors.As(err, &e) && e.Code == agent.CodeUnsupported {
		t.Skip(e.Text)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A strobe goes through its four quarters in order and does not stay too long in any of them.
func TestClockStrobes(t *testing.T) {
	t.Parallel()
	name := daemonName("cls")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}})
	p := tellTime(t, name)
	const period = 200 * time.Millisecond
	mustClock(t, c, agent.ClockSkew{SwingMS: 7000, PeriodMS: period.Milliseconds()})
	_, began := p.fresh(t)
	turns, last, before, since := 0, 0, 0, began // last and before are 0 if they are not known
	seen := time.Duration(0)                     // without gaps in the readings
	for now := began; seen <= 10*period; {
		ahead, at := p.next(t)
		if at-now > period/2 { // the process did not run, and may have missed a turn
			last, before, since = 0, 0, at
		} else {
			seen += at - now
		}
		now = at
		switch q := int((ahead + 14*time.Second + time.Second/2) / time.Second); {
		case q != 7 && q != 14 && q != 21:
			t.Fatalf("the clock is %v ahead", ahead)
		case q == last && now-since > 2*period:
			t.Fatalf("the clock is %v ahead for more than %v", ahead, now-since)
		case q == last:
		case last != 0 && (last == 14) == (q == 14) || before != 0 && q != 14 && q == before:
			t.Fatalf("turn %d: from %d and %d to %d", turns, before, last, q)
		default:
			turns, last, before, since = turns+1, q, last, now
		}
		if now-began > 100*period {
			t.Fatalf("of a hundred periods the process has told %v", seen)
		}
	}
	if turns < 9 {
		t.Errorf("%d turns in ten periods", turns)
	}
	mustClock(t, c, agent.ClockSkew{})
	for began := since; ; {
		ahead, now := p.next(t)
		if ahead.Abs() < time.Second/10 && now-began < period {
			continue
		} else if ahead.Abs() > time.Second/10 {
			began = now
		} else if now-began > 5*period {
			break
		}
	}
}

// A drifting clock is wrong as the model says, fast or slow, and with an offset.
func TestClockDrifts(t *testing.T) {
	t.Parallel()
	name := daemonName("cld")
	c := inProcess(t, &faultd.Server{Daemon: []string{name}})
	p := tellTime(t, name)
	for _, want := range []agent.ClockSkew{{DriftPPM: 500_000}, {DriftPPM: -250_000},
		{DriftPPM: 100_000, OffsetSeconds: 100}} {
		mustClock(t, c, want)
		a0, m0 := p.fresh(t)
		for a, m := a0, m0; m-m0 < 1500*time.Millisecond; a, m = p.next(t) {
			if model := a0 + want.Ahead(m-m0) - want.Ahead(0); (a - model).Abs() > 20*time.Millisecond {
				t.Fatalf("%+v: %v later the clock is %v ahead, want %v", want, m-m0, a, model)
			}
		}
		if off := a0 - want.Ahead(0); off.Abs() > 2*time.Second {
			t.Errorf("%+v: at its begin the clock was %v ahead", want, a0)
		}
	}
}

// If the agent is killed or frozen, any clock is right again after the lease.
func TestClockHealsWithoutAnAgent(t *testing.T) {
	for name, sig := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			daemon := daemonName("c" + name[:1])
			a, c := agentProcess(t, daemon)
			p := tellTime(t, daemon)
			mustClock(t, c, agent.ClockSkew{OffsetSeconds: 1000, DriftPPM: 100_000, SwingMS: 7000, PeriodMS: 100})
			for {
				if ahead, _ := p.next(t); ahead > 900*time.Second {
					break
				}
			}
			if err := a.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
			_, at := p.fresh(t)
			last := at
			for {
				ahead, now := p.next(t)
				if ahead.Abs() > 20*time.Millisecond {
					last = now
				}
				if now-at > 2*agent.Lease {
					break
				}
			}
			if last-at > agent.Lease {
				t.Errorf("wrong until %v after the agent's end, want %v", last-at, agent.Lease)
			}
		})
	}
}

// agentProcess starts an agent in a process of its own.
func agentProcess(t *testing.T, daemon string) (*exec.Cmd, *client) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), roleEnv+"="+roleAgent, daemonEnv+"="+daemon)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return cmd, newClient(in, out)
}

func TestClockBounds(t *testing.T) {
	c := inProcess(t, &faultd.Server{Daemon: []string{daemonName("none")}})
	for _, p := range []agent.ClockSkew{
		{OffsetSeconds: 1 << 40}, {OffsetSeconds: -1 << 40}, {DriftPPM: 1_000_001}, {DriftPPM: -1_000_001}, {SwingMS: 5},
		{PeriodMS: 5}, {SwingMS: -1, PeriodMS: 5},
	} {
		var e *agent.Error
		if err := c.call(agent.SetClock, p, nil); !errors.As(err, &e) || e.Code != agent.CodeBadRequest {
			t.Errorf("%+v: %v", p, err)
		}
	}
	var e *agent.Error
	if err := c.call(agent.SetClock, agent.ClockSkew{OffsetSeconds: 5}, nil); !errors.As(err, &e) ||
		e.Code != agent.CodeNotRunning {
		t.Errorf("without a daemon: %v", err)
	}
}
