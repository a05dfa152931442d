package checkup

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/internal/serverbugs"
)

// feature is something that a known bug needs. If it has no function, no server tells of it.
type feature struct {
	name   string
	stream func(*serverbugs.Stream) bool
	server func(*node) bool

	tells  access // that server needs
	hidden bool   // server can only rule it out
	usual  bool   // nearly all streams have it, so it is presumed if none can be seen
}

// features has the words that the table of bugs may use below "needs".
var features = withThoseOfStreams(map[string]feature{
	"jetstream": {name: "JetStream", server: hasJetStream, tells: serversAccess, usual: true},
	"cluster":   {name: "a cluster", server: isClustered},
	"auth":      {name: "authentication", server: asksForLogin},
	"tls":       {name: "TLS", server: func(n *node) bool { return n.TLS }},

	"gateways":    onServers("gateways", func(n *node) bool { return n.Gateway.Port != 0 }),
	"leaf-port":   onServers("leaf nodes", func(n *node) bool { return n.Leaf.Port != 0 }),
	"leafnodes":   onServers("leaf nodes", func(n *node) bool { return n.Leaf.Port != 0 || len(n.Leaf.Remotes) > 0 }),
	"mqtt":        onServers("MQTT", func(n *node) bool { return n.MQTT.Port != 0 }),
	"no-mqtt":     onServers("MQTT switched off", func(n *node) bool { return n.MQTT.Port == 0 }),
	"operator":    onServers("operator mode", func(n *node) bool { return len(n.Operators) > 0 }),
	"sync-always": onServers("sync_interval always", func(n *node) bool { return n.JS != nil && n.JS.Config.SyncAlways }),
	"websocket":   onServers("websockets", func(n *node) bool { return n.Websocket.Port != 0 }),

	"auth-callout":        {name: "an auth callout", server: asksForLogin, tells: serversAccess, hidden: true},
	"authorization-block": {name: "an authorization block", server: hasOwnUsers, tells: serversAccess, hidden: true},
	"no-auth-user":        {name: "no_auth_user", server: hasOwnUsers, tells: serversAccess, hidden: true},
	"permissions":         {name: "permissions", server: asksForLogin, tells: serversAccess, hidden: true},
	"client-certs":        {name: "client certificates"},
	"encryption":          {name: "encryption at rest"},
	"imports":             {name: "imports"},
	"secret-flags":        {name: "credentials in flags"},

	"consumers": {usual: true},
	"file":      {usual: true},
	"replicas":  {usual: true, server: isClustered},
})

func hasJetStream(n *node) bool { return n.JS != nil && !n.JS.Disabled || n.Untold["jsz"] != nil }
func isClustered(n *node) bool  { return n.Cluster.Name != "" }
func asksForLogin(n *node) bool { return n.Auth }
func hasOwnUsers(n *node) bool  { return n.Auth && len(n.Operators) == 0 }

func onServers(name string, has func(*node) bool) feature {
	return feature{name: name, server: has, tells: serversAccess}
}

func withThoseOfStreams(all map[string]feature) map[string]feature {
	for word, of := range serverbugs.Features {
		f := all[word]
		f.name, f.stream = of.Name, of.In
		all[word] = f
	}
	return all
}

// setup returns the settings by which bugs are matched.
func (st *stream) setup() *serverbugs.Stream {
	s := &serverbugs.Stream{Consumers: make([]serverbugs.Consumer, max(len(st.Consumers), min(st.State.Consumers, 1)))}
	config, _ := json.Marshal(st.Config) // both types are parts of the server's JSON
	_ = json.Unmarshal(config, s)
	for i := range st.Consumers {
		c := &st.Consumers[i].Config
		s.Consumers[i] = serverbugs.Consumer{AckPolicy: c.AckPolicy, Filter: c.Filter, Filters: c.Filters,
			FlowControl: c.FlowControl, MaxDeliver: c.MaxDeliver, RateLimit: c.RateLimit, BackOff: c.BackOff,
			Inactive: c.InactiveThreshold}
	}
	return s
}

// fleet is the servers that run one version, and the streams that they may hold.
type fleet struct {
	access   access
	complete bool // there are no other streams
	nodes    []*node
	streams  []*stream
	setups   map[*stream]*serverbugs.Stream
	known    map[string]exposure // many bugs need the same
}

func (s *snapshot) fleet(version string) *fleet {
	f := &fleet{access: s.Access, known: map[string]exposure{}, setups: map[*stream]*serverbugs.Stream{}}
	f.complete = s.Access == serversAccess && len(s.misses) == 0
	runs := map[string]bool{}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Version == version {
			f.nodes, runs[n.Name] = append(f.nodes, n), true
		}
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if len(st.Copies) == 0 || slices.ContainsFunc(st.Copies, func(r replica) bool { return runs[r.Node] }) {
			f.streams, f.setups[st] = append(f.streams, st), st.setup()
		}
	}
	return f
}

// exposure says whether a fleet uses all the features that a bug needs.
type exposure struct {
	possible bool
	unseen   []string  // features of which the access does not tell
	streams  []*stream // that have them; none if they are features of servers
}

func (e exposure) certain() bool { return e.possible && len(e.unseen) == 0 }

func (f *fleet) uses(needs []string) exposure {
	key := strings.Join(needs, " ")
	e, ok := f.known[key]
	if !ok {
		servers := f.serversUse(needs)
		e = f.streamsUse(needs)
		e.possible, e.unseen = e.possible && servers.possible, append(e.unseen, servers.unseen...)
		f.known[key] = e
	}
	return e
}

// serversUse looks for one server with all the features that are not those of streams.
func (f *fleet) serversUse(needs []string) (e exposure) {
	nodes := slices.Clone(f.nodes)
	for _, word := range needs {
		ft := features[word]
		told := ft.server != nil && f.access >= ft.tells
		if told {
			nodes = slices.DeleteFunc(nodes, func(n *node) bool { return !ft.server(n) })
		}
		if ft.hidden || !told && ft.stream == nil && !ft.usual {
			e.unseen = append(e.unseen, ft.name)
		}
	}
	e.possible = len(nodes) > 0
	return e
}

// streamsUse looks for streams with all the features that are those of streams.
func (f *fleet) streamsUse(needs []string) exposure {
	var unseen []string
	streams, needed := slices.Clone(f.streams), false
	for _, word := range needs {
		if ft := features[word]; ft.stream != nil {
			streams, needed = slices.DeleteFunc(streams, func(st *stream) bool { return !ft.stream(f.setups[st]) }), true
			if !ft.usual || len(f.streams) > 0 {
				unseen = append(unseen, ft.name)
			}
		}
	}
	switch {
	case !needed:
		return exposure{possible: true}
	case len(streams) > 0:
		return exposure{possible: true, streams: streams}
	}
	return exposure{possible: !f.complete, unseen: unseen}
}
