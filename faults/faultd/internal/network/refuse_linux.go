package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// This file has the parts of agent.ActionRefuse that a plain reset lacks.
//
// A reset only answers packets, so an end that sends nothing never learns of it. A client would wait for its response
// until a timeout, and a database would keep the locks of an open transaction for hours. So the agent also aborts the
// node's sockets, which tells both ends at once.

const (
	loopbackIndex = 1 // of the loopback interface, in every network namespace
	flagSYN       = 2
)

// toRefuse matches the packets to reset: all from other hosts, but only the SYNs to them. Resetting an outgoing
// response would close the node's socket without telling the peer, who would go on waiting for that response.
func toRefuse(d direction) []expr.Any {
	notLoopback := &expr.Cmp{Op: expr.CmpOpNeq, Register: unix.NFT_REG32_00,
		Data: binary.NativeEndian.AppendUint32(nil, loopbackIndex)}
	if d == incoming {
		return []expr.Any{&expr.Meta{Key: expr.MetaKeyIIF, Register: unix.NFT_REG32_00}, notLoopback}
	}
	return append(isTCP(), &expr.Meta{Key: expr.MetaKeyOIF, Register: unix.NFT_REG32_00}, notLoopback,
		&expr.Payload{DestRegister: unix.NFT_REG32_00, Base: expr.PayloadBaseTransportHeader, Offset: offsetTCPFlags, Len: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: unix.NFT_REG32_00, Data: []byte{flagSYN}})
}

// socketID is the kernel's inet_diag_sockid.
type socketID struct {
	Ports               [4]byte
	Source, Destination [16]byte
	Interface           uint32
	// Cookie identifies the very socket. Without it, a request about a connection that has just ended would match the
	// listening socket instead, and destroy that.
	Cookie [2]uint32
}

// diagRequest is the kernel's inet_diag_req_v2.
type diagRequest struct {
	Family, Protocol uint8
	_                [2]uint8
	States           uint32
	ID               socketID
}

// diagResponse is the beginning of the kernel's inet_diag_msg.
type diagResponse struct {
	Family uint8
	_      [3]uint8
	ID     socketID
}

// isLocal reports whether both ends of the connection are in the node.
func (r diagResponse) isLocal() bool {
	peer := netip.AddrFrom16(r.ID.Destination)
	if r.Family == unix.AF_INET {
		peer = netip.AddrFrom4([4]byte(r.ID.Destination[:]))
	}
	return peer.Unmap().IsLoopback() || r.ID.Source == r.ID.Destination
}

// abortConnections aborts the TCP connections with other hosts.
func abortConnections() error {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return fmt.Errorf("list connections: %w", err)
	}
	defer func() { _ = conn.Close() }() // all requests have been answered
	ask := func(kind netlink.HeaderType, flags netlink.HeaderFlags, family uint8, id socketID) ([]netlink.Message, error) {
		request := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: 1 << stateEstablished, ID: id}
		data, _ := binary.Append(nil, binary.NativeEndian, request) // cannot fail: the size is fixed
		return conn.Execute(netlink.Message{Header: netlink.Header{Type: kind, Flags: netlink.Request | flags}, Data: data})
	}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // IPv6 sockets also carry IPv4 connections
		messages, err := ask(unix.SOCK_DIAG_BY_FAMILY, netlink.Dump, family, socketID{})
		if err != nil {
			return fmt.Errorf("list connections: %w", err)
		}
		for _, m := range messages {
			var socket diagResponse
			if _, err := binary.Decode(m.Data, binary.NativeEndian, &socket); err != nil {
				return fmt.Errorf("list connections: %w", err)
			}
			if socket.isLocal() {
				continue
			}
			_, err := ask(unix.SOCK_DESTROY, netlink.Acknowledge, family, socket.ID)
			if hasEnded := errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE); err != nil && !hasEnded {
				return fmt.Errorf("abort a connection, which needs a kernel with CONFIG_INET_DIAG_DESTROY: %w", err)
			}
		}
	}
	return nil
}
