package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	headers   = 40              // bytes of IPv4 and TCP in each packet
	mtu       = 1500            // bytes of the largest packet
	noConn    = -1              // the connection of a packet that belongs to none
	byAgent   = -1              // of endpoints that the fault agent has opened
	maxQueued = int64(4e8)      // a link with a limited rate drops datagrams that would wait longer
	perRate   = int64(8e6)      // nanoseconds that a byte takes at 1 kbit/s
	thousand  = 1000            // the chances of an impairment are per thousand
	mechanism = "the simulator" // of network faults, as their states name it
)

// A packet is what network faults see of a segment or a datagram. Addresses are ip<<16 | port.
type packet struct {
	conn     int // the even number of a TCP connection, or noConn
	from, to uint64
	size     int
}

func (p packet) reversed() packet {
	p.from, p.to = p.to, p.from
	return p
}

// packet describes what the endpoint id sends.
func (w *World) packet(id, size int) packet {
	e := w.ends[id]
	return packet{id &^ 1, e.local, e.remote, size + headers}
}

// A rule is a network fault on one machine.
type rule struct {
	agent.NetworkFault
	state  agent.NetworkFaultState // its counters
	began  int64
	conns  map[int]bool // that a half-open fault cuts off; never changed
	probes []int        // endpoints that the agent has opened
	busy   [2]int64     // until when the link sends what it was given; in and out
}

// matches reports whether the rule covers a packet. The machine of the rule has sent the packet if
// out is true, else it receives it.
func (r *rule) matches(p packet, out bool) bool {
	if !out {
		p = p.reversed()
	}
	switch {
	case out && !r.Out || !out && !r.In:
		return false
	case len(r.Peers) > 0 && !slices.Contains(r.Peers, address(p.to>>16)):
		return false
	case r.Action == agent.ActionHalfOpen:
		return r.conns[p.conn]
	case len(r.OwnPorts)+len(r.PeerPorts) == 0:
		return true
	}
	return slices.Contains(r.OwnPorts, int(uint16(p.from))) || slices.Contains(r.PeerPorts, int(uint16(p.to)))
}

// count adds packets to the counters of one direction.
func (r *rule) count(out bool, seen, dropped uint64) {
	s := &r.state
	if out {
		s.SeenOut, s.DroppedOut = s.SeenOut+seen, s.DroppedOut+dropped
	} else {
		s.SeenIn, s.DroppedIn = s.SeenIn+seen, s.DroppedIn+dropped
	}
}

// eachRule calls f with the rules that cover a packet: first the sender's, then the receiver's. It
// ends when f returns false.
func (w *World) eachRule(p packet, f func(r *rule, out bool) bool) {
	for i, addr := range [2]uint64{p.from, p.to} {
		m, out := w.machineAt(addr), i == 0
		if m < 0 {
			continue
		}
		for _, r := range w.Machines[m].rules {
			if r.matches(p, out) && !f(r, out) {
				return
			}
		}
	}
}

// A verdict decides about a packet, as in netfilter.
type verdict uint8

const (
	accept verdict = iota
	drop
	reject // the sender receives a RST
)

// judge applies cut links and network faults to a packet, and counts it unless it is accepted.
func (w *World) judge(p packet) (v verdict) {
	if from, to := w.machineAt(p.from), w.machineAt(p.to); from >= 0 && to >= 0 {
		switch l := w.link(from, to); {
		case l.Cut:
			l.Dropped++
			return drop
		case l.Reject:
			return reject
		}
	}
	w.eachRule(p, func(r *rule, out bool) bool {
		switch r.Action {
		case agent.ActionImpair:
			return true
		case agent.ActionReset:
			v = reject
		case agent.ActionDrop, agent.ActionHalfOpen:
			v = drop
		}
		r.count(out, 1, 1)
		return false
	})
	return v
}

// judgeRoundTrip judges a packet and the answer to it.
func (w *World) judgeRoundTrip(p packet) verdict {
	if v := w.judge(p); v != accept {
		return v
	}
	return w.judge(p.reversed())
}

// An effect is what impairments do to one packet.
type effect struct {
	lost, corrupt, twice bool
	late                 int64
}

// impair draws what impairments do to a packet that is sent at a time.
func (w *World) impair(p packet, at int64) (e effect) {
	w.eachRule(p, func(r *rule, out bool) bool {
		if r.Action == agent.ActionImpair {
			r.count(out, 1, 0)
			w.impairBy(r, out, p, at, &e)
		}
		return !e.lost
	})
	return e
}

func (w *World) impairBy(r *rule, out bool, p packet, at int64, e *effect) {
	hit := func(chance int) bool { return chance > 0 && w.rand.IntN(thousand) < chance }
	if hit(r.Loss) {
		r.count(out, 0, 1)
		e.lost = true
		return
	}
	if hit(r.Corrupt) {
		r.state.Corrupted++
		e.corrupt = true
	}
	if out && hit(r.Duplicate) {
		r.state.Duplicated++
		e.twice = true
	}
	switch {
	case r.DelayMS > 0 && hit(r.Reorder):
		r.state.Reordered++
	case r.DelayMS > 0:
		r.state.Delayed++
		e.late += int64((r.DelayMS + r.JitterMS*(2*w.rand.Float64()-1)) * float64(time.Millisecond))
	}
	if r.RateKbit == 0 {
		return
	}
	busy := &r.busy[0]
	if out {
		busy = &r.busy[1]
	}
	if p.conn == noConn && *busy-at > maxQueued {
		r.count(out, 0, 1)
		r.state.Overrun++
		e.lost = true
		return
	}
	*busy = max(*busy, at) + int64(p.size)*perRate/int64(r.RateKbit)
	e.late += *busy - at
}

// impairSegment returns how much later a segment arrives. TCP sends lost and corrupt packets again.
func (w *World) impairSegment(p packet, at int64) (late int64) {
	for left := p.size; left > 0; left -= mtu {
		p.size = min(left, mtu)
		again := int64(0)
		for rto := minRTO; ; rto = min(2*rto, maxRTO) {
			e := w.impair(p, at+again)
			if !e.lost && !e.corrupt {
				late = max(late, again+e.late)
				break
			}
			again += rto
		}
	}
	return late
}

// now is the time at which the machine's fault agent acts.
func (m *Machine) now() int64 { return max(m.time, m.w.now) }

func (m *Machine) since(t int64) float64 { return milliseconds(m.now() - t) }

func milliseconds(d int64) float64 { return float64(d) / float64(time.Millisecond) }

func (m *Machine) findRule(id string) int {
	return slices.IndexFunc(m.rules, func(r *rule) bool { return r.ID == id })
}

func (m *Machine) setNetworkFault(p agent.NetworkFault) (agent.NetworkFaultState, error) {
	r := &rule{NetworkFault: p, began: m.now()}
	if p.Action == agent.ActionHalfOpen {
		if err := m.selectConnections(r); err != nil {
			return r.state, err
		}
	}
	m.removeRule(p.ID)
	m.rules = append(m.rules, r)
	return m.networkFault(agent.FaultID{ID: p.ID})
}

// selectConnections makes a half-open fault cover all open connections with its peers. It first
// opens one more to each peer, as a probe.
func (m *Machine) selectConnections(r *rule) error {
	for _, peer := range r.Peers {
		i := slices.IndexFunc(m.w.Machines, func(o *Machine) bool { return o.IP() == peer })
		if i < 0 || m.w.Machines[i].listeners[uint16(r.ProbePort)] == nil {
			return fmt.Errorf("open a test connection: %s:%d does not listen", peer, r.ProbePort)
		}
		to := m.w.Machines[i]
		r.probes = append(r.probes, m.w.open(m, to, uint16(r.ProbePort)))
	}
	r.conns = map[int]bool{}
	for id, e := range m.w.ends {
		if e.machine == m.id && e.state == established && !e.closed && slices.Contains(r.Peers, address(e.remote>>16)) {
			r.conns[id&^1] = true
		}
	}
	return nil
}

func (m *Machine) networkFault(p agent.FaultID) (agent.NetworkFaultState, error) {
	i := m.findRule(p.ID)
	if i < 0 {
		return agent.NetworkFaultState{ID: p.ID}, nil
	}
	r := m.rules[i]
	s := r.state
	s.ID, s.Present, s.Via, s.SinceMS, s.Remaining = p.ID, true, mechanism, m.since(r.began), agent.Lease.Seconds()
	s.Connections, s.Probes = len(r.conns), len(r.probes)
	for _, id := range r.probes {
		m.w.send(id, segmentData, []byte("\n")) // an idle connection shows nothing
		if m.w.ends[id^1].rto > 0 {
			s.Unanswered++
		}
	}
	return s, nil
}

func (m *Machine) clearNetworkFault(p agent.FaultID) (none agent.None, _ error) {
	m.removeRule(p.ID)
	return none, nil
}

// removeRule ends one network fault, or all of them for an empty ID.
func (m *Machine) removeRule(id string) {
	m.rules = slices.DeleteFunc(m.rules, func(r *rule) bool {
		if id != "" && r.ID != id {
			return false
		}
		for _, e := range r.probes {
			m.w.closeEnd(e)
		}
		return true
	})
}

func (m *Machine) setClock(s agent.ClockSkew) (agent.ClockState, error) {
	m.Clock = Clock{s, time.Duration(m.now())}
	return m.clock(agent.None{})
}

func (m *Machine) clock(agent.None) (agent.ClockState, error) {
	s := agent.ClockState{ClockSkew: m.Clock.ClockSkew}
	if s.ClockSkew != (agent.ClockSkew{}) && m.Running() {
		s.Applied, s.Remaining, s.SinceMS = true, agent.Lease.Seconds(), m.since(int64(m.Clock.Since))
	}
	return s, nil
}

// limits are the limits on what the machine's program may use.
type limits struct {
	cpu, descriptors limit
	period           int64 // the present one, of a limited processor
	used             int64 // of its time in that period
}

// A limit applies to all lives of a program.
type limit struct {
	on      bool
	most    uint64
	since   int64
	refused uint64 // how often the running program has hit the limit
}

const (
	// limitDelay is how long a restarted program runs without its limits. An agent beside a real
	// daemon takes as long to notice the restart.
	limitDelay = int64(500 * time.Millisecond)
	// cpuPeriod is how often a limited program gets new processor time.
	cpuPeriod = int64(100 * time.Millisecond)
	// cpuCost is the processor time between two host calls of a program that is limited.
	cpuCost = int64(10 * time.Microsecond)
)

func (m *Machine) limit(r agent.Resource) (*limit, error) {
	switch r {
	case agent.CPU:
		return &m.limits.cpu, nil
	case agent.Descriptors:
		return &m.limits.descriptors, nil
	case agent.Threads:
	}
	return nil, agent.Unsupported("a simulated machine cannot limit %q", r)
}

func (m *Machine) setLimit(p agent.LimitParams) (s agent.LimitState, err error) {
	l, err := m.limit(p.Resource)
	switch {
	case err != nil:
		return s, err
	case !m.Running():
		return s, errNotRunning
	}
	*l = limit{on: true, most: p.Limit, since: m.now()}
	return m.limitState(agent.ResourceParams{Resource: p.Resource})
}

func (m *Machine) clearLimit(p agent.ResourceParams) (s agent.LimitState, err error) {
	l, err := m.limit(p.Resource)
	if err != nil {
		return s, err
	}
	*l = limit{}
	return m.limitState(p)
}

func (m *Machine) limitState(p agent.ResourceParams) (s agent.LimitState, err error) {
	l, err := m.limit(p.Resource)
	if err != nil {
		return s, err
	}
	s = agent.LimitState{Limit: agent.Unlimited, InForce: m.limited(l), Refused: l.refused}
	s.Ended = l.on && !s.InForce
	if l.on {
		s.SinceMS, s.Remaining = m.since(max(l.since, m.started+limitDelay)), agent.Lease.Seconds()
	}
	if p.Resource == agent.Descriptors {
		for _, f := range m.files {
			if f != nil {
				s.Used++
			}
		}
		s.Free = s.Limit - s.Used
	}
	if s.InForce {
		s.Limit = max(l.most, s.Used)
		s.Free = s.Limit - s.Used
	}
	return s, nil
}

// limited reports whether the limit holds for the running program.
func (m *Machine) limited(l *limit) bool {
	return l.on && m.Running() && (l.since > m.started || m.now() >= m.started+limitDelay)
}

// full reports whether the program has reached its limit of descriptors. It counts the refusal.
func (m *Machine) full() bool {
	l := &m.limits.descriptors
	if !l.on || !m.limited(l) {
		return false
	}
	s, _ := m.limitState(agent.ResourceParams{Resource: agent.Descriptors}) // the resource is known
	if s.Free > 0 {
		return false
	}
	l.refused++
	return true
}

// throttle returns how long the program takes for some host calls with the processor time that it
// gets. It waits for the next period when it has used up the present one.
func (m *Machine) throttle(calls int64) int64 {
	l := &m.limits
	if now := m.time / cpuPeriod; now != l.period {
		l.period, l.used = now, 0
	}
	d := calls * cpuCost
	if l.used += d; l.used <= cpuPeriod*int64(l.cpu.most)/1000 {
		return d
	}
	l.cpu.refused++
	return (l.period+1)*cpuPeriod - m.time
}

// exhaustMemory kills the program, as a kernel does when memory runs out.
func (m *Machine) exhaustMemory(agent.ExhaustMemoryParams) (r agent.ExhaustMemoryResult, _ error) {
	if !m.Running() {
		return r, errNotRunning
	}
	r.Kills, r.Usage = 1, m.running.mem.used
	m.Kill()
	m.outOfMemory = true
	return r, nil
}

// copyRules copies network faults for another world.
func copyRules(rules []*rule) []*rule {
	out := make([]*rule, len(rules))
	for i, r := range rules {
		c := *r
		out[i] = &c
	}
	return out
}
