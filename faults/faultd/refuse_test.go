//go:build linux

package faultd_test

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// Both ends of an idle connection must learn of the fault: a client may be waiting for a response, and a database may
// be holding the locks of a transaction. Connections within the node stay open.
func TestRefuseAbortsIdleConnectionsAtBothEnds(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	var listener net.Listener
	p.node.do(t, func() (err error) {
		listener, err = net.Listen("tcp", ":5432")
		return err
	})
	t.Cleanup(func() { _ = listener.Close() })
	connect := func(from namespace, host string) (client, server net.Conn) {
		from.do(t, func() (err error) {
			if client, err = net.Dial("tcp", net.JoinHostPort(host, "5432")); err == nil {
				server, err = listener.Accept()
			}
			return err
		})
		t.Cleanup(func() { _, _ = client.Close(), server.Close() })
		return client, server
	}
	client, server := connect(p.peer, nodeAddr)
	localClient, localServer := connect(p.node, "127.0.0.1")
	read := func(c net.Conn) error {
		_ = c.SetReadDeadline(time.Now().Add(callBound)) // an error shows in the read
		_, err := c.Read(make([]byte, 1))
		return err
	}
	refusedPackets := func() uint64 {
		var state agent.NetworkFaultState
		if err := p.agent.call(agent.ReadNetworkFault, agent.FaultID{ID: "outage"}, &state); err != nil {
			t.Fatal(err)
		}
		return state.SeenIn
	}

	fault := agent.NetworkFault{ID: "outage", In: true, Out: true, Action: agent.ActionRefuse}
	if err := p.agent.call(agent.SetNetworkFault, fault, nil); err != nil {
		t.Fatal(err)
	}
	if err := read(client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client's read: %v", err)
	}
	if err := read(server); !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("the server's read: %v", err)
	}
	_, err := localClient.Write([]byte{1})
	if err := errors.Join(err, read(localServer)); err != nil || refusedPackets() > 0 {
		t.Errorf("the connection within the node: %v; %d packets were refused", err, refusedPackets())
	}
	if r := dial(t, p.in, nodeAddr, slow); !r.Reset || refusedPackets() == 0 {
		t.Errorf("a new connection: %+v; %d packets were refused", r, refusedPackets())
	}
	if r := dial(t, p.out, peerAddr, slow); !r.Reset {
		t.Errorf("a new connection from the node: %+v", r)
	}
	if err := p.agent.call(agent.ClearNetworkFault, agent.FaultID{}, nil); err != nil {
		t.Fatal(err)
	}
	connect(p.peer, nodeAddr)
}

// Connections end at any moment, also between the agent's listing and its abort.
func TestRefuseSparesTheListener(t *testing.T) {
	t.Parallel()
	p := newPod(t)
	fault := agent.NetworkFault{ID: "outage", In: true, Out: true, Action: agent.ActionRefuse}
	for range 20 {
		conns := make([]net.Conn, 50)
		p.peer.do(t, func() (err error) {
			for i := 0; i < len(conns) && err == nil; i++ {
				conns[i], err = net.Dial("tcp4", net.JoinHostPort(nodeAddr, port))
			}
			return err
		})
		var closing sync.WaitGroup
		closing.Go(func() {
			pace := time.Tick(200 * time.Microsecond) // spreads the closes over the agent's work
			for _, c := range conns {
				_ = c.(*net.TCPConn).SetLinger(0) // so that Close sends a reset, which ends the node's socket at once
				_ = c.Close()
				<-pace
			}
		})
		err := p.agent.call(agent.SetNetworkFault, fault, nil)
		closing.Wait()
		if err := errors.Join(err, p.agent.call(agent.ClearNetworkFault, agent.FaultID{}, nil)); err != nil {
			t.Fatal(err)
		}
	}
	if !dial(t, p.in, nodeAddr, slow).Connected {
		t.Error("the node no longer listens")
	}
}
