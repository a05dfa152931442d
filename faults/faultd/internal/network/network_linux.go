package network

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// Mechanisms of network faults, as states name them.
const (
	viaNft     = "nft"     // the kernel's packet filter alone
	viaNFQUEUE = "nfqueue" // the packet filter hands packets to the agent
)

// Faults holds the node's network faults.
type Faults struct {
	mu      sync.Mutex
	faults  map[string]*fault
	emptied []*table // tables without effect that cannot be removed yet
	made    int      // tables so far: part of the next one's name
	closed  bool
}

// fault is one fault in the kernel.
type fault struct {
	table  *table    // nil once the fault has ended
	shaper *shaper   // nil unless packets are impaired
	probes []probe   // the agent's own connections that a half-open fault cut off
	began  time.Time // when the kernel had the rules
	expiry time.Time // the fault lasts at least until then
	lapsed bool
	last   agent.NetworkFaultState // of a lapsed fault
}

// New returns an empty set of faults.
func New() *Faults { return &Faults{faults: map[string]*fault{}} }

// Set puts a fault in force. The fault that it replaces ends after the new one has begun.
func (n *Faults) Set(p agent.NetworkFault) (agent.NetworkFaultState, error) {
	peers, err := checkFault(p)
	if err != nil {
		return agent.NetworkFaultState{}, err
	}
	if err := refuseOwn(peers); err != nil {
		return agent.NetworkFaultState{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return agent.NetworkFaultState{}, errors.New("the agent is shutting down")
	}
	n.made++
	expiry := time.Now().Add(agent.Lease) // before the kernel's own clock starts: never later than the kernel's expiry
	f, err := n.inject(p, peers)
	if err != nil {
		return agent.NetworkFaultState{}, err
	}
	f.began, f.expiry = time.Now(), expiry
	old := n.faults[p.ID]
	n.faults[p.ID] = f
	if old != nil {
		err = n.end(old)
	}
	return agent.NetworkFaultState{ID: p.ID, Present: true, Remaining: time.Until(expiry).Seconds()}, err
}

// inject puts the rules into the kernel. On error it leaves nothing behind.
func (n *Faults) inject(p agent.NetworkFault, peers []netip.Addr) (*fault, error) {
	f := &fault{}
	sc := scope{NetworkFault: p, peers: peers, queue: uint16(queueBase + n.made%queueSpan)} //nolint:gosec // below 17,000
	var err error
	switch p.Action {
	case agent.ActionImpair:
		f.shaper, err = newShaper(sc.queue, p.Impairment)
	case agent.ActionHalfOpen:
		f.probes, sc.conns, err = openConnections(peers, p.ProbePort)
	case agent.ActionDrop, agent.ActionReset, agent.ActionRefuse:
	}
	if err != nil {
		return nil, err
	}
	f.table, err = newTable(fmt.Sprintf("unibus_fault_%d_%d", os.Getpid(), n.made), sc)
	if err != nil {
		_, rerr := f.release()
		return nil, errors.Join(err, rerr)
	}
	if p.Action == agent.ActionRefuse { // only now, so that no client can reconnect
		if err := abortConnections(); err != nil {
			return nil, errors.Join(err, n.end(f))
		}
	}
	return f, nil
}

// refuseOwn rejects peers that are the node itself.
func refuseOwn(peers []netip.Addr) error {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return fmt.Errorf("list own addresses: %w", err)
	}
	for _, a := range own {
		p, err := netip.ParsePrefix(a.String())
		if err == nil && slices.Contains(peers, p.Addr()) {
			return agent.BadRequest("%s is the node's own address", p.Addr())
		}
	}
	return nil
}

// Renew extends the lease of every fault in force. It returns the faults by whether their lease
// holds.
func (n *Faults) Renew() (r agent.RenewResult, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(n.faults)) {
		f := n.faults[id]
		if err := n.renewOne(f); err != nil {
			errs = append(errs, fmt.Errorf("network fault %q: %w", id, err))
		}
		if f.lapsed {
			r.Lapsed = append(r.Lapsed, id)
		} else {
			r.Renewed = append(r.Renewed, id)
		}
	}
	return r, errors.Join(errs...)
}

// renewOne ends a fault whose lease has run out: packets have passed meanwhile. It reads the clock
// again after the kernel's work, because the agent may have been frozen in between.
func (n *Faults) renewOne(f *fault) error {
	if f.lapsed {
		return nil
	}
	start := time.Now()
	if start.After(f.expiry) {
		return n.lapse(f)
	}
	err := f.table.renew()
	if time.Now().After(f.expiry) || err != nil {
		return errors.Join(err, n.lapse(f))
	}
	f.expiry = start.Add(agent.Lease)
	return nil
}

func (n *Faults) lapse(f *fault) error {
	if s, err := f.state(); err == nil {
		f.last = s
	}
	f.last.Present, f.last.Remaining = false, 0
	f.lapsed = true
	return n.end(f)
}

// release ends the fault and returns its table, now without effect; nil if there is none.
func (f *fault) release() (*table, error) {
	t := f.table
	f.table = nil
	var errs []error
	if t != nil {
		errs = append(errs, t.empty())
	}
	if f.shaper != nil {
		errs = append(errs, f.shaper.close())
	}
	for _, p := range f.probes {
		_ = p.conn.Close() // the peer may have closed it long ago
	}
	f.probes = nil
	return t, errors.Join(errs...)
}

// end ends a fault and removes its table. The removal of any table makes the kernel drop the
// packets in all queues of the namespace, so tables stay as long as another shaper is at work.
func (n *Faults) end(f *fault) error {
	t, err := f.release()
	if t != nil {
		n.emptied = append(n.emptied, t)
	}
	for _, o := range n.faults {
		if o != f && o.shaper != nil && !o.lapsed {
			return err
		}
	}
	for _, t := range n.emptied {
		err = errors.Join(err, t.remove())
	}
	n.emptied = nil
	return err
}

// Clear ends one fault, or all of them for an empty ID.
func (n *Faults) Clear(id string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for k, f := range n.faults {
		if id == "" || id == k {
			delete(n.faults, k)
			errs = append(errs, n.end(f))
		}
	}
	return errors.Join(errs...)
}

// Read returns the state of a fault. An unknown one is not present.
func (n *Faults) Read(id string) (agent.NetworkFaultState, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := n.faults[id]
	if f == nil {
		return agent.NetworkFaultState{ID: id}, nil
	}
	s := f.last
	if !f.lapsed {
		var err error
		if s, err = f.state(); err != nil {
			return agent.NetworkFaultState{ID: id}, fmt.Errorf("network fault %q: %w", id, err)
		}
	}
	s.ID = id
	return s, nil
}

// state reads the fault from the kernel. The probes send data first: an idle connection shows
// nothing.
func (f *fault) state() (agent.NetworkFaultState, error) {
	s := agent.NetworkFaultState{Via: viaNft, Probes: len(f.probes)}
	for _, p := range f.probes {
		s.Unanswered += p.unanswered()
	}
	r, err := f.table.read()
	if err != nil {
		return s, err
	}
	s.Present, s.Remaining = r.present, r.remaining.Seconds()
	s.SeenIn, s.SeenOut = r.seen[incoming], r.seen[outgoing]
	s.DroppedIn, s.DroppedOut = s.SeenIn, s.SeenOut
	s.Connections = len(f.table.conns)
	s.SinceMS = agent.MS(time.Since(f.began))
	if f.shaper != nil {
		f.shaper.read(&s)
	}
	return s, nil
}

// Close ends all faults for good.
func (n *Faults) Close() error {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	return n.Clear("")
}
