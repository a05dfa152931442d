package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

const (
	firstIP    = 10<<24 | 1         // 10.0.0.1, of the first machine
	firstMoved = 10<<24 | 1<<16 | 1 // 10.1.0.1, of the first machine that moves
	localhost  = 127<<24 | 1
	nameServer = uint64(10<<24|254)<<16 | 53

	queryTime    = time.Millisecond
	queryTimeout = 5 * time.Second // the default of resolv.conf
)

// IP is the machine's address.
func (m *Machine) IP() string { return address(m.ip) }

// Relocate gives the machine an address that no machine has had. Its name leads there at once, and
// packets to the old address vanish. It fails with cluster.ErrRunning if a program runs.
func (m *Machine) Relocate() error {
	if m.Running() {
		return fmt.Errorf("relocate %s: %w", m.Name, cluster.ErrRunning)
	}
	m.ip = firstMoved + m.w.moves
	m.w.moves++
	return nil
}

// Find returns the index of the last machine with a name, or -1.
func (w *World) Find(name string) int {
	i := len(w.Machines) - 1
	for i >= 0 && w.Machines[i].Name != name {
		i--
	}
	return i
}

// route returns where a connection to an address leads: loopback addresses are the machine's own.
func (m *Machine) route(addr uint64) uint64 {
	if ip := addr >> 16; ip == 0 || ip>>24 == localhost>>24 {
		return m.ip<<16 | uint64(uint16(addr))
	}
	return addr
}

// host returns the machine that has an address, or -1.
func (w *World) host(addr uint64) int {
	ip := addr >> 16
	if i := ip - firstIP; i < uint64(len(w.Machines)) && w.Machines[i].ip == ip {
		return int(i)
	}
	return slices.IndexFunc(w.Machines, func(m *Machine) bool { return m.ip == ip })
}

// silent reports whether packets to an address vanish: its machine is off, or has moved. Addresses
// outside the world refuse them.
func (w *World) silent(addr uint64) bool {
	if i := w.host(addr); i >= 0 {
		return w.Machines[i].off
	}
	ip := addr >> 16
	return ip-firstIP < uint64(len(w.Machines)) || ip-firstMoved < w.moves
}

// query asks the world's name server, which knows the machines and nothing else. The error is
// errNoEntry for an unknown name, and errAgain if a network fault drops the query. A machine
// knows its own name and localhost without a query, as from /etc/hosts.
func (m *Machine) query(name string, timeout time.Duration) (ip uint64, took time.Duration, _ errno) {
	name = strings.TrimSuffix(name, ".")
	i := slices.IndexFunc(m.w.Machines, func(o *Machine) bool { return strings.EqualFold(o.Name, name) })
	switch {
	case strings.EqualFold(name, "localhost"):
		return localhost, 0, 0
	case i == m.id:
		return m.ip, 0, 0
	case m.w.judgeBoth(packet{noConn, m.ip<<16 | probePort, nameServer, udpHeaders}) != accept:
		return 0, timeout, errAgain
	case i < 0:
		return 0, queryTime, errNoEntry
	}
	return m.w.Machines[i].ip, queryTime, 0
}
