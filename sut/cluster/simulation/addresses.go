package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file assigns IP addresses to machines and resolves their names. An IP address is held in the low 32 bits of
// a uint64, and a socket address is ip<<16 | port.

const (
	firstIP          = 10<<24 | 1         // 10.0.0.1; machine i starts at firstIP+i
	firstRelocatedIP = 10<<24 | 1<<16 | 1 // 10.1.0.1; the first address that Relocate assigns
	localhost        = 127<<24 | 1
	nameServer       = uint64(10<<24|254)<<16 | 53 // 10.0.0.254:53

	dnsQueryLatency = time.Millisecond
	dnsQueryTimeout = 5 * time.Second // resolv.conf's default
)

func socketAddress(ip uint64, port uint16) uint64 { return ip<<16 | uint64(port) }
func ipOf(addr uint64) uint64                     { return addr >> 16 }
func portOf(addr uint64) uint16                   { return uint16(addr) }

// inRange reports whether ip is one of the count addresses that start at first.
func inRange(ip, first, count uint64) bool { return ip >= first && ip-first < count }

// IP returns the machine's current IP address.
func (m *Machine) IP() string { return address(m.ip) }

// Relocate gives the machine an IP address that no machine has had. The machine's name resolves to the new address
// immediately, and packets to the old address are dropped. It fails with cluster.ErrRunning if a program is
// running.
func (m *Machine) Relocate() error {
	if m.Running() {
		return fmt.Errorf("relocate %s: %w", m.Name, cluster.ErrRunning)
	}
	m.ip = firstRelocatedIP + m.w.relocations
	m.w.relocations++
	return nil
}

// Find returns the index of the last machine with the given name, or -1 if there is none.
func (w *World) Find(name string) int {
	i := len(w.Machines) - 1
	for i >= 0 && w.Machines[i].Name != name {
		i--
	}
	return i
}

// resolveLoopback returns the socket address that a connection to addr reaches. It replaces a loopback or
// unspecified IP address with the machine's own.
func (m *Machine) resolveLoopback(addr uint64) uint64 {
	ip := ipOf(addr)
	isLoopback := ip>>24 == localhost>>24 // 127.0.0.0/8
	if ip == 0 || isLoopback {
		return socketAddress(m.ip, portOf(addr))
	}
	return addr
}

// machineAt returns the index of the machine that has a socket address's IP address, or -1 if there is none.
func (w *World) machineAt(addr uint64) int {
	ip := ipOf(addr)
	// Fast path for a machine that still has its first address.
	if inRange(ip, firstIP, uint64(len(w.Machines))) && w.Machines[ip-firstIP].ip == ip {
		return int(ip - firstIP)
	}
	return slices.IndexFunc(w.Machines, func(m *Machine) bool { return m.ip == ip })
}

// dropsPackets reports whether packets to a socket address are dropped without a reply, because its machine is
// powered off or has been relocated. An address that no machine ever had refuses connections instead.
func (w *World) dropsPackets(addr uint64) bool {
	if i := w.machineAt(addr); i >= 0 {
		return w.Machines[i].off
	}
	// No machine has the address now. Did one ever have it?
	ip := ipOf(addr)
	return inRange(ip, firstIP, uint64(len(w.Machines))) || inRange(ip, firstRelocatedIP, w.relocations)
}

// lookUpName resolves a host name and returns how long the lookup takes. The simulated name server knows only the
// machines' names. The WASI error number is 0 on success, errNoEntry for an unknown name, and errAgain if a network
// fault drops the query. A machine resolves localhost and its own name without a query, as if from /etc/hosts.
func (m *Machine) lookUpName(name string, timeout time.Duration) (ip uint64, took time.Duration, _ errno) {
	name = strings.TrimSuffix(name, ".")
	i := slices.IndexFunc(m.w.Machines, func(o *Machine) bool { return strings.EqualFold(o.Name, name) })
	query := packet{conn: noConn, from: socketAddress(m.ip, probePort), to: nameServer, size: udpHeaders}
	switch {
	case strings.EqualFold(name, "localhost"):
		return localhost, 0, 0
	case i == m.id:
		return m.ip, 0, 0
	case m.w.judgeRoundTrip(query) != accept: // a network fault blocks the query or its reply
		return 0, timeout, errAgain
	case i < 0:
		return 0, dnsQueryLatency, errNoEntry
	}
	return m.w.Machines[i].ip, dnsQueryLatency, 0
}
