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
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
)

const (
	tickInterval = 250 * time.Millisecond // the daemon wakes at these instants anyway
	minTimeout   = 700 * time.Millisecond // so three silent ticks on a fast network
	maxTimeout   = 2500 * time.Millisecond
	roundTrips   = 4  // in a timeout: time for TCP to send a packet again
	samplesKept  = 32 // ticks
)

// peer is another node that this one has not lost.
type peer struct {
	server  string        // id of its embedded server, new at each start
	since   time.Time     // when it was last lost
	rtt     time.Duration // upper quartile
	timeout time.Duration // for an answer
	silent  bool          // for that long; it may only pause, so it keeps its leaderships
}

// view has the peers by node id. All other nodes are lost.
type view map[string]peer

// answering leaves out the silent peers.
func (v view) answering() view {
	v = maps.Clone(v)
	maps.DeleteFunc(v, func(_ string, p peer) bool { return p.silent })
	return v
}

// follows reports whether a member has heard its leader since that node was last lost. A node that
// is back may have restarted.
func (v view) follows(s seam.RaftStatus) bool {
	leader, ok := v[s.Leader]
	return ok && s.Heard.After(leader.since)
}

// lost returns the other members of a group that are not in the view.
func (v view) lost(self string, members []string) (ids []string) {
	for _, id := range members {
		if _, ok := v[id]; !ok && id != self {
			ids = append(ids, id)
		}
	}
	return ids
}

// detector is the node's one failure detector. A peer is silent when no route has brought a message
// for its timeout. It is lost when that silence reaches [Config.After], or when its last route has
// closed. Any message counts, so a backlog in front of a heartbeat is no silence.
type detector struct {
	after   time.Duration
	routes  func() []*server.RouteInfo
	now     func() time.Time
	changed func() // a peer was lost or is back
	log     *slog.Logger

	mu             sync.Mutex
	links          map[string]*link // by node name
	looked, ticked time.Time
}

func newDetector(srv *server.Server, after time.Duration, log *slog.Logger, changed func()) *detector {
	return &detector{routes: func() []*server.RouteInfo { return streams.Routes(srv) }, now: time.Now,
		after: after, changed: changed, log: log, links: map[string]*link{}}
}

// link is all routes to one node.
type link struct {
	peer
	traffic
	id      string
	heard   bool // since the last tick
	lost    bool
	silence time.Duration
	samples []sample
}

// traffic sums up the routes to one node.
type traffic struct {
	remote   string // server id
	received map[uint64]int64
	slowest  time.Duration
}

// sample is taken at each tick at which the peer was heard.
type sample struct {
	rtt   time.Duration
	pause time.Duration // the silence that it ended, if that came close to the timeout
}

func trafficByNode(routes []*server.RouteInfo) map[string]traffic {
	byNode := map[string]traffic{}
	slices.SortFunc(routes, func(a, b *server.RouteInfo) int { return cmp.Compare(a.Rid, b.Rid) })
	for _, r := range routes {
		t := byNode[r.RemoteName]
		if t.remote != r.RemoteID { // after a power failure the routes of the former process linger
			t = traffic{remote: r.RemoteID, received: map[uint64]int64{}}
		}
		rtt, _ := time.ParseDuration(r.RTT) // empty before the first pong
		t.received[r.Rid], t.slowest = r.InMsgs, max(t.slowest, rtt)
		byNode[r.RemoteName] = t
	}
	return byNode
}

// newer reports whether a route has brought a message since before.
func (t traffic) newer(before traffic) bool {
	for route, n := range t.received {
		if n > before.received[route] {
			return true
		}
	}
	return false
}

// look reads the routes. Only [detector.tick] counts silence.
func (d *detector) look() view {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readRoutes()
	return d.view()
}

// latest returns the view without reading the routes.
func (d *detector) latest() view {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view()
}

// talking returns the nodes that this one hears, without those that may be about to be lost.
func (d *detector) talking() (ids []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.links {
		if !l.lost && l.silence < minTimeout/2 {
			ids = append(ids, l.id)
		}
	}
	return ids
}

func (d *detector) view() view {
	v := view{}
	for _, l := range d.links {
		if !l.lost {
			v[l.id] = l.peer
		}
	}
	return v
}

func (d *detector) readRoutes() {
	now, byNode := d.now(), trafficByNode(d.routes())
	for name, l := range d.links {
		if byNode[name].remote != l.server {
			d.lose(name, "its routes closed")
			delete(d.links, name)
		}
	}
	for name, t := range byNode {
		l := d.links[name]
		if l == nil {
			l = &link{id: store.PeerID(name), heard: true, lost: true}
			l.peer = peer{server: t.remote, rtt: t.slowest, timeout: minTimeout}
			d.links[name] = l
		}
		l.heard, l.traffic = l.heard || t.newer(l.traffic), t
		l.silent = l.silent && !l.heard
		if l.heard && l.lost {
			l.lost, l.since, l.silence = false, d.looked, 0
			d.log.Info("failover: a node is reachable", "peer", name)
			d.changed()
		}
	}
	d.looked = now
}

func (d *detector) lose(name, why string) {
	if l := d.links[name]; !l.lost {
		l.lost = true
		d.log.Info("failover: a node is lost", "peer", name, "why", why)
		d.changed()
	}
}

// tick counts silence, and reports whether any peer is silent. Call it every tickInterval. Time in
// which this process did not run is no silence: messages may wait in its sockets.
func (d *detector) tick() (silent bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readRoutes()
	elapsed := d.looked.Sub(cmp.Or(d.ticked, d.looked))
	late := max(elapsed-tickInterval, 0)
	d.ticked = d.looked
	for name, l := range d.links {
		if l.heard {
			l.adapt(late)
			l.heard, l.silence = false, 0
			continue
		}
		silent = true
		if late < tickInterval/2 {
			l.silence += elapsed
		}
		l.silent = l.silence >= l.timeout
		if l.silent && l.silence >= d.after {
			d.lose(name, "silent for "+l.silence.Round(10*time.Millisecond).String())
		}
	}
	return silent
}

// adapt sets the timeout by the latest round trips and pauses. The quartile ignores a single stall.
func (l *link) adapt(late time.Duration) {
	s := sample{rtt: l.slowest + late}
	if l.silence > minTimeout/2 {
		s.pause = l.silence
	}
	l.samples = append(l.samples[max(len(l.samples)+1-samplesKept, 0):], s)
	rtts, pause := make([]time.Duration, 0, samplesKept), time.Duration(0)
	for _, s := range l.samples {
		rtts, pause = append(rtts, s.rtt), max(pause, s.pause)
	}
	slices.Sort(rtts)
	l.rtt = rtts[(len(rtts)-1)*3/4]
	l.timeout = min(minTimeout+roundTrips*l.rtt+pause, maxTimeout)
}
