package failover

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

// This file implements the failure detector, which tells package failover that a peer is gone, so that the peer's Raft
// groups need not wait for nats-server's election timeout.
//
// The detector reads the message counters of the server's routes. Any message counts as a sign of life, so a
// backlog in front of a heartbeat is not mistaken for silence. A peer passes through three states:
//
//	heard ── no message for its timeout ──> silent ── no message for Config.After ──> lost
//
// A peer is also lost as soon as its last route closes. The timeout adapts to the link's round-trip time and
// recent pauses.
//
// Node IDs are Raft peer IDs, which survive a restart.

const (
	tickInterval = 250 * time.Millisecond // the daemon wakes at this interval anyway
	minTimeout   = 700 * time.Millisecond // three ticks without a message, on a fast network
	maxTimeout   = 2500 * time.Millisecond
	roundTrips   = 4  // round trips allowed in a timeout, so that TCP can retransmit a packet
	samplesKept  = 32 // one sample per tick

	// suspectAfter is the silence beyond which a peer is close to its timeout.
	suspectAfter = minTimeout / 2
)

// A peer describes another node that this node has not lost.
type peer struct {
	serverID   string        // changes whenever the peer restarts
	lastLostAt time.Time     // the last time at which the peer was lost or not yet known
	rtt        time.Duration // upper quartile of the recent round-trip times
	timeout    time.Duration // how long to wait for the peer's reply
	silent     bool          // no message for timeout; the peer may only be paused, so it keeps its leaderships
}

// A peerView is a snapshot of the detector's peers, by node ID. Any other node that is not in the view is lost.
type peerView map[string]peer

// withoutSilent returns a copy of the view without the silent peers.
func (v peerView) withoutSilent() peerView {
	v = maps.Clone(v)
	maps.DeleteFunc(v, func(_ string, p peer) bool { return p.silent })
	return v
}

// hasLiveLeader reports whether the Raft node with status s has a live leader: the leader's node is not lost, and the
// Raft node has heard from the leader (s.LeaderHeardAt) since that node was last lost. A node that has come back may
// have restarted, and then leads nothing.
func (v peerView) hasLiveLeader(s seam.RaftStatus) bool {
	leader, ok := v[s.Leader]
	return ok && s.LeaderHeardAt.After(leader.lastLostAt)
}

// lostMembers returns the members, other than self, that are not in the view.
func (v peerView) lostMembers(self string, members []string) (ids []string) {
	for _, id := range members {
		if _, ok := v[id]; !ok && id != self {
			ids = append(ids, id)
		}
	}
	return ids
}

// A detector is a node's failure detector, shared by all Raft groups. It is safe for concurrent use.
type detector struct {
	lostTimeout time.Duration // Config.After
	routes      func() []*server.RouteInfo
	now         func() time.Time
	onChange    func() // called when a peer is lost or comes back
	log         *slog.Logger

	mu                     sync.Mutex
	links                  map[string]*link // by node name
	lastReadAt, lastTickAt time.Time
}

func newDetector(srv *server.Server, after time.Duration, log *slog.Logger, changed func()) *detector {
	return &detector{routes: func() []*server.RouteInfo { return streams.Routes(srv) }, now: time.Now,
		lostTimeout: after, onChange: changed, log: log, links: map[string]*link{}}
}

// A link is the detector's state for all routes to one node. readRoutes sets heardSinceTick when a message has
// arrived, and each tick either clears that flag and the silence, or adds to the silence.
type link struct {
	peer
	traffic
	id             string // the node's Raft peer ID
	heardSinceTick bool   // a message has arrived since the last tick
	lost           bool
	silence        time.Duration // time without a message, as counted by ticks
	samples        []sample
}

// traffic summarizes the routes to one node.
type traffic struct {
	remoteServerID string
	received       map[uint64]int64 // message count by route ID
	maxRTT         time.Duration
}

// A sample is taken at each tick at which the peer was heard.
type sample struct {
	rtt   time.Duration
	pause time.Duration // the silence that has just ended, if it was longer than suspectAfter
}

// trafficByNode groups routes by node name. After a power failure, the routes to a node's previous process
// linger, so only the routes to its newest process count.
func trafficByNode(routes []*server.RouteInfo) map[string]traffic {
	byNode := map[string]traffic{}
	// Route IDs increase, so the routes of the newest process come last and replace the others.
	slices.SortFunc(routes, func(a, b *server.RouteInfo) int { return cmp.Compare(a.Rid, b.Rid) })
	for _, r := range routes {
		t := byNode[r.RemoteName]
		if t.remoteServerID != r.RemoteID {
			t = traffic{remoteServerID: r.RemoteID, received: map[uint64]int64{}}
		}
		rtt, _ := time.ParseDuration(r.RTT) // empty before the first pong
		t.received[r.Rid] = r.InMsgs
		t.maxRTT = max(t.maxRTT, rtt)
		byNode[r.RemoteName] = t
	}
	return byNode
}

// hasNewMessages reports whether any route has delivered a message since before was taken.
func (t traffic) hasNewMessages(before traffic) bool {
	for route, n := range t.received {
		if n > before.received[route] {
			return true
		}
	}
	return false
}

// refresh reads the routes and returns the resulting view. It does not count silence; only [detector.tick]
// does.
func (d *detector) refresh() peerView {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readRoutes()
	return d.view()
}

// cachedView returns the view without reading the routes.
func (d *detector) cachedView() peerView {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view()
}

// recentlyHeard returns the IDs of the peers that are neither lost nor likely to be lost soon.
func (d *detector) recentlyHeard() (ids []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.links {
		if !l.lost && l.silence < suspectAfter {
			ids = append(ids, l.id)
		}
	}
	return ids
}

func (d *detector) view() peerView {
	v := peerView{}
	for _, l := range d.links {
		if !l.lost {
			v[l.id] = l.peer
		}
	}
	return v
}

// readRoutes updates the links from the server's routes. d.mu must be held.
func (d *detector) readRoutes() {
	now := d.now()
	byNode := trafficByNode(d.routes())
	for name, l := range d.links {
		if byNode[name].remoteServerID != l.serverID {
			d.markLost(name, "its routes closed")
			delete(d.links, name)
		}
	}
	for name, t := range byNode {
		l := d.links[name]
		if l == nil {
			// A new link starts as lost and heard, so that the code below reports the node as reachable.
			l = &link{id: store.PeerID(name), heardSinceTick: true, lost: true}
			l.peer = peer{serverID: t.remoteServerID, rtt: t.maxRTT, timeout: minTimeout}
			d.links[name] = l
		}
		l.heardSinceTick = l.heardSinceTick || t.hasNewMessages(l.traffic)
		l.traffic = t
		l.silent = l.silent && !l.heardSinceTick
		if l.heardSinceTick && l.lost {
			l.lost = false
			l.lastLostAt = d.lastReadAt // the previous read, since the peer may have returned at any time after it
			l.silence = 0
			d.log.Info("failover: a node is reachable", "peer", name)
			d.onChange()
		}
	}
	d.lastReadAt = now
}

func (d *detector) markLost(name, why string) {
	if l := d.links[name]; !l.lost {
		l.lost = true
		d.log.Info("failover: a node is lost", "peer", name, "why", why)
		d.onChange()
	}
}

// tick counts silence, and reports whether any peer has sent nothing since the previous tick. It must be called
// every tickInterval.
func (d *detector) tick() (anyQuiet bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readRoutes()
	elapsed := d.lastReadAt.Sub(cmp.Or(d.lastTickAt, d.lastReadAt)) // 0 at the first tick
	late := max(elapsed-tickInterval, 0)
	d.lastTickAt = d.lastReadAt
	for name, l := range d.links {
		if l.heardSinceTick {
			l.adaptTimeout(late)
			l.heardSinceTick = false
			l.silence = 0
			continue
		}
		anyQuiet = true
		// A late tick means that this process did not run. The peer's messages may be waiting in its sockets,
		// so that time does not count as silence.
		if late < tickInterval/2 {
			l.silence += elapsed
		}
		l.silent = l.silence >= l.timeout
		if l.silent && l.silence >= d.lostTimeout {
			d.markLost(name, "silent for "+l.silence.Round(10*time.Millisecond).String())
		}
	}
	return anyQuiet
}

// adaptTimeout takes a sample, and derives the timeout from the recent round-trip times and pauses. late is how
// late the tick was. Using the upper quartile ignores a single stall.
func (l *link) adaptTimeout(late time.Duration) {
	s := sample{rtt: l.maxRTT + late}
	if l.silence > suspectAfter {
		s.pause = l.silence
	}
	excess := max(len(l.samples)+1-samplesKept, 0)
	l.samples = append(l.samples[excess:], s)
	rtts := make([]time.Duration, 0, samplesKept)
	pause := time.Duration(0)
	for _, s := range l.samples {
		rtts = append(rtts, s.rtt)
		pause = max(pause, s.pause)
	}
	slices.Sort(rtts)
	upperQuartile := (len(rtts) - 1) * 3 / 4
	l.rtt = rtts[upperQuartile]
	l.timeout = min(minTimeout+roundTrips*l.rtt+pause, maxTimeout)
}
