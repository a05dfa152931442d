package checkup

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/knownbugs"
)

// This file decides whether a cluster is exposed to a known nats-server bug. Each entry in the
// serverbugs table lists the features that the bug needs, such as "gateways" or "replicas". The
// cluster is exposed if one server has all the server features and one stream has all the stream
// features.
//
// Some features cannot be observed, either at all or with the user's access, so there are three
// outcomes: not exposed, possibly exposed and certainly exposed. See [exposure].
//
// Access is how much the user can see: a server's INFO message, then one account's streams, then,
// with serversAccess, every server's monitoring data. A node is a server, and a stream's ReportedReplicas are
// the replicas that servers have reported.

// feature is a precondition of a known bug. Its stream and server functions detect it. A feature
// that has neither cannot be observed.
type feature struct {
	name   string
	stream func(*knownbugs.Stream) bool
	server func(*node) bool

	minAccess     access // the access required to evaluate server
	unconfirmable bool   // server can rule the feature out, but cannot confirm it
	common        bool   // almost always in use, so it is assumed when it cannot be observed
}

// features holds the features by the keywords that the serverbugs table may use under "needs".
var features = withStreamFeatures(map[string]feature{
	"jetstream": {name: "JetStream", server: hasJetStream, minAccess: serversAccess, common: true},
	"cluster":   {name: "a cluster", server: isClustered},
	"auth":      {name: "authentication", server: requiresAuth},
	"tls":       {name: "TLS", server: func(n *node) bool { return n.TLS }},

	"gateways":  serverFeature("gateways", func(n *node) bool { return n.Gateway.Port != 0 }),
	"leaf-port": serverFeature("leaf nodes", func(n *node) bool { return n.Leaf.Port != 0 }),
	"leafnodes": serverFeature("leaf nodes", func(n *node) bool { return n.Leaf.Port != 0 || len(n.Leaf.Remotes) > 0 }),
	"mqtt":      serverFeature("MQTT", func(n *node) bool { return n.MQTT.Port != 0 }),
	"no-mqtt":   serverFeature("MQTT switched off", func(n *node) bool { return n.MQTT.Port == 0 }),
	"operator":  serverFeature("operator mode", func(n *node) bool { return len(n.Operators) > 0 }),
	"sync-always": serverFeature("sync_interval always",
		func(n *node) bool { return n.JS != nil && n.JS.Config.SyncAlways }),
	"websocket": serverFeature("websockets", func(n *node) bool { return n.Websocket.Port != 0 }),

	"auth-callout": {name: "an auth callout", server: requiresAuth, minAccess: serversAccess, unconfirmable: true},
	"authorization-block": {
		name: "an authorization block", server: hasConfiguredUsers, minAccess: serversAccess, unconfirmable: true,
	},
	"no-auth-user": {name: "no_auth_user", server: hasConfiguredUsers, minAccess: serversAccess, unconfirmable: true},
	"permissions":  {name: "permissions", server: requiresAuth, minAccess: serversAccess, unconfirmable: true},
	"client-certs": {name: "client certificates"},
	"encryption":   {name: "encryption at rest"},
	"imports":      {name: "imports"},
	"secret-flags": {name: "credentials in flags"},

	// withStreamFeatures adds the names and the stream functions of these.
	"consumers": {common: true},
	"file":      {common: true},
	"replicas":  {common: true, server: isClustered},
})

func hasJetStream(n *node) bool       { return n.JS != nil && !n.JS.Disabled || n.Failed["jsz"] != nil }
func isClustered(n *node) bool        { return n.Cluster.Name != "" }
func requiresAuth(n *node) bool       { return n.Auth }
func hasConfiguredUsers(n *node) bool { return n.Auth && len(n.Operators) == 0 }

func serverFeature(name string, has func(*node) bool) feature {
	return feature{name: name, server: has, minAccess: serversAccess}
}

// withStreamFeatures merges the stream features defined by serverbugs into all, and returns all.
func withStreamFeatures(all map[string]feature) map[string]feature {
	for keyword, streamFeature := range knownbugs.Features {
		f := all[keyword]
		f.name, f.stream = streamFeature.Name, streamFeature.UsedBy
		all[keyword] = f
	}
	return all
}

// bugMatchConfig converts the stream and its consumers to the form against which bugs are matched. If
// the stream has consumers but none could be listed, one consumer with empty settings stands in.
func (st *stream) bugMatchConfig() *knownbugs.Stream {
	consumers := len(st.Consumers)
	if consumers == 0 && st.State.Consumers > 0 {
		consumers = 1
	}
	s := &knownbugs.Stream{Consumers: make([]knownbugs.Consumer, consumers)}
	config, _ := json.Marshal(st.Config) // both types use the server's JSON keys
	_ = json.Unmarshal(config, s)
	for i := range st.Consumers {
		c := &st.Consumers[i].Config
		s.Consumers[i] = knownbugs.Consumer{AckPolicy: c.AckPolicy, Filter: c.Filter, Filters: c.Filters,
			FlowControl: c.FlowControl, MaxDeliver: c.MaxDeliver, RateLimit: c.RateLimit, BackOff: c.BackOff,
			Inactive: c.InactiveThreshold}
	}
	return s
}

// versionGroup is the set of servers that run one nats-server version, with the streams that they may
// hold.
type versionGroup struct {
	access   access
	complete bool // streams is known to hold all of the group's streams
	nodes    []*node
	streams  []*stream
	settings map[*stream]*knownbugs.Stream
	cache    map[string]exposure // results of exposureTo; many bugs need the same features
}

// versionGroup returns the group for a version. A stream whose replicas are unknown belongs to every
// group.
func (s *snapshot) versionGroup(version string) *versionGroup {
	g := &versionGroup{access: s.Access, cache: map[string]exposure{}, settings: map[*stream]*knownbugs.Stream{}}
	noDataMissing := len(s.misses) == 0
	g.complete = s.Access == serversAccess && noDataMissing
	inGroup := map[string]bool{}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Version == version {
			g.nodes = append(g.nodes, n)
			inGroup[n.Name] = true
		}
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if len(st.ReportedReplicas) == 0 ||
			slices.ContainsFunc(st.ReportedReplicas, func(r replica) bool { return inGroup[r.Node] }) {
			g.streams = append(g.streams, st)
			g.settings[st] = st.bugMatchConfig()
		}
	}
	return g
}

// exposure says whether a versionGroup uses all the features that a bug needs.
type exposure struct {
	possible   bool      // no needed feature was ruled out
	unobserved []string  // names of the needed features that could not be observed
	streams    []*stream // the affected streams; empty if only server features are needed
}

func (e exposure) certain() bool { return e.possible && len(e.unobserved) == 0 }

// exposureTo returns the group's exposure to a bug that needs the given feature keywords.
func (g *versionGroup) exposureTo(needs []string) exposure {
	key := strings.Join(needs, " ")
	e, ok := g.cache[key]
	if !ok {
		servers := g.serverExposure(needs)
		e = g.streamExposure(needs)
		e.possible = e.possible && servers.possible
		e.unobserved = append(e.unobserved, servers.unobserved...)
		g.cache[key] = e
	}
	return e
}

// serverExposure looks for one server that has all the server features in needs.
func (g *versionGroup) serverExposure(needs []string) (e exposure) {
	nodes := slices.Clone(g.nodes)
	for _, keyword := range needs {
		ft := features[keyword]
		observable := ft.server != nil && g.access >= ft.minAccess
		if observable {
			nodes = slices.DeleteFunc(nodes, func(n *node) bool { return !ft.server(n) })
		}
		// Stream features are left to streamExposure, and common features are assumed.
		if ft.unconfirmable || !observable && ft.stream == nil && !ft.common {
			e.unobserved = append(e.unobserved, ft.name)
		}
	}
	e.possible = len(nodes) > 0
	return e
}

// streamExposure looks for streams that have all the stream features in needs. If there are none,
// the bug is ruled out only if all of the group's streams are known.
func (g *versionGroup) streamExposure(needs []string) exposure {
	var unobserved []string
	streams := slices.Clone(g.streams)
	needsStream := false
	for _, keyword := range needs {
		if ft := features[keyword]; ft.stream != nil {
			needsStream = true
			streams = slices.DeleteFunc(streams, func(st *stream) bool { return !ft.stream(g.settings[st]) })
			// If no stream matches, the feature is reported as unobserved. The exception is a common feature when no
			// stream is known at all: it is assumed to be in use.
			if !ft.common || len(g.streams) > 0 {
				unobserved = append(unobserved, ft.name)
			}
		}
	}
	switch {
	case !needsStream:
		return exposure{possible: true}
	case len(streams) > 0:
		return exposure{possible: true, streams: streams}
	}
	return exposure{possible: !g.complete, unobserved: unobserved}
}
