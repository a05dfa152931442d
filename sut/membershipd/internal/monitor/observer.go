package monitor

import (
	"cmp"
	"sort"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	// currentGrace is how long a replica counts as current, and a lag as none, after it fell behind.
	// Under load the last entries are always in flight.
	currentGrace = 1500 * time.Millisecond
)

// Observer reads the state of the embedded server in process. One goroutine may use it.
type Observer struct {
	name     string
	srv      *server.Server
	assets   []streams.Stream
	remote   *Remote
	beats    *Heartbeats
	told     func(node string, route uint64) bool // PeerStats.Reported
	lastGood map[string]time.Time                 // by Raft group: when its replica was last current, or its lag 0
	noRoute  map[string]time.Time                 // by node: when this one last had no route to it
	clock    func() time.Time
}

// NewObserver returns an Observer of srv. told is PeerStats.Reported.
func NewObserver(name string, srv *server.Server, remote *Remote, beats *Heartbeats,
	told func(node string, route uint64) bool) *Observer {
	return &Observer{name: name, srv: srv, assets: streams.All(), remote: remote, beats: beats, told: told,
		lastGood: map[string]time.Time{}, noRoute: map[string]time.Time{}, clock: time.Now}
}

// Observe fills in the facts that come from the embedded server.
func (o *Observer) Observe(f *health.Facts) {
	f.JetStream = o.srv.JetStreamEnabled()
	f.Meta = o.meta()
	f.Peers = o.peers(f.Meta)
	o.beats.expect(f.Peers)
	f.Buckets = o.buckets()
}

func (o *Observer) meta() health.Group {
	groups := o.srv.Raftz(&server.RaftzOptions{GroupFilter: streams.MetaGroup})
	if groups == nil {
		return health.Group{}
	}
	for _, byName := range *groups {
		if g, ok := byName[streams.MetaGroup]; ok {
			out := o.group(streams.MetaGroup, g)
			meta := seam.MetaNode(o.srv) // Server.JetStreamIsCurrent can panic in a shutdown
			out.Current = o.recentlyCurrent(streams.MetaGroup, meta != nil && meta.Current())
			return out
		}
	}
	return health.Group{}
}

func (o *Observer) group(name string, g server.RaftzGroup) health.Group {
	out := health.Group{
		Exists: true, Size: g.Size, IsLeader: g.State == streams.StateLeader,
		Fresh:     g.PIndex == 0 && !g.EverHadLeader,
		MemberAge: map[string]time.Duration{},
	}
	if out.IsLeader {
		out.Leader = o.name
	}
	for id, p := range g.Peers {
		p.Name = cmp.Or(p.Name, id) // a server forgets names when it restarts
		age := health.Never
		// A node that lost its routes may have restarted. Its earlier messages do not show that it still leads.
		if d, err := time.ParseDuration(p.LastSeen); err == nil && d <= o.clock().Sub(o.noRoute[p.Name]) {
			age = max(d, 0)
		}
		out.MemberAge[p.Name] = age
		if id == g.Leader {
			out.Leader = p.Name
		}
		if out.IsLeader && p.LastReplicatedIndex < g.Committed {
			out.Lag = max(out.Lag, g.Committed-p.LastReplicatedIndex)
		}
	}
	if !out.IsLeader && g.Applied < g.Committed {
		out.Lag = g.Committed - g.Applied
	}
	if o.recentlyCurrent(name+" lag", out.Lag == 0) {
		out.Lag = 0
	}
	return out
}

// recentlyCurrent reports whether a replica is current or was so within currentGrace.
func (o *Observer) recentlyCurrent(key string, current bool) bool {
	now := o.clock()
	if current {
		o.lastGood[key] = now
		return true
	}
	t, ok := o.lastGood[key]
	return ok && now.Sub(t) <= currentGrace
}

// peers joins what heartbeats, routes and the meta group say about other nodes.
func (o *Observer) peers(meta health.Group) []health.PeerFacts {
	routes := streams.NewestRoutes(streams.Routes(o.srv))
	names := map[string]bool{}
	for n := range meta.MemberAge {
		names[n] = true
	}
	for n := range routes {
		names[n] = true
	}
	ages := o.beats.ages()
	if !meta.Exists || meta.Fresh { // later, a node without a route that is no member was removed
		for n := range ages {
			names[n] = true
		}
	}
	delete(names, o.name)
	var out []health.PeerFacts
	for n := range names {
		age, ok := ages[n]
		if !ok {
			age = health.Never
		}
		route, connected := routes[n]
		if !connected {
			o.noRoute[n] = o.clock()
		}
		out = append(out, health.PeerFacts{Name: n, Age: age, Connected: connected, Told: connected &&
			o.told(n, route.Rid)})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

func (o *Observer) buckets() []health.BucketFacts {
	local := o.localStreams()
	groups := o.streamGroups()
	var out []health.BucketFacts
	for _, a := range o.assets {
		f := health.BucketFacts{Name: a.Label, Audit: a.Audit, RemoteAge: health.Never}
		if s, ok := local[a.Name]; ok {
			o.fillLocal(&f, a, s, groups)
		} else {
			o.remote.fill(&f, a.Name)
		}
		out = append(out, f)
	}
	o.remote.want(missing(o.assets, local))
	return out
}

func missing(all []streams.Stream, local map[string]server.StreamDetail) []string {
	var names []string
	for _, a := range all {
		if _, ok := local[a.Name]; !ok {
			names = append(names, a.Name)
		}
	}
	return names
}

func (o *Observer) fillLocal(f *health.BucketFacts, a streams.Stream, s server.StreamDetail,
	groups map[string]server.RaftzGroup) {
	f.Local, f.Bytes = true, s.State.Bytes
	if s.Config != nil {
		f.Replicas = s.Config.Replicas
		f.MaxBytes = uint64(max(s.Config.MaxBytes, 0))
	}
	if f.Replicas == 1 {
		f.Leader = o.name
		return
	}
	g, ok := groups[s.RaftGroup]
	if !ok {
		return
	}
	f.Group = o.group(a.Name, g)
	f.Group.Current = o.recentlyCurrent(a.Name, o.srv.JetStreamIsStreamCurrent(streams.AccountControl, a.Name))
}

func (o *Observer) localStreams() map[string]server.StreamDetail {
	out := map[string]server.StreamDetail{}
	d, err := o.srv.JszAccount(&server.JSzOptions{Account: streams.AccountControl, Streams: true, Config: true,
		RaftGroups: true})
	if err != nil {
		return out // without local streams the judgement is "not ready"
	}
	for _, s := range d.Streams {
		out[s.Name] = s
	}
	return out
}

func (o *Observer) streamGroups() map[string]server.RaftzGroup {
	groups := o.srv.Raftz(&server.RaftzOptions{AccountFilter: streams.AccountControl})
	if groups == nil {
		return nil
	}
	return (*groups)[streams.AccountControl]
}
