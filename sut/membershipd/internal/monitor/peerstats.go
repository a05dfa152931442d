package monitor

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	subjectStatistics = "$SYS.SERVER.*.STATSZ"      // each server publishes its statistics every ten seconds
	askStatistics     = "$SYS.REQ.SERVER.%s.STATSZ" // by server id; without a reply subject, the server answers to all
	peerStatsInterval = 250 * time.Millisecond      // between two looks at the routes
	peerStatsPatience = 2 * time.Second             // for the embedded server, which runs in this process
	// questions for one route; together they last until the server publishes by itself
	peerStatsAsked   = 40
	statisticsBuffer = 64 // messages between two looks; a server publishes lost ones again
)

// PeerStats asks every node for its statistics as soon as a new route to it is up.
//
// nats-server forgets the storage of a peer when a new route to it comes up, and servers publish
// their statistics only every ten seconds. Until then the meta leader places no replica on that
// peer. After a node hung or was cut off, streams that need it fail with "no suitable peers for
// placement, peer offline", although all nodes are healthy. (In nats-server 2.15.2 addRoute
// replaces the peer's nodeInfo, and selectPeerGroup skips peers without statistics.)
//
//	new route to n2 -> ask n2 four times a second -> n2 publishes -> every node can place on n2
type PeerStats struct {
	sys *nats.Conn // in account SYS

	mu    sync.Mutex
	peers map[string]peerRoute // by node name
}

// peerRoute describes the routes to one node.
type peerRoute struct {
	newest uint64 // highest route id; ids are never reused
	server string // id of the embedded server
	told   bool   // it published statistics after that route came up
	asked  int    // questions since that route came up
}

// NewPeerStats returns PeerStats. sys is a connection to account SYS.
func NewPeerStats(sys *nats.Conn) *PeerStats {
	return &PeerStats{sys: sys, peers: map[string]peerRoute{}}
}

// Run watches the routes until ctx ends.
func (r *PeerStats) Run(ctx context.Context, routes func() []*server.RouteInfo) error {
	told := make(chan *nats.Msg, statisticsBuffer)
	sub, err := r.sys.ChanSubscribe(subjectStatistics, told)
	if err != nil {
		return fmt.Errorf("listen for statistics: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	ticks := tick.Every(ctx, peerStatsInterval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-told:
			r.hear(m.Data)
		case <-ticks:
			if r.look(routes()) {
				r.discardOld(ctx, told)
			}
			for _, id := range r.unasked() {
				_ = r.sys.Publish(fmt.Sprintf(askStatistics, id), nil)
			}
		}
	}
}

// discardOld drops messages from before the new route. The server may have forgotten them with the
// old one.
func (r *PeerStats) discardOld(ctx context.Context, told <-chan *nats.Msg) {
	ctx, cancel := context.WithTimeout(ctx, peerStatsPatience)
	defer cancel()
	_ = r.sys.FlushWithContext(ctx) // then the channel holds all that the server had for this connection
	for {
		select {
		case <-told:
		default:
			return
		}
	}
}

// look records the present routes and returns whether one is new.
func (r *PeerStats) look(routes []*server.RouteInfo) (fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := map[string]peerRoute{}
	for name, route := range streams.NewestRoutes(routes) {
		p, ok := r.peers[name]
		if !ok || p.newest < route.Rid {
			p, fresh = peerRoute{newest: route.Rid, server: route.RemoteID}, true
		}
		now[name] = p
	}
	r.peers = now
	return fresh
}

// unasked returns the servers to ask now: they published nothing since their newest route came up.
// It gives up after peerStatsAsked questions; a node without JetStream has nothing to say yet.
func (r *PeerStats) unasked() (servers []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, p := range r.peers {
		if p.told || p.asked == peerStatsAsked || mutant.Planted == mutant.ResourcesNotAsked {
			continue
		}
		p.asked++
		r.peers[name] = p
		servers = append(servers, p.server)
	}
	return servers
}

// hear reads the statistics of a server. Only those with JetStream's part count.
func (r *PeerStats) hear(body []byte) {
	var m struct {
		Server struct {
			Name string `json:"name"`
			ID   string `json:"id"`
		} `json:"server"`
		Statistics struct {
			JetStream *struct {
				Config *struct{} `json:"config"`
				Stats  *struct{} `json:"stats"`
			} `json:"jetstream"`
		} `json:"statsz"`
	}
	if json.Unmarshal(body, &m) != nil || m.Statistics.JetStream == nil || m.Statistics.JetStream.Config == nil ||
		m.Statistics.JetStream.Stats == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p, ok := r.peers[m.Server.Name]; ok && p.server == m.Server.ID {
		p.told = true
		r.peers[m.Server.Name] = p
	}
}

// Reported tells whether a node published its statistics since that route to it came up.
func (r *PeerStats) Reported(node string, route uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[node]
	return p.told && p.newest >= route
}
