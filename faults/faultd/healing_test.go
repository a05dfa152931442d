//go:build linux

package faultd_test

import (
	"fmt"
	"net"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// healedWithin is how long a fault may last after the death or freeze of its agent or harness.
const healedWithin = 5 * time.Second

// netCase is a network fault on an address of its own.
type netCase struct {
	name   string
	params agent.NetworkFault
	addr   string
	old    net.Conn // a connection from before the fault
}

// delayed is a latency, in milliseconds, that only the fault "delay" causes, also on a loaded machine.
const delayed = 250

// netCases covers all mechanisms. Each has an address of its own, so that one agent has all of them
// in force at once.
func netCases() []*netCase {
	both := func(p agent.NetworkFault) agent.NetworkFault { p.In, p.Out = true, true; return p }
	out := func(i agent.Impairment) agent.NetworkFault {
		return agent.NetworkFault{Out: true, Action: agent.ActionImpair, Impairment: i}
	}
	cases := []*netCase{
		{name: "cut", params: both(agent.NetworkFault{})},
		{name: "cut-in", params: agent.NetworkFault{In: true}},
		{name: "cut-out", params: agent.NetworkFault{Out: true}},
		{name: "cut-port", params: both(agent.NetworkFault{PeerPorts: []int{6222}})},
		{name: "loss", params: both(agent.NetworkFault{Action: agent.ActionImpair, Impairment: agent.Impairment{Loss: 900}})},
		{name: "delay", params: out(agent.Impairment{DelayMS: 400, JitterMS: 50})},
		{name: "duplicate", params: out(agent.Impairment{Duplicate: 500})},
		{name: "corrupt", params: out(agent.Impairment{Corrupt: 900})},
		{name: "reorder", params: out(agent.Impairment{Reorder: 300, DelayMS: 200})},
		{name: "rate", params: out(agent.Impairment{RateKbit: 10})},
		{name: "reset", params: both(agent.NetworkFault{Action: agent.ActionReset})},
		{name: "half-open", params: both(agent.NetworkFault{Action: agent.ActionHalfOpen, ProbePort: 6222})},
	}
	for i, c := range cases {
		c.addr = fmt.Sprintf("192.0.2.%d", 100+i)
		c.params.ID, c.params.Peers = c.name, []string{c.addr}
	}
	return cases
}

// faultyPod is a pod with all network faults in force.
func faultyPod(t *testing.T) (*pod, []*netCase) {
	t.Helper()
	p, cases := newPod(t), netCases()
	p.peer.do(t, func() error {
		l, err := netlink.LinkByName("v1")
		if err != nil {
			return err
		}
		for _, c := range cases {
			addr, err := netlink.ParseAddr(c.addr + "/24")
			if err != nil {
				return err
			}
			if err := netlink.AddrAdd(l, addr); err != nil {
				return err
			}
		}
		return nil
	})
	for _, c := range cases {
		p.listen(t, p.peer, c.addr)
		p.node.do(t, func() (err error) {
			c.old, err = net.Dial("tcp4", net.JoinHostPort(c.addr, port))
			return err
		})
		t.Cleanup(func() { _ = c.old.Close() })
		eventually(t, callBound, "traffic passes as it should before the fault "+c.name,
			func() bool { return p.wrong(t, c) == "" })
	}
	for _, c := range cases {
		if err := p.agent.call(agent.SetNetworkFault, c.params, nil); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
	}
	for _, c := range cases {
		if why := p.wrong(t, c); why == "" {
			t.Errorf("%s: nothing is wrong with the traffic", c.name)
		}
	}
	if !dial(t, p.out, fairAddr, slow).Connected {
		t.Error("an address that no fault is aimed at is not reached")
	}
	return p, cases
}

// wrong describes what is wrong with the traffic to a case's address: old and new connections, and
// datagrams.
func (p *pod) wrong(t *testing.T, c *netCase) string {
	t.Helper()
	if r := dial(t, p.out, c.addr, quick); !r.Connected {
		return "no connection: " + r.Error
	} else if r.TookMS > delayed {
		return fmt.Sprintf("a connection took %.0f ms", r.TookMS)
	}
	if c.name != "reset" { // a reset connection stays broken
		if err := echoed(c.old); err != nil {
			return "the old connection: " + err.Error()
		}
	}
	if r := p.spray(t, c.addr, 100); r.Received != 100 || r.Duplicated+r.Corrupted+r.Reordered > 0 || r.MaxMS > delayed {
		return fmt.Sprintf("datagrams: %+v", r)
	}
	return ""
}

// echoed sends a byte and waits for an echo, which may be that of an earlier byte.
func echoed(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(quick * time.Millisecond)); err != nil {
		return err
	}
	if _, err := c.Write([]byte{'x'}); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

// spray sends datagrams from the node to its peer, with agents that are not under test.
func (p *pod) spray(t testing.TB, addr string, count int) agent.CollectUDPResult {
	t.Helper()
	return p.sprayAndWait(t, addr, count, 30)
}

// sprayAndWait gives up after so many milliseconds without a datagram.
func (p *pod) sprayAndWait(t testing.TB, addr string, count int, quietMS float64) agent.CollectUDPResult {
	t.Helper()
	var sink agent.ListenUDPResult
	id := fmt.Sprint(addr, time.Now().UnixNano())
	if err := p.in.call(agent.ListenUDP, agent.ListenUDPParams{ID: id}, &sink); err != nil {
		t.Fatal(err)
	}
	s := agent.SendUDPParams{Address: net.JoinHostPort(addr, strconv.Itoa(sink.Port)), Count: count, Bytes: 100}
	if err := p.out.call(agent.SendUDP, s, nil); err != nil {
		t.Fatal(err)
	}
	var r agent.CollectUDPResult
	if err := p.in.call(agent.CollectUDP, agent.CollectUDPParams{ID: id, Want: count, QuietMS: quietMS, BoundMS: 5000},
		&r); err != nil {
		t.Fatal(err)
	}
	return r
}

// TestEveryNetworkFaultHealsByItself kills and freezes agent and harness: no fault remains.
func TestEveryNetworkFaultHealsByItself(t *testing.T) {
	signal := func(s syscall.Signal) func(*proc) error {
		return func(a *proc) error { return a.cmd.Process.Signal(s) }
	}
	for _, tc := range []struct {
		name string
		do   func(*proc) error
	}{
		{"SIGKILL of faultd", signal(syscall.SIGKILL)},
		{"freeze of faultd", signal(syscall.SIGSTOP)},
		{"SIGTERM of faultd, as docker stop sends it", signal(syscall.SIGTERM)},
		{"end of the harness", func(a *proc) error { return a.stdin.Close() }},
		{"freeze of the harness", func(*proc) error { return nil }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			p, cases := faultyPod(t)
			renewed := p.renew(t)
			if len(renewed.Renewed) != len(cases) {
				t.Fatalf("renewed %v, lapsed %v", renewed.Renewed, renewed.Lapsed)
			}
			began := time.Now()
			if err := tc.do(p.agent); err != nil {
				t.Fatal(err)
			}
			for _, c := range cases {
				why := p.wrong(t, c)
				for ; why != "" && time.Since(began) < healedWithin+slack; why = p.wrong(t, c) {
				}
				if took := time.Since(began); why != "" || took > healedWithin+slack {
					t.Errorf("%s: after %v: %s", c.name, took, why)
				}
			}
			t.Logf("all %d faults were gone %v after the %s", len(cases), time.Since(began).Round(time.Millisecond), tc.name)
		})
	}
}

// Healing a rate or a delay neither drops nor reorders other packets, and releases the held ones. A fault can delay
// only the packets that its rules match, so the test counts those. BenchmarkHealingBlip measures the latency.
func TestHealingHasNoBlip(t *testing.T) {
	t.Parallel()
	for _, i := range []agent.Impairment{{DelayMS: 300, Seed: 1}, {RateKbit: 200, Seed: 1}} {
		p := newPod(t)
		params := agent.NetworkFault{ID: "x", Peers: []string{peerAddr}, Out: true, Action: agent.ActionImpair, Impairment: i}
		if err := p.agent.call(agent.SetNetworkFault, params, nil); err != nil {
			t.Fatal(err)
		}
		const held, passing = 50, 5_000
		usual := p.spray(t, fairAddr, passing)
		if c := p.counters(t); usual.Received != passing || c.SeenOut > 0 || c.Delayed > 0 {
			t.Errorf("%+v: the fault touched others' traffic: %+v; counters: %+v", i, usual, c)
		}
		hold := make(chan agent.CollectUDPResult, 1)
		go func() { hold <- p.sprayAndWait(t, peerAddr, held, 1000) }()
		// All datagrams must be sent before the fault is healed: later ones would overtake those
		// that were held.
		eventually(t, callBound, "all packets are held back", func() bool { return p.counters(t).Delayed >= held })
		others := make(chan agent.CollectUDPResult, 1)
		go func() { others <- p.spray(t, fairAddr, passing) }()
		if err := p.agent.call(agent.ClearNetworkFault, agent.FaultID{ID: "x"}, nil); err != nil {
			t.Fatal(err)
		}
		r := <-others
		if r.Received != passing || r.Reordered > 0 || r.Duplicated > 0 {
			t.Errorf("%+v: others' traffic while it was healed: %+v; before: %+v", i, r, usual)
		}
		if h := <-hold; h.Received < held/5 || i.RateKbit == 0 && h.Received != held || h.Reordered > 0 {
			t.Errorf("%+v: what was held when it was healed: %+v", i, h)
		}
	}
}
