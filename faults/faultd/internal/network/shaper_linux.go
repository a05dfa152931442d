package network

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// queueQuiet is how long the kernel's queue must be quiet to count as empty.
	queueQuiet = 5 * time.Millisecond
	// queueClose bounds the wait for an empty queue.
	queueClose = 200 * time.Millisecond
	// maxBacklog is the longest delay by a limited rate. Packets beyond it are dropped, as by a
	// full router.
	maxBacklog = 400 * time.Millisecond
	// takeAtOnce is how many packets are read before due packets are released.
	takeAtOnce = 256
	// copyMark marks duplicates, which must not be duplicated again.
	copyMark = 0x756e6931
	// lengthCopied is the part of a packet that shows its length: the IP header.
	lengthCopied = 20
	wholePacket  = 0xffff
)

// shaper impairs packets as a bad link does. nftables hands them over, and one thread handles them:
//
//	nft rule -> NFQUEUE(bypass) -> kernel's queue -> take -> held until due -> release -> accept
//	                                                   |                         |
//	                                                   +-> dropped               +-> duplicate, by a raw socket
//
// A seeded generator for each direction decides what happens to a packet. Packets leave in the
// order in which they came, unless reordering is wanted.
//
// If the agent dies or hangs, packets pass: the rule bypasses an unread queue, and its set elements
// expire.
type shaper struct {
	queue *queue
	raw   int // sends duplicates; -1 if there are none
	wake  int // an eventfd that ends the thread
	p     agent.Impairment
	done  chan struct{}
	once  sync.Once

	// The thread alone uses the rest.
	flows [2]flow // outgoing, incoming
	held  heldQueue
	order uint64

	closing atomic.Bool
	stats   shaperStats
}

// flow is one direction.
type flow struct {
	rng  *rand.Rand
	last time.Time // when the last packet is due; later ones wait for it
	free time.Time // when a limited link has sent everything
}

// shaperStats counts packets.
type shaperStats struct {
	taken, late, duplicated, corrupted, reordered, overrun atomic.Uint64
	lost                                                   [2]atomic.Uint64 // by direction, including overrun
}

// heldPacket waits until it is due.
type heldPacket struct {
	id    uint32
	order uint64
	due   time.Time
	data  []byte // the changed packet; nil if it is unchanged
	copy  []byte // the duplicate; nil for none
}

// newShaper binds a queue. Packets come once a rule sends them there.
func newShaper(number uint16, p agent.Impairment) (*shaper, error) {
	s := &shaper{p: p, raw: -1, done: make(chan struct{})}
	for i := range s.flows {
		s.flows[i].rng = rand.New(rand.NewPCG(p.Seed, uint64(i))) //nolint:gosec // repeatable on purpose
	}
	var err error
	if s.queue, err = openQueue(number, bytesNeeded(p)); err != nil {
		return nil, err
	}
	if s.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, errors.Join(fmt.Errorf("make event: %w", err), s.queue.close())
	}
	if p.Duplicate > 0 {
		if s.raw, err = rawSocket(); err != nil {
			return nil, errors.Join(err, unix.Close(s.wake), s.queue.close())
		}
	}
	go s.run()
	return s, nil
}

// bytesNeeded returns how many bytes of each packet the agent must read. If it reads any, the kernel
// splits large packets first, as on a wire, and fills in their checksums.
func bytesNeeded(p agent.Impairment) int {
	switch {
	case p.Duplicate > 0 || p.Corrupt > 0:
		return wholePacket
	case p.RateKbit > 0:
		return lengthCopied
	default:
		return 0
	}
}

// rawSocket opens a socket for complete packets, which it marks.
func rawSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if errors.Is(err, unix.EPERM) {
		return -1, agent.Unsupported("duplicate packets need the capability NET_RAW")
	}
	if err != nil {
		return -1, fmt.Errorf("open raw socket: %w", err)
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, copyMark); err != nil {
		return -1, errors.Join(fmt.Errorf("mark raw socket: %w", err), unix.Close(fd))
	}
	return fd, nil
}

// run handles packets until close.
func (s *shaper) run() {
	runtime.LockOSThread()
	defer close(s.done)
	fds := []unix.PollFd{
		{Fd: int32(s.queue.fd), Events: unix.POLLIN}, //nolint:gosec // a descriptor
		{Fd: int32(s.wake), Events: unix.POLLIN},     //nolint:gosec // a descriptor
	}
	for !s.closing.Load() {
		s.release(time.Now())
		s.wait(fds)
		s.takeSome()
	}
	s.drain(fds[:1])
}

// wait returns when a packet arrives or is due, or the shaper is closing.
func (s *shaper) wait(fds []unix.PollFd) {
	var until *unix.Timespec
	if due, some := s.held.first(); some {
		t := unix.NsecToTimespec(max(0, time.Until(due).Nanoseconds()))
		until = &t
	}
	_, _ = unix.Ppoll(fds, until, nil) // the caller checks everything after an interruption too
}

// takeSome handles the packets that have arrived and returns their number.
func (s *shaper) takeSome() int {
	for n := range takeAtOnce {
		p, ok := s.queue.read()
		if !ok {
			s.queue.flush()
			return n
		}
		s.take(p, time.Now())
	}
	s.queue.flush()
	return takeAtOnce
}

// take decides what happens to a packet.
func (s *shaper) take(p packet, now time.Time) {
	s.stats.taken.Add(1)
	if s.closing.Load() {
		s.queue.verdict(p.id, verdictAccept, nil)
		return
	}
	direction := 0
	if p.hook == hookIn {
		direction = 1
	}
	f := &s.flows[direction]
	lose, twice, flip, ahead := f.chance(s.p.Loss), f.chance(s.p.Duplicate), f.chance(s.p.Corrupt), f.chance(s.p.Reorder)
	due := s.due(f, now, ahead)
	rated, full := s.rated(f, due, p.length)
	at := f.position(s.p.Corrupt)
	if lose || full {
		if full && !lose {
			s.stats.overrun.Add(1)
		}
		s.stats.lost[direction].Add(1)
		s.queue.verdict(p.id, verdictDrop, nil)
		return
	}
	h := heldPacket{id: p.id, order: s.order, due: rated}
	s.order++
	if flip {
		h.data = flipBit(p.payload, at)
		s.stats.corrupted.Add(1)
	}
	if twice && direction == 0 {
		h.copy = append([]byte(nil), p.payload...)
		s.stats.duplicated.Add(1)
	}
	late := h.due.After(now)
	if late {
		s.stats.late.Add(1)
	}
	if late || s.held.Len() > 0 {
		heap.Push(&s.held, h)
		return
	}
	s.accept(h) // nothing is queued before it, and it is due
}

// chance is true for permille of 1000 packets.
func (f *flow) chance(permille int) bool { return permille > 0 && f.rng.IntN(perThousand) < permille }

// position picks the bit that is flipped.
func (f *flow) position(corrupt int) uint64 {
	if corrupt == 0 {
		return 0
	}
	return f.rng.Uint64()
}

// due returns when the packet leaves, without a limited rate. An overtaking packet is not delayed.
func (s *shaper) due(f *flow, now time.Time, ahead bool) time.Time {
	wait := agent.Duration(s.p.DelayMS)
	if jitter := agent.Duration(s.p.JitterMS); jitter > 0 {
		wait += time.Duration(f.rng.Int64N(2*int64(jitter)+1)) - jitter
	}
	if ahead {
		if f.last.After(now) {
			s.stats.reordered.Add(1)
		}
		return now
	}
	due := now.Add(wait)
	if due.Before(f.last) {
		due = f.last
	}
	f.last = due
	return due
}

// rated returns when a link of limited rate has sent the packet, and whether it must be dropped
// instead.
func (s *shaper) rated(f *flow, due time.Time, length int) (time.Time, bool) {
	if s.p.RateKbit == 0 {
		return due, false
	}
	start := due
	if f.free.After(start) {
		start = f.free
	}
	if start.Sub(due) > maxBacklog {
		return due, true
	}
	f.free = start.Add(time.Duration(length) * 8 * time.Second / time.Duration(s.p.RateKbit*1000))
	return f.free, false
}

// flipBit returns the packet with one bit flipped behind its IP header. Checksums detect any single
// bit.
func flipBit(payload []byte, at uint64) []byte {
	out := append([]byte(nil), payload...)
	header := 0
	if len(out) > 0 {
		header = int(out[0]&0x0f) * 4
	}
	if body := len(out) - header; body > 0 {
		bit := at % uint64(8*body)
		out[header+int(bit/8)] ^= 1 << (bit % 8) //nolint:gosec // within the packet
	}
	return out
}

// read adds the shaper's counts to the state.
func (s *shaper) read(r *agent.NetworkFaultState) {
	r.Via = viaNFQUEUE
	r.DroppedOut, r.DroppedIn = s.stats.lost[0].Load(), s.stats.lost[1].Load()
	r.Delayed, r.Duplicated, r.Corrupted = s.stats.late.Load(), s.stats.duplicated.Load(), s.stats.corrupted.Load()
	r.Reordered, r.Overrun = s.stats.reordered.Load(), s.stats.overrun.Load()
	r.Overflow = queueLosses(s.queue.number)
}

// release lets packets pass that are due.
func (s *shaper) release(now time.Time) {
	for {
		due, some := s.held.first()
		if !some || due.After(now) {
			break
		}
		s.accept(heap.Pop(&s.held).(heldPacket))
	}
	s.queue.flush()
}

// accept lets a packet pass, and its duplicate after it.
func (s *shaper) accept(h heldPacket) {
	s.queue.verdict(h.id, verdictAccept, h.data)
	if h.copy == nil {
		return
	}
	s.queue.flush()
	to := unix.SockaddrInet4{}
	copy(to.Addr[:], h.copy[offsetDestination:])
	_ = unix.Sendto(s.raw, h.copy, 0, &to) // if the kernel has no room, the receiver's count shows it
}

// close releases all held packets and closes the queue. The rule that feeds it must be gone.
func (s *shaper) close() (err error) {
	s.once.Do(func() {
		s.closing.Store(true)
		_, err = unix.Write(s.wake, []byte{1, 0, 0, 0, 0, 0, 0, 0})
		<-s.done
		err = errors.Join(err, unix.Close(s.wake), s.queue.close())
		if s.raw >= 0 {
			err = errors.Join(err, unix.Close(s.raw))
		}
	})
	return err
}

// drain lets everything pass until the queue is empty.
func (s *shaper) drain(fds []unix.PollFd) {
	for s.held.Len() > 0 {
		s.accept(heap.Pop(&s.held).(heldPacket))
	}
	s.queue.flush()
	for end := time.Now().Add(queueClose); time.Now().Before(end); {
		t := unix.NsecToTimespec(queueQuiet.Nanoseconds())
		n, err := unix.Ppoll(fds, &t, nil)
		if s.takeSome() == 0 && n == 0 && err == nil {
			return
		}
	}
}

// heldQueue is a heap of packets by due time, then by order of arrival: see container/heap.
type heldQueue []heldPacket

func (q heldQueue) Len() int      { return len(q) }
func (q heldQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q heldQueue) Less(i, j int) bool {
	return cmp.Or(q[i].due.Compare(q[j].due), cmp.Compare(q[i].order, q[j].order)) < 0
}

// Push implements heap.Interface.
func (q *heldQueue) Push(h any) { *q = append(*q, h.(heldPacket)) }

// Pop implements heap.Interface.
func (q *heldQueue) Pop() any {
	last := len(*q) - 1
	h := (*q)[last]
	(*q)[last] = heldPacket{} // releases its data
	*q = (*q)[:last]
	return h
}

func (q heldQueue) first() (time.Time, bool) {
	if len(q) == 0 {
		return time.Time{}, false
	}
	return q[0].due, true
}
