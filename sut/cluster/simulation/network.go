package simulation

import (
	"slices"
	"time"
)

// A Link carries packets from one machine to another, in one direction. TCP hides loss: a lost
// segment arrives late, and after a cut it arrives when the link is healed.
type Link struct {
	Cut     bool
	Reject  bool // each packet is answered with a RST
	Latency time.Duration
	Jitter  time.Duration // the median of what is added to Latency; a few packets get much more
	Loss    float64       // share of lost segments, from 0 to 1
	Dropped int           // packets that a cut has stopped
}

const (
	window = 1 << 20 // bytes that are sent but not read yet, before a writer must wait
	minRTO = int64(200 * time.Millisecond)
	maxRTO = int64(30 * time.Second)
	synRTO = int64(time.Second)

	maxJitter = int64(50 * time.Millisecond) // of links whose median is less
)

// An endpoint is one side of a TCP connection. The number of the other side differs in the lowest
// bit.
type endpoint struct {
	machine    int // -1 until the connection attempt arrives
	generation int // of the machine, when it opened this side
	local      uint64
	remote     uint64
	name       string // see [Segment]; "" until it is needed
	state      endState
	err        errno
	in         []byte // arrived, not read yet
	eof        bool   // after in
	closed     bool   // by the program
	queue      []segment
	flight     int // bytes in queue and in
	rto        int64
	full       bool // the other side waits for room
}

type endState uint8

const (
	connecting endState = iota
	established
	dead
)

type segment struct {
	at   int64
	data []byte
	kind segmentKind
}

type segmentKind uint8

const (
	segmentData segmentKind = iota
	segmentFin
)

func (w *World) link(from, to int) *Link { return &w.links[from*len(w.Machines)+to] }

// Link returns the link from one machine to another. The caller may change it.
func (w *World) Link(from, to *Machine) *Link { return w.link(from.id, to.id) }

// Isolate cuts m off from all other machines, or connects it again.
func (w *World) Isolate(m *Machine, cut bool) {
	for _, o := range w.Machines {
		if o != m {
			w.Link(m, o).Cut, w.Link(o, m).Cut = cut, cut
		}
	}
}

// delay draws how long a packet, or all those of a segment, takes when it is sent at a time.
func (w *World) delay(p packet, at int64) int64 {
	from, to := w.machineAt(p.from), w.machineAt(p.to)
	if from < 0 || to < 0 {
		return 0
	}
	l := w.link(from, to)
	d := int64(l.Latency) + w.jitter(int64(l.Jitter))
	for rto := minRTO; l.Loss > 0 && w.rand.Float64() < l.Loss; rto = min(2*rto, maxRTO) {
		d += rto
	}
	return d + w.impairSegment(p, at)
}

// jitter draws how long a packet waits in queues. A few wait long. Steps that usually follow each
// other closely are then far apart, and a crash can hit between them.
func (w *World) jitter(median int64) int64 {
	if median == 0 {
		return 0
	}
	u := w.rand.Float64()
	return min(int64(float64(median)*u/(1-u)), max(median, maxJitter))
}

// connect begins a connection from m and returns the number of its endpoint.
func (w *World) connect(m *Machine, to uint64) int {
	id := w.addConnection(m, to)
	w.schedule(m.time+w.delay(w.packet(id, 0), m.time), eventSyn, id)
	return id
}

func (w *World) addConnection(m *Machine, to uint64) int {
	const firstPort, ports = 32768, 28000
	m.ports++
	id := len(w.ends)
	e := &endpoint{machine: m.id, generation: m.generation, local: m.ip<<16 | (firstPort + m.ports%ports), remote: to}
	w.ends = append(w.ends, e, &endpoint{machine: -1, state: dead, local: to, remote: e.local})
	return id
}

// open opens a connection between the fault agent of m and a port that another machine listens on.
func (w *World) open(m, to *Machine, port uint16) int {
	id := w.addConnection(m, to.ip<<16|uint64(port))
	e, o := w.ends[id], w.ends[id^1]
	e.generation, e.state = byAgent, established
	o.machine, o.generation, o.state = to.id, to.generation, established
	to.listeners[port].backlog = append(to.listeners[port].backlog, id^1)
	w.wake(to, w.now)
	return id
}

// listener returns what listens at an address, or nil.
func (w *World) listener(addr uint64) *listener {
	if i := w.machineAt(addr); i >= 0 {
		return w.Machines[i].listeners[uint16(addr)]
	}
	return nil
}

// synArrived answers a connection attempt for the other machine.
func (w *World) synArrived(id int) {
	e, o := w.ends[id], w.ends[id^1]
	if e.closed {
		return
	}
	switch v := w.judgeRoundTrip(w.packet(id, 0)); {
	case v == reject:
		w.reset(id, errConnRefused, 0)
		return
	case v == drop || w.dropsPackets(e.remote):
		e.rto = min(max(synRTO, 2*e.rto), maxRTO) // Linux repeats a SYN like this
		w.schedule(w.now+e.rto, eventSyn, id)
		return
	}
	back := w.delay(w.packet(id^1, 0), w.now)
	l := w.listener(e.remote)
	if l == nil {
		w.reset(id, errConnRefused, back)
		return
	}
	m := w.Machines[w.machineAt(e.remote)]
	o.machine, o.generation, o.state = m.id, m.generation, established
	l.backlog = append(l.backlog, id^1)
	w.wake(m, w.now)
	w.schedule(w.now+back, eventOpen, id)
}

// owns reports whether the program that opened an endpoint still runs.
func (m *Machine) owns(e *endpoint) bool {
	return e.generation == m.generation || e.generation == byAgent
}

func (w *World) opened(id int) {
	if e := w.ends[id]; e.state == connecting {
		e.state, e.rto = established, 0
		w.wake(w.Machines[e.machine], w.now)
	}
}

// reset ends the connection for one side.
func (w *World) reset(id int, why errno, after int64) {
	w.ends[id].err = why
	w.schedule(w.now+after, eventReset, id)
}

func (w *World) resetArrived(id int) {
	e := w.ends[id]
	e.state, e.queue = dead, nil
	if e.err == 0 {
		e.err = errConnReset
	}
	w.wake(w.Machines[e.machine], w.now)
}

// send puts a segment on its way to the other side of id.
func (w *World) send(id int, kind segmentKind, data []byte) {
	m, o := w.Machines[w.ends[id].machine], w.ends[id^1]
	if o.machine < 0 {
		return
	}
	if w.OnSend != nil && kind == segmentData {
		w.OnSend(Segment{w.Now(), w.endName(id), w.endName(id ^ 1), data})
	}
	at := m.now() + w.delay(w.packet(id, len(data)), m.now())
	if k := len(o.queue); k > 0 {
		at = max(at, o.queue[k-1].at)
	} else {
		w.schedule(at, eventArrive, id^1)
	}
	o.queue = append(o.queue, segment{at, data, kind})
	o.flight += len(data)
}

// arrive delivers to id what is due. If the way is cut, all of it is sent again later.
func (w *World) arrive(id int) {
	e, o := w.ends[id], w.ends[id^1]
	if len(e.queue) == 0 {
		return
	}
	m := w.Machines[e.machine]
	v := w.judgeRoundTrip(w.packet(id^1, 0))
	if v == reject {
		e.queue = nil
		w.reset(id^1, errConnReset, 0)
		return
	}
	if e.rto > 0 && w.machineAt(e.remote) < 0 { // the sender has moved, and repeats nothing
		e.queue = nil
		return
	}
	if v == drop || w.dropsPackets(e.local) {
		e.rto = min(max(minRTO, 2*e.rto), maxRTO)
		w.schedule(w.now+e.rto, eventArrive, id)
		return
	}
	e.rto = 0
	for len(e.queue) > 0 && e.queue[0].at <= w.now {
		s := e.queue[0]
		e.queue = e.queue[1:]
		w.trace(id, s)
		switch {
		case !m.owns(e) || e.closed && s.kind == segmentData: // the receiver is gone
			e.queue = nil
			if w.Machines[o.machine].owns(o) && !o.closed {
				w.reset(id^1, errConnReset, w.delay(w.packet(id, 0), w.now))
			}
			return
		case s.kind == segmentFin:
			e.eof = true
		case len(e.in) == 0:
			e.in = slices.Clip(s.data) // nothing changes a segment
		default:
			e.in = append(e.in, s.data...)
		}
	}
	if len(e.queue) > 0 {
		w.schedule(e.queue[0].at, eventArrive, id)
	}
	w.wake(m, w.now)
}

// read takes what has arrived.
func (w *World) read(id int, to []byte) (int, errno) {
	e := w.ends[id]
	switch {
	case len(e.in) > 0:
		n := copy(to, e.in)
		e.in = e.in[n:]
		if len(e.in) == 0 {
			e.in = nil
		}
		e.flight -= n
		if e.full && e.flight < window/2 {
			e.full = false
			now := w.Machines[e.machine].time
			w.schedule(now+w.delay(w.packet(id, 0), now), eventSendReady, id^1)
		}
		return n, 0
	case e.state == dead:
		return 0, e.err
	case e.eof:
		return 0, 0
	}
	return 0, errAgain
}

func (w *World) write(id int, p []byte) (int, errno) {
	e, o := w.ends[id], w.ends[id^1]
	switch {
	case e.state == dead:
		return 0, errPipe
	case e.state == connecting:
		return 0, errAgain
	case o.flight >= window:
		o.full = true
		return 0, errAgain
	}
	p = p[:min(len(p), window)]
	w.send(id, segmentData, slices.Clone(p))
	return len(p), 0
}

func (w *World) readable(id int) bool {
	e := w.ends[id]
	return len(e.in) > 0 || e.eof || e.state == dead
}

func (w *World) writable(id int) bool {
	e, o := w.ends[id], w.ends[id^1]
	if e.state == established && o.flight >= window {
		o.full = true
		return false
	}
	return e.state != connecting
}

func (w *World) closeEnd(id int) {
	if e := w.ends[id]; !e.closed {
		e.closed, e.in = true, nil
		if e.state == established {
			w.send(id, segmentFin, nil)
		}
	}
}
