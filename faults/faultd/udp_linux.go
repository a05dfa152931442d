package faultd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// maxListeners bounds the open listeners; listenerLife is how long one stays open uncollected.
	maxListeners = 64
	listenerLife = 30 * time.Second
	// receiveBuffer holds the datagrams of the largest SendUDP.
	receiveBuffer = 16 << 20
	// maxCollect bounds a CollectUDP.
	maxCollect   = 20 * time.Second
	maxDatagrams = 10_000
	// udpHeaders is the size of the IPv4 and UDP headers.
	udpHeaders = 28
)

// Layout of a numbered datagram: a checksum of the rest, the number, the time of sending on the
// machine's monotonic clock, and padding.
const (
	numberAt    = 4
	sentAt      = 8
	paddingAt   = 16
	minDatagram = 32
	maxDatagram = 1400
)

// listeners receive numbered datagrams, which show what a link does to packets.
type listeners struct {
	mu   sync.Mutex
	open map[string]*listener
}

func (s *listeners) handlers() []handler {
	return []handler{
		handle(agent.ListenUDP, concurrent, s.listen), handle(agent.SendUDP, concurrent, sendUDP),
		handle(agent.CollectUDP, concurrent, s.collect),
	}
}

// listener counts the datagrams that arrive at one port.
type listener struct {
	conn *net.UDPConn
	more chan struct{} // signals an arrival

	mu          sync.Mutex
	seen        map[uint32]bool
	highest     uint32
	res         agent.CollectUDPResult
	total       int
	delays      []time.Duration
	first, last int64 // arrivals on the monotonic clock
}

// listen opens a listener.
func (s *listeners) listen(_ context.Context, p agent.ListenUDPParams) (agent.ListenUDPResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]*listener{}
	}
	if p.ID == "" || len(p.ID) > maxID || s.open[p.ID] != nil || len(s.open) >= maxListeners {
		return agent.ListenUDPResult{}, agent.BadRequest(
			"cannot open listener %q: want a new ID of 1 to %d bytes; %d of %d listeners are open",
			p.ID, maxID, len(s.open), maxListeners)
	}
	conn, err := net.ListenUDP("udp4", nil)
	if err != nil {
		return agent.ListenUDPResult{}, fmt.Errorf("open listener: %w", err)
	}
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // without the larger buffer many datagrams at once look like packet loss
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBuffer)
		})
	}
	k := &listener{conn: conn, more: make(chan struct{}, 1), seen: map[uint32]bool{}}
	s.open[p.ID] = k
	go func() {
		_ = conn.SetReadDeadline(time.Now().Add(listenerLife))
		k.read()
		s.forget(p.ID, k)
	}()
	return agent.ListenUDPResult{Port: conn.LocalAddr().(*net.UDPAddr).Port}, nil
}

func (s *listeners) forget(id string, k *listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[id] == k {
		delete(s.open, id)
	}
	_ = k.conn.Close() // nothing to flush
}

func (k *listener) read() {
	b := make([]byte, maxDatagram+1)
	for {
		n, err := k.conn.Read(b)
		if err != nil {
			return
		}
		k.take(b[:n], monotonic())
		select {
		case k.more <- struct{}{}:
		default:
		}
	}
}

func (k *listener) take(b []byte, now int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.total++; k.total == 1 {
		k.first = now
	} else {
		k.res.Bytes += len(b) + udpHeaders
	}
	k.last = now
	if len(b) < minDatagram || crc32.ChecksumIEEE(b[numberAt:]) != binary.BigEndian.Uint32(b) {
		k.res.Corrupted++
		return
	}
	number := binary.BigEndian.Uint32(b[numberAt:])
	switch {
	case k.seen[number]:
		k.res.Duplicated++
		return
	case number < k.highest:
		k.res.Reordered++
	}
	k.seen[number], k.highest = true, max(k.highest, number)
	k.res.Received++
	k.delays = append(k.delays, time.Duration(now-int64(binary.BigEndian.Uint64(b[sentAt:])))) //nolint:gosec // a time
}

// collect waits for datagrams and closes the listener.
func (s *listeners) collect(ctx context.Context, p agent.CollectUDPParams) (agent.CollectUDPResult, error) {
	s.mu.Lock()
	k := s.open[p.ID]
	s.mu.Unlock()
	if k == nil || p.QuietMS < 0 || p.BoundMS < 0 {
		return agent.CollectUDPResult{}, agent.BadRequest(
			"cannot collect from %q within %v ms: want an open listener and positive times", p.ID, p.BoundMS)
	}
	k.await(ctx, p)
	s.forget(p.ID, k)
	return k.result(), nil
}

func (k *listener) await(ctx context.Context, p agent.CollectUDPParams) {
	bound := time.NewTimer(min(agent.Duration(p.BoundMS), maxCollect))
	defer bound.Stop()
	quiet := time.NewTimer(agent.Duration(p.QuietMS))
	defer quiet.Stop()
	for k.count() < p.Want {
		select {
		case <-k.more:
			quiet.Reset(agent.Duration(p.QuietMS))
		case <-quiet.C:
			if !k.pending() {
				return
			}
			quiet.Reset(agent.Duration(p.QuietMS)) // a busy machine delays the reader, not the datagrams
		case <-bound.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// pending reports whether datagrams wait to be read.
func (k *listener) pending() bool {
	raw, err := k.conn.SyscallConn()
	if err != nil {
		return false
	}
	waiting := 0
	_ = raw.Control(func(fd uintptr) { waiting, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	return waiting > 0
}

func (k *listener) count() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.res.Received
}

func (k *listener) result() agent.CollectUDPResult {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.res
	if n := len(k.delays); n > 0 {
		slices.Sort(k.delays)
		r.MinMS, r.MedianMS, r.MaxMS = agent.MS(k.delays[0]), agent.MS(k.delays[n/2]), agent.MS(k.delays[n-1])
	}
	r.FirstMS, r.LastMS = float64(k.first)/1e6, float64(k.last)/1e6
	return r
}

// monotonic reads CLOCK_MONOTONIC, which all containers of a machine share.
func monotonic() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for unknown clocks
	return t.Nano()
}

// sendUDP sends numbered datagrams.
func sendUDP(_ context.Context, p agent.SendUDPParams) (agent.SendUDPResult, error) {
	host, port, err := net.SplitHostPort(p.Address)
	if err != nil || p.Count < 1 || p.Count > maxDatagrams || p.Bytes < minDatagram || p.Bytes > maxDatagram {
		return agent.SendUDPResult{}, agent.BadRequest(
			"cannot send %d datagrams of %d bytes to %q: want 1 to %d of %d to %d bytes, to host:port",
			p.Count, p.Bytes, p.Address, maxDatagrams, minDatagram, maxDatagram)
	}
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error { // no checksum: corrupted datagrams must arrive
		var err error
		return errors.Join(c.Control(func(fd uintptr) {
			err = errors.Join(unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NO_CHECK, 1),
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, min(p.FromPort, 1)))
		}), err)
	}, LocalAddr: &net.UDPAddr{Port: p.FromPort}}
	conn, err := d.Dial("udp4", net.JoinHostPort(host, port))
	if err != nil {
		return agent.SendUDPResult{}, fmt.Errorf("open socket: %w", err)
	}
	defer func() { _ = conn.Close() }() // nothing to flush
	var res agent.SendUDPResult
	b := make([]byte, p.Bytes)
	for i := paddingAt; i < len(b); i++ {
		b[i] = byte(i)
	}
	for i := range p.Count {
		binary.BigEndian.PutUint32(b[numberAt:], uint32(i))             //nolint:gosec // at most maxDatagrams
		binary.BigEndian.PutUint64(b[sentAt:], uint64(monotonic()))     //nolint:gosec // not negative
		binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[numberAt:])) // of the rest
		if _, err := conn.Write(b); err == nil || errors.Is(err, syscall.EPERM) {
			res.Sent++
		}
	}
	return res, nil
}
