package simulation

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	probePort   = 61000 // from which a fault agent sends
	udpHeaders  = 28
	udpInterval = int64(5 * time.Microsecond) // between two datagrams
)

// address writes an IP address.
func address(ip uint64) string {
	return netip.AddrFrom4([4]byte{byte(ip >> 24), byte(ip >> 16), byte(ip >> 8), byte(ip)}).String()
}

// parseAddress reads host:port as ip<<16 | port.
func parseAddress(s string) (uint64, error) {
	a, err := netip.ParseAddrPort(s)
	if err != nil || !a.Addr().Is4() {
		return 0, agent.BadRequest("%q is not IPv4:port", s)
	}
	b := a.Addr().As4()
	return uint64(b[0])<<40 | uint64(b[1])<<32 | uint64(b[2])<<24 | uint64(b[3])<<16 | uint64(a.Port()), nil
}

func timeout(ms int) int64 {
	if ms == 0 {
		return int64(time.Second)
	}
	return int64(ms) * int64(time.Millisecond)
}

// dial makes one connection attempt. It sends the first packet again as Linux does.
func (m *Machine) dial(p agent.DialParams) (r agent.DialResult, _ time.Duration, err error) {
	to, err := parseAddress(p.Address)
	if err != nil {
		return r, 0, err
	}
	syn, limit := packet{noConn, m.ip<<16 | probePort, to, headers}, timeout(p.TimeoutMS)
	for at, rto := int64(0), synRTO; at < limit; at, rto = at+rto, 2*rto {
		v := m.w.judgeRoundTrip(syn)
		took := at + m.w.delay(syn, m.now()+at) + m.w.delay(syn.reversed(), m.now()+at)
		if v == drop || took > limit || m.w.dropsPackets(to) {
			continue
		}
		r.Answered, r.Connected = true, v == accept && m.w.listener(to) != nil
		if r.Reset = !r.Connected; r.Reset {
			r.Error = "connection refused"
		}
		r.TookMS = milliseconds(took)
		return r, time.Duration(took), nil
	}
	r.Error, r.TookMS = "i/o timeout", milliseconds(limit)
	return r, time.Duration(limit), nil
}

// resolve sends one query for a name.
func (m *Machine) resolve(p agent.ResolveParams) (r agent.ResolveResult, _ time.Duration, _ error) {
	ip, took, e := m.lookUpName(p.Name, time.Duration(timeout(p.TimeoutMS)))
	r.TookMS = agent.MS(took)
	switch e {
	case errAgain:
		r.Error = "i/o timeout"
	case errNoEntry:
		r.Error = "no such host"
	default:
		r.Addresses = []string{address(ip)}
	}
	return r, took, nil
}

// A datagram has arrived at a listener.
type datagram struct {
	number, size int
	sent, at     int64
	corrupt      bool
}

func (m *Machine) listenUDP(p agent.ListenUDPParams) (agent.ListenUDPResult, error) {
	const firstPort = 40000
	if m.datagrams == nil {
		m.datagrams = map[string][]datagram{}
		m.listening = map[uint16]string{}
	}
	port := uint16(firstPort + len(m.listening))
	m.listening[port], m.datagrams[p.ID] = p.ID, nil
	return agent.ListenUDPResult{Port: int(port)}, nil
}

// sendUDP draws what becomes of each datagram. The listener has them at once, with the times of
// their arrival.
func (m *Machine) sendUDP(p agent.SendUDPParams) (r agent.SendUDPResult, _ error) {
	to, err := parseAddress(p.Address)
	if err != nil {
		return r, err
	}
	peer := m.w.machineAt(to)
	for i := range p.Count {
		r.Sent++
		at := m.now() + int64(i)*udpInterval
		pk := packet{noConn, m.ip<<16 | uint64(cmp.Or(p.FromPort, probePort)), to, p.Bytes + udpHeaders}
		if peer < 0 || m.w.judge(pk) != accept {
			continue
		}
		o := m.w.Machines[peer]
		id := o.listening[uint16(to)]
		e := m.w.impair(pk, at)
		if e.lost {
			continue
		}
		d := datagram{i, pk.size, at, at + int64(m.w.link(m.id, peer).Latency) + e.late, e.corrupt}
		o.datagrams[id] = append(o.datagrams[id], d)
		if e.twice {
			o.datagrams[id] = append(o.datagrams[id], d)
		}
	}
	return r, nil
}

// collectUDP sums up what has arrived, or is still on its way.
func (m *Machine) collectUDP(p agent.CollectUDPParams) (r agent.CollectUDPResult, _ time.Duration, _ error) {
	all := m.datagrams[p.ID]
	delete(m.datagrams, p.ID)
	slices.SortStableFunc(all, func(a, b datagram) int { return cmp.Compare(a.at, b.at) })
	seen, highest := map[int]bool{}, 0
	var delays []float64
	last := m.now()
	for i, d := range all {
		if last = max(last, d.at); i == 0 {
			r.FirstMS = milliseconds(d.at)
		} else {
			r.Bytes += d.size
		}
		r.LastMS = milliseconds(d.at)
		switch {
		case d.corrupt:
			r.Corrupted++
			continue
		case seen[d.number]:
			r.Duplicated++
			continue
		case d.number < highest:
			r.Reordered++
		}
		seen[d.number], highest = true, max(highest, d.number)
		r.Received++
		delays = append(delays, milliseconds(d.at-d.sent))
	}
	if len(delays) > 0 {
		slices.Sort(delays)
		r.MinMS, r.MedianMS, r.MaxMS = delays[0], delays[len(delays)/2], delays[len(delays)-1]
	}
	took := time.Duration(last - m.now())
	if r.Received < p.Want {
		took += time.Duration(p.QuietMS * float64(time.Millisecond))
	}
	return r, min(took, time.Duration(p.BoundMS*float64(time.Millisecond))), nil
}
