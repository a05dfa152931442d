package checkup

import (
	"slices"
	"strings"
)

// feature is something that a known bug needs. If it has no function, no server tells of it.
type feature struct {
	name   string
	stream func(*stream) bool
	server func(*node) bool

	tells  access // that server needs
	hidden bool   // server can only rule it out
	usual  bool   // nearly all streams have it, so it is presumed if none can be seen
}

// features has the words that the table of bugs may use below "needs".
var features = map[string]feature{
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

	"consumers": {name: "consumers", usual: true,
		stream: func(st *stream) bool { return st.State.Consumers+len(st.Consumers) > 0 }},
	"file": {name: "file storage", usual: true, stream: func(st *stream) bool { return st.Config.Storage == "file" }},
	"replicas": {name: "replicas", usual: true, server: isClustered,
		stream: func(st *stream) bool { return st.Config.Replicas > 1 }},

	"acked": inStreams("retention by acks", func(c *streamConfig) bool {
		return c.Retention == "interest" || c.Retention == "workqueue"
	}),
	"atomic":      inStreams("atomic batches", func(c *streamConfig) bool { return c.AllowAtomic }),
	"compression": inStreams("compression", func(c *streamConfig) bool { return c.Compression == "s2" }),
	"counters":    inStreams("counters", func(c *streamConfig) bool { return c.AllowCounter }),
	"direct":      inStreams("direct gets", func(c *streamConfig) bool { return c.AllowDirect }),
	"first-seq":   inStreams("first_seq", func(c *streamConfig) bool { return c.FirstSeq > 1 }),
	"interest":    inStreams("interest retention", func(c *streamConfig) bool { return c.Retention == "interest" }),
	"memory":      inStreams("memory storage", func(c *streamConfig) bool { return c.Storage == "memory" }),
	"mirror":      inStreams("mirrors", func(c *streamConfig) bool { return c.Mirror != nil }),
	"per-subject": inStreams("buckets or limits per subject", func(c *streamConfig) bool { return c.MaxMsgsPer > 0 }),
	"schedules":   inStreams("schedules", func(c *streamConfig) bool { return c.AllowSchedules }),
	"sources":     inStreams("sources", func(c *streamConfig) bool { return len(c.Sources) > 0 }),
	"ttl":         inStreams("message TTLs", func(c *streamConfig) bool { return c.AllowTTL }),
	"workqueue":   inStreams("work queues", func(c *streamConfig) bool { return c.Retention == "workqueue" }),

	"discard-per-subject": inStreams("discard_new_per_subject", func(c *streamConfig) bool { return c.DiscardNewPer }),

	"ack-all":      inConsumers("the ack policy all", func(c *consumerConfig) bool { return c.AckPolicy == "all" }),
	"filters":      inConsumers("filters", func(c *consumerConfig) bool { return c.Filter != "" || len(c.Filters) > 0 }),
	"flow-control": inConsumers("flow control", func(c *consumerConfig) bool { return c.FlowControl }),
	"max-deliver":  inConsumers("max_deliver", func(c *consumerConfig) bool { return c.MaxDeliver > 0 }),
	"multi-filter": inConsumers("several filters", func(c *consumerConfig) bool { return len(c.Filters) > 1 }),
	"rate-limit":   inConsumers("rate limits", func(c *consumerConfig) bool { return c.RateLimit > 0 }),

	// The consumer of a source is on its origin, wherever the copy is.
	"sourced": inConsumers("a filtered source of it", func(c *consumerConfig) bool {
		return c.AckPolicy == "flow_control" && (c.Filter != "" || len(c.Filters) > 0)
	}),
}

func hasJetStream(n *node) bool { return n.JS != nil && !n.JS.Disabled || n.Untold["jsz"] != nil }
func isClustered(n *node) bool  { return n.Cluster.Name != "" }
func asksForLogin(n *node) bool { return n.Auth }
func hasOwnUsers(n *node) bool  { return n.Auth && len(n.Operators) == 0 }

func onServers(name string, has func(*node) bool) feature {
	return feature{name: name, server: has, tells: serversAccess}
}

func inStreams(name string, has func(*streamConfig) bool) feature {
	return feature{name: name, stream: func(st *stream) bool { return has(&st.Config) }}
}

func inConsumers(name string, has func(*consumerConfig) bool) feature {
	return feature{name: name, stream: func(st *stream) bool {
		for i := range st.Consumers {
			if has(&st.Consumers[i].Config) {
				return true
			}
		}
		return false
	}}
}

// fleet is the servers that run one version, and the streams that they may hold.
type fleet struct {
	access   access
	complete bool // there are no other streams
	nodes    []*node
	streams  []*stream
	known    map[string]exposure // many bugs need the same
}

func (s *snapshot) fleet(version string) *fleet {
	f := &fleet{access: s.Access, known: map[string]exposure{}}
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
			f.streams = append(f.streams, st)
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
			streams, needed = slices.DeleteFunc(streams, func(st *stream) bool { return !ft.stream(st) }), true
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
