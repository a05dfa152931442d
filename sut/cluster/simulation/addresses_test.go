package simulation_test

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// wantOutput runs the guest to its end.
func wantOutput(t *testing.T, w *simulation.World, m *simulation.Machine, command, want string) {
	t.Helper()
	lines := start(t, m, strings.Fields(command)...)
	w.RunUntil(time.Hour, func() bool { return !m.Running() })
	if got := strings.Join(*lines, "\n"); !strings.HasSuffix(got, want) {
		t.Errorf("%s on %s printed %q, want %q at the end", command, m.Name, got, want)
	}
}

func TestNames(t *testing.T) {
	w := world(t, 1, 3)
	victim, other := w.Machines[1], w.Machines[2]
	start(t, w.Machines[0], "echo")
	wantOutput(t, w, victim, "lookup M0.", "[10.0.0.1] <nil>")
	wantOutput(t, w, victim, "call m0:7", "10.0.0.1:7")
	wantOutput(t, w, victim, "lookup m3", "not found: true timeout: false")

	fault := agent.NetworkFault{ID: "dns", Out: true, Action: agent.ActionDrop, PeerPorts: []int{53}}
	if _, err := agent.SetNetworkFault.Call(t.Context(), victim, fault); err != nil {
		t.Fatal(err)
	}
	wantOutput(t, w, victim, "lookup m0", "not found: false timeout: true")
	wantOutput(t, w, victim, "call m0:7", "lookup m0: i/o timeout")
	wantOutput(t, w, victim, "call 10.0.0.1:7", "10.0.0.1:7")
	wantOutput(t, w, victim, "lookup m1", "[10.0.0.2] <nil>")
	wantOutput(t, w, other, "call m0:7", "10.0.0.1:7")
}

func TestRelocation(t *testing.T) {
	w := world(t, 1, 2)
	server, client := w.Machines[0], w.Machines[1]
	start(t, server, "echo")
	if err := server.Relocate(); !errors.Is(err, cluster.ErrRunning) {
		t.Errorf("the relocation of a running machine returned %v", err)
	}
	before := w.Snapshot()
	for _, want := range []string{"10.1.0.1", "10.1.0.2"} {
		old := server.IP()
		server.Kill()
		if err := server.Relocate(); err != nil {
			t.Fatal(err)
		}
		start(t, server, "echo")
		wantOutput(t, w, client, "call m0:7", want+":7")
		wantOutput(t, w, client, "call "+old+":7", "i/o timeout")
	}
	for want, s := range map[string]*simulation.Snapshot{"10.0.0.1:7": before, "10.1.0.2:7": w.Snapshot()} {
		b, err := s.Branch(1)
		if err != nil {
			t.Fatal(err)
		}
		wantOutput(t, b, b.Machines[1], "call m0:7", want)
		b.Close()
	}
}

// TestNothingLeavesTheWorld lets a program call a port that is open on this computer.
func TestNothingLeavesTheWorld(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }() // nothing was written
	w := world(t, 1, 1)
	wantOutput(t, w, w.Machines[0], "call "+l.Addr().String(), "connection refused")
	wantOutput(t, w, w.Machines[0], "call "+strings.Replace(l.Addr().String(), "127.0.0.1", "localhost", 1),
		"connection refused")
}
