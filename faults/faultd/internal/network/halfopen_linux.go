package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	probeTimeout = time.Second // for one attempt to connect
	// listenTimeout is how long a daemon that was just started may take to listen.
	listenTimeout = 3 * time.Second
	listenPoll    = 20 * time.Millisecond
	// stateEstablished is the state of an open connection in /proc/net/tcp.
	stateEstablished = 1
)

// connection is an open TCP connection with a peer.
type connection struct {
	peer        netip.Addr
	own, theirs uint16
}

// key returns the connection as a set element. Its fields are padded to four bytes.
func (c connection) key() []byte {
	b := c.peer.AsSlice()
	b = append(binary.BigEndian.AppendUint16(b, c.own), 0, 0)
	return append(binary.BigEndian.AppendUint16(b, c.theirs), 0, 0)
}

// probe is a connection that the agent has opened.
type probe struct{ conn *net.TCPConn }

// openConnections opens a probe to each peer, and lists all open connections with the peers.
func openConnections(peers []netip.Addr, port int) ([]probe, []connection, error) {
	var probes []probe
	fail := func(err error) ([]probe, []connection, error) {
		for _, p := range probes {
			_ = p.conn.Close()
		}
		return nil, nil, err
	}
	d := net.Dialer{Timeout: probeTimeout, KeepAlive: -1}
	for _, p := range peers {
		conn, err := dialListening(d, netip.AddrPortFrom(p, uint16(port)).String()) //nolint:gosec // checked
		if err != nil {
			return fail(fmt.Errorf("open a test connection: %w", err))
		}
		probes = append(probes, probe{conn.(*net.TCPConn)})
	}
	conns, err := established(peers)
	if err != nil {
		return fail(err)
	}
	return probes, conns, nil
}

// dialListening retries while the peer refuses the connection.
func dialListening(d net.Dialer, address string) (net.Conn, error) {
	tick := time.NewTicker(listenPoll)
	defer tick.Stop()
	for began := time.Now(); ; <-tick.C {
		conn, err := d.Dial("tcp4", address)
		if err == nil || !errors.Is(err, unix.ECONNREFUSED) || time.Since(began) > listenTimeout {
			return conn, err
		}
	}
}

// unanswered sends a byte. It returns 1 if the peer has not acknowledged all data.
func (p probe) unanswered() int {
	_ = p.conn.SetWriteDeadline(time.Now().Add(time.Millisecond)) // a full buffer means unacknowledged data
	_, _ = p.conn.Write([]byte{'\n'})
	raw, err := p.conn.SyscallConn()
	if err != nil {
		return 0
	}
	waiting := 0
	_ = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && (info.Unacked > 0 || info.Notsent_bytes > 0) {
			waiting = 1
		}
	})
	return waiting
}

// established lists the open connections with the peers. Servers that listen on all addresses have
// theirs in the IPv6 table.
func established(peers []netip.Addr) ([]connection, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, fmt.Errorf("list connections: %w", err)
	}
	// sock_diag, which is to replace these files, is a kernel module that may be missing.
	sockets, err := proc.NetTCP() //nolint:staticcheck // see above
	if err != nil {
		return nil, fmt.Errorf("list connections: %w", err)
	}
	sockets6, err := proc.NetTCP6()                    //nolint:staticcheck // see above
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the kernel may have no IPv6
		return nil, fmt.Errorf("list connections: %w", err)
	}
	var out []connection
	for _, s := range append(sockets, sockets6...) {
		peer, _ := netip.AddrFromSlice(s.RemAddr)                             // always an address
		c := connection{peer.Unmap(), uint16(s.LocalPort), uint16(s.RemPort)} //nolint:gosec // ports
		if s.St == stateEstablished && slices.Contains(peers, c.peer) && !slices.Contains(out, c) {
			out = append(out, c)
		}
	}
	return out, nil
}
