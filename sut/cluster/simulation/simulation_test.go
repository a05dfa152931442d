package simulation_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// guest is the program of testdata/guest, built and compiled once.
var guest = sync.OnceValues(func() (*simulation.Program, error) {
	ctx := context.Background()
	path, err := program.Module(ctx, "./sut/cluster/simulation/testdata/guest", program.Options{})
	if err != nil {
		return nil, err
	}
	return simulation.LoadFile(ctx, path)
})

func world(t *testing.T, seed uint64, machines int) *simulation.World {
	t.Helper()
	program.NeedSimulation(t)
	p, err := guest()
	if err != nil {
		t.Fatal(err)
	}
	w := simulation.New(p, seed, machines, simulation.LAN)
	t.Cleanup(w.Close)
	return w
}

// start runs the guest on m. What it prints goes to the returned list.
func start(t *testing.T, m *simulation.Machine, args ...string) *[]string {
	t.Helper()
	var lines []string
	m.Args = append([]string{"guest"}, args...)
	m.OnLine = func(s string) { lines = append(lines, s) }
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	return &lines
}

// conversation lets two machines talk for 20 virtual seconds over a bad network.
func conversation(t *testing.T, seed uint64) (hash string) {
	w := world(t, seed, 2)
	server, client := w.Machines[0], w.Machines[1]
	w.Link(server, client).Loss = 0.1
	start(t, server, "echo")
	w.Run(time.Second)
	lines := start(t, client, "talk", server.IP())
	if !w.RunUntil(time.Hour, func() bool { return !client.Running() }) || client.ExitCode() != 0 || len(*lines) != 80 {
		t.Fatalf("exit code %d at %v, %d lines:\n%s", client.ExitCode(), w.Now(), len(*lines), strings.Join(*lines, "\n"))
	}
	if err := client.Root.Write("/lines", []byte(strings.Join(*lines, "\n"))); err != nil {
		t.Fatal(err)
	}
	return w.Hash()
}

// otherProcess makes TestOneSeedIsOneRun print its hash.
const otherProcess = "UNIBUS_SIMULATION_TEST"

func TestOneSeedIsOneRun(t *testing.T) {
	first := conversation(t, 7)
	if os.Getenv(otherProcess) != "" {
		_, _ = fmt.Fprintln(os.Stdout, "hash", first)
		return
	}
	if again := conversation(t, 7); again != first {
		t.Errorf("the second run of seed 7 has the hash %s, the first one %s", again, first)
	}
	if other := conversation(t, 8); other == first {
		t.Error("seeds 7 and 8 have the same hash")
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestOneSeedIsOneRun$")
	cmd.Env = append(os.Environ(), otherProcess+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "hash "+first+"\n") {
		t.Errorf("another process does not give the hash %s: %v\n%s", first, err, out)
	}
}

func TestBranchesOfASnapshot(t *testing.T) {
	w := world(t, 1, 2)
	start(t, w.Machines[0], "echo")
	w.Run(time.Second)
	start(t, w.Machines[1], "talk", w.Machines[0].IP())
	w.Run(5 * time.Second)
	s := w.Snapshot()
	future := func(seed uint64) string {
		b, err := s.Branch(seed)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if b.Now() != w.Now() {
			t.Errorf("the branch begins at %v, the snapshot was made at %v", b.Now(), w.Now())
		}
		if !b.RunUntil(time.Hour, func() bool { return !b.Machines[1].Running() }) || b.Machines[1].ExitCode() != 0 {
			t.Errorf("seed %d: the client ended with %d", seed, b.Machines[1].ExitCode())
		}
		return b.Hash()
	}
	hashes := make([]string, 6)
	var wg sync.WaitGroup
	for i := range hashes {
		wg.Go(func() { hashes[i] = future(uint64(i / 2)) })
	}
	wg.Wait()
	for i := 0; i < len(hashes); i += 2 {
		if hashes[i] != hashes[i+1] {
			t.Errorf("two branches with seed %d differ", i/2)
		}
		if i > 0 && hashes[i] == hashes[0] {
			t.Errorf("seeds 0 and %d have the same future", i/2)
		}
	}
	if w.Machines[0].Disk.Hash() != w.Machines[1].Disk.Hash() || !w.Machines[1].Running() {
		t.Error("the branches have changed the world that they came from")
	}
}

// TestBranchRepeatsNoRandomNumbers: a branch with the seed of its world makes other keys than the
// world has made.
func TestBranchRepeatsNoRandomNumbers(t *testing.T) {
	const seed = 1
	w := world(t, seed, 1)
	keys := start(t, w.Machines[0], "keys")
	w.Run(10 * time.Second)
	b, err := w.Snapshot().Branch(seed)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	made := 0
	b.Machines[0].OnLine = func(key string) {
		made++
		if slices.Contains(*keys, key) {
			t.Errorf("the branch made the key %s again", key)
		}
	}
	b.Run(10 * time.Second)
	if made < 9 || len(*keys) < 9 {
		t.Errorf("%d keys in the world, %d in the branch", len(*keys), made)
	}
}

func TestSignals(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	lines := start(t, m, "signals")
	w.Run(time.Minute)
	m.Signal(cluster.SIGSTOP)
	m.Signal(syscall.SIGTERM)
	w.Run(time.Minute)
	if !m.Running() || len(*lines) != 1 {
		t.Fatalf("a stopped program has gone on: %q", *lines)
	}
	m.Signal(cluster.SIGCONT)
	w.Run(time.Second)
	if m.Running() || m.ExitCode() != 3 || strings.Join(*lines, "|") != "waiting|got terminated" {
		t.Errorf("exit code %d after %q", m.ExitCode(), *lines)
	}
	start(t, m, "signals")
	w.Run(time.Second)
	if m.Kill(); m.Running() || m.ExitCode() != 137 {
		t.Errorf("exit code %d after SIGKILL", m.ExitCode())
	}
	exits, err := control.Exits.Call(t.Context(), m, agent.None{})
	if err != nil || len(exits) != 2 {
		t.Fatalf("the exits are %+v (%v)", exits, err)
	}
	if e := exits[0]; e.Code != 3 || e.Killed || e.Stops != 1 || e.At.Sub(e.StopAt) < time.Minute ||
		e.LogEnd != int64(len("waiting\ngot terminated\n")) {
		t.Errorf("the stop is %+v", e)
	}
	if e := exits[1]; e.Code != 137 || !e.Killed || e.Stops != 0 {
		t.Errorf("the kill is %+v", e)
	}
}

func TestPowerFailureOfAMachine(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	start(t, m, "write", "/data")
	w.Run(time.Second)
	if files := m.Disk.Files("/"); strings.Join(files, " ") != "/first /second" {
		t.Fatalf("the disk holds %q", files)
	}
	m.PowerOff(0)
	if files := m.Disk.Files("/"); strings.Join(files, " ") != "/first" {
		t.Errorf("after a power failure the disk holds %q", files)
	}
}

func TestCrashAtANamedDiskStep(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	m.OnDisk = func(s simulation.DiskStep) simulation.Crash {
		if s.Op == "rename" && s.Path == "second" {
			return simulation.CrashProgram
		}
		return simulation.NoCrash
	}
	start(t, m, "write", "/data")
	w.Run(time.Second)
	if files := m.Disk.Files("/"); m.ExitCode() != 137 || strings.Join(files, " ") != "/first /second.new" {
		t.Errorf("exit code %d, the disk holds %q", m.ExitCode(), files)
	}
}

func TestWallClock(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	w.Run(10 * time.Hour)
	m.Clock = simulation.Clock{ClockSkew: agent.ClockSkew{OffsetSeconds: 3600, DriftPPM: 100_000}}
	if lines := start(t, m, "clock"); !w.RunUntil(time.Second, func() bool { return !m.Running() }) ||
		(*lines)[0] != "2030-01-01 12:00:00" {
		t.Errorf("an hour ahead and 10%% too fast for 10 hours: %q", *lines)
	}
}

func TestProgramThatNeverPausesEnds(t *testing.T) {
	w := world(t, 1, 1)
	w.Step = time.Millisecond
	lines := start(t, w.Machines[0], "busy")
	w.Run(time.Minute)
	if m := w.Machines[0]; m.Running() {
		t.Errorf("it still runs: %q", *lines)
	} else if m.CPUTime.Round(time.Second) != 30*time.Second {
		t.Errorf("it was ended after it had computed for %v", m.CPUTime)
	}
}

// nats-server compares the text of errors.
func TestErrorsReadAsOnLinux(t *testing.T) {
	for want, fault := range map[string]cluster.DiskFault{
		": no space left on device": {ID: "full", Kind: cluster.DiskFull},
		": input/output error":      {ID: "eio", Kind: cluster.DiskWriteError},
	} {
		w := world(t, 1, 1)
		if err := w.Machines[0].Disk.SetFault(fault); err != nil {
			t.Fatal(err)
		}
		lines := start(t, w.Machines[0], "write", "/data/new")
		w.Run(time.Second)
		if got := strings.Join(*lines, "|"); !strings.HasSuffix(got, want) {
			t.Errorf("the program says %q, want %q at the end", got, want)
		}
	}
}

func TestSlowDiskHoldsUpOneGoroutine(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	fault := cluster.DiskFault{ID: "slow", Kind: cluster.DiskSlowSync, DelayMS: 1000}
	if err := m.Disk.SetFault(fault); err != nil {
		t.Fatal(err)
	}
	lines := start(t, m, "sync")
	w.Run(2 * time.Second)
	if got := strings.Join(*lines, "|"); got != "1s 99" && got != "1s 100" {
		t.Errorf("an fsync that takes a second: %q, want 1s and 100 ticks of another goroutine", got)
	}
	lines = start(t, m, "sync")
	w.Run(300 * time.Millisecond)
	m.Disk.ClearFault("slow")
	w.Run(20 * time.Millisecond)
	if got := strings.Join(*lines, "|"); !strings.HasPrefix(got, "300ms") && !strings.HasPrefix(got, "310ms") {
		t.Errorf("an fsync whose disk is fast again after 300 ms: %q", got)
	}
}

// dial tries a connection from one machine to the echo server on another one.
func dial(t *testing.T, from, to *simulation.Machine) agent.DialResult {
	t.Helper()
	r, err := agent.Dial.Call(t.Context(), from, agent.DialParams{Address: to.IP() + ":7"})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func setNetworkFault(t *testing.T, m *simulation.Machine, f agent.NetworkFault) {
	t.Helper()
	f.ID = "test"
	if _, err := agent.SetNetworkFault.Call(t.Context(), m, f); err != nil {
		t.Fatal(err)
	}
}

// TestConnectionsUnderFaults lets a client talk to two servers, one of which a fault hits.
func TestConnectionsUnderFaults(t *testing.T) {
	const talk = 22 * time.Second
	for name, c := range map[string]struct {
		fault       agent.NetworkFault
		dial        agent.DialResult // while the fault is in force
		ends, later bool             // the client ends with an error; it waits until the fault is over
	}{
		"drop":    {agent.NetworkFault{In: true, Out: true}, agent.DialResult{}, false, true},
		"one way": {agent.NetworkFault{Out: true}, agent.DialResult{}, false, true},
		"other port": {agent.NetworkFault{In: true, Out: true, PeerPorts: []int{8}},
			agent.DialResult{Connected: true}, false, false},
		"reset": {agent.NetworkFault{In: true, Out: true, Action: agent.ActionReset},
			agent.DialResult{Reset: true}, true, false},
		"half-open": {agent.NetworkFault{In: true, Out: true, Action: agent.ActionHalfOpen, ProbePort: 7},
			agent.DialResult{Connected: true}, false, true},
		"delay": {agent.NetworkFault{Out: true, Action: agent.ActionImpair, Impairment: agent.Impairment{DelayMS: 100}},
			agent.DialResult{Connected: true}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := world(t, 1, 3)
			server, other, client := w.Machines[0], w.Machines[1], w.Machines[2]
			start(t, server, "echo")
			start(t, other, "echo")
			w.Run(time.Second)
			lines := start(t, client, "talk", server.IP())
			w.Run(5 * time.Second)
			c.fault.Peers = []string{server.IP()}
			setNetworkFault(t, client, c.fault)
			if got := dial(t, client, server); got.Connected != c.dial.Connected || got.Reset != c.dial.Reset {
				t.Errorf("a connection attempt ends with %+v, want %+v", got, c.dial)
			}
			if got := dial(t, client, other); !got.Connected {
				t.Errorf("the fault hits another machine: %+v", got)
			}
			w.Run(talk)
			if client.Running() != c.later || c.ends != (client.ExitCode() == 1) {
				t.Errorf("during the fault: running %t, exit code %d, %q", client.Running(), client.ExitCode(), *lines)
			}
			s, err := agent.ReadNetworkFault.Call(t.Context(), client, agent.FaultID{ID: "test"})
			if err != nil || !s.Present || (s.SeenOut > 0) != (name != "other port") ||
				name == "half-open" && s.Unanswered != 1 {
				t.Errorf("the state of the fault: %+v, %v", s, err)
			}
			if _, err := agent.ClearNetworkFault.Call(t.Context(), client, agent.FaultID{ID: "test"}); err != nil {
				t.Fatal(err)
			}
			if got := dial(t, client, server); !got.Connected {
				t.Errorf("after the fault: %+v", got)
			}
			if w.Run(2 * talk); client.Running() || !c.ends && client.ExitCode() != 0 {
				t.Errorf("after the fault: running %t, exit code %d, %q", client.Running(), client.ExitCode(), *lines)
			}
		})
	}
}

func TestDatagramsOverImpairedLinks(t *testing.T) {
	const count = 1000
	near := func(got, permille int) bool { return got > permille*8/10 && got < permille*12/10 }
	for name, c := range map[string]struct {
		bad  agent.Impairment
		want func(agent.CollectUDPResult) bool
	}{
		"none":    {agent.Impairment{}, func(r agent.CollectUDPResult) bool { return r.Received == count && r.MaxMS < 2 }},
		"loss":    {agent.Impairment{Loss: 200}, func(r agent.CollectUDPResult) bool { return near(r.Received, 800) }},
		"corrupt": {agent.Impairment{Corrupt: 200}, func(r agent.CollectUDPResult) bool { return near(r.Corrupted, 200) }},
		"duplicate": {agent.Impairment{Duplicate: 200}, func(r agent.CollectUDPResult) bool {
			return near(r.Duplicated, 200)
		}},
		"reorder": {agent.Impairment{Reorder: 200, DelayMS: 20}, func(r agent.CollectUDPResult) bool {
			return r.Received == count && near(r.Reordered, 800) && r.MedianMS > 19
		}},
		"rate": {agent.Impairment{RateKbit: 2000}, func(r agent.CollectUDPResult) bool {
			kbit := float64(r.Bytes) * 8 / (r.LastMS - r.FirstMS)
			return kbit > 1900 && kbit < 2100 && r.Received < count
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := world(t, 1, 2)
			from, to := w.Machines[0], w.Machines[1]
			setNetworkFault(t, from, agent.NetworkFault{
				Out: true, Peers: []string{to.IP()}, Action: agent.ActionImpair, Impairment: c.bad,
			})
			l, err := agent.ListenUDP.Call(t.Context(), to, agent.ListenUDPParams{ID: "x"})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := agent.SendUDP.Call(t.Context(), from, agent.SendUDPParams{
				Address: fmt.Sprintf("%s:%d", to.IP(), l.Port), Count: count, Bytes: 200,
			}); err != nil {
				t.Fatal(err)
			}
			r, err := agent.CollectUDP.Call(t.Context(), to, agent.CollectUDPParams{ID: "x", Want: count, BoundMS: 5000})
			if err != nil || !c.want(r) {
				t.Errorf("%+v, %v", r, err)
			}
		})
	}
}

func TestLimits(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	limit := func(r agent.Resource, most uint64) {
		t.Helper()
		if _, err := agent.SetLimit.Call(t.Context(), m, agent.LimitParams{Resource: r, Limit: most}); err != nil {
			t.Fatal(err)
		}
	}
	start(t, m, "signals")
	w.Run(time.Second)
	limit(agent.Descriptors, 0)
	if s, err := agent.ReadLimit.Call(t.Context(), m, agent.ResourceParams{Resource: agent.Descriptors}); err != nil ||
		!s.InForce || s.Free != 0 || s.Used == 0 {
		t.Errorf("%+v, %v", s, err)
	}
	m.Kill()
	lines := start(t, m, "late")
	if !w.RunUntil(time.Minute, func() bool { return !m.Running() }) || m.ExitCode() != 1 {
		t.Errorf("a program that opens a file after a second, without a free descriptor: %q", *lines)
	}
	if _, err := agent.ClearLimit.Call(t.Context(), m, agent.ResourceParams{Resource: agent.Descriptors}); err != nil {
		t.Fatal(err)
	}
	if lines = start(t, m, "late"); !w.RunUntil(time.Minute, func() bool { return !m.Running() }) || m.ExitCode() != 0 {
		t.Errorf("the same without the limit: %q", *lines)
	}
	took := func() time.Duration {
		lines := start(t, m, "work")
		w.RunUntil(time.Minute, func() bool { return !m.Running() })
		d, err := time.ParseDuration(strings.Join(*lines, " "))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	free := took()
	start(t, m, "signals")
	w.Run(time.Second)
	limit(agent.CPU, 50)
	m.Kill()
	if limited := took(); limited < free+time.Second {
		t.Errorf("with a twentieth of the processor a program takes %v, without a limit %v", limited, free)
	}
	start(t, m, "signals")
	w.Run(time.Second)
	if _, err := agent.ExhaustMemory.Call(t.Context(), m, agent.ExhaustMemoryParams{}); err != nil || m.ExitCode() != 137 {
		t.Errorf("out of memory: exit code %d, %v", m.ExitCode(), err)
	}
}

func TestSignalsInOneMomentAllArrive(t *testing.T) {
	w := world(t, 1, 1)
	m := w.Machines[0]
	lines := start(t, m, "signals")
	w.Run(time.Second)
	m.Signal(cluster.SIGUSR2)
	m.Signal(syscall.SIGTERM)
	w.Run(time.Second)
	if got := strings.Join(*lines, ", "); got != "waiting, got user defined signal 2, got terminated" {
		t.Errorf("the program printed %q", got)
	}
}
