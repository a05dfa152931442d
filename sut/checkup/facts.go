package checkup

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// access is how much the cluster tells. Each level includes those before it.
type access int

// Levels of access.
const (
	greetingAccess access = iota // what a server says to every client that connects
	accountAccess                // the streams of one account
	serversAccess                // the state of every server
)

// needs says how to get the access.
func (s *snapshot) needs(a access) string {
	if a == accountAccess {
		return "the list of the account's streams (" + s.noStreams + ")"
	}
	return "a user of the system account (--creds, --nkey), or --monitor http://HOST:8222 for each server"
}

// snapshot is what a cluster said at one moment.
type snapshot struct {
	Access  access
	Nodes   []node
	Streams []stream
	Silent  []string // servers that others are connected to, and that did not answer
	Dead    []string // monitoring URLs that did not answer, each with the reason

	askedAll  bool      // every server of the cluster was asked, not only those that are named
	noStreams string    // why the streams of the account could not be listed
	before    *snapshot // an earlier look; nil at the first
}

// node is one server, in its own words.
type node struct {
	varz
	JS     *jsz // nil without JetStream
	Routes []route
	Health string // what /healthz complains about; "" for nothing

	// The node's clock minus that of this machine lies between these two.
	clockMin, clockMax time.Duration
}

// stream is a stream in the words of its leader, and the state of each node's own copy.
type stream struct {
	Account string
	streamInfo
	Copies []replica // empty without access to the servers
}

// replica is one node's own replica of a stream.
type replica struct {
	Node  string
	State state
}

// label is the stream's name, with its account if others have streams too.
func (s *snapshot) label(st *stream) string {
	if slices.ContainsFunc(s.Streams, func(o stream) bool { return o.Account != st.Account }) {
		return st.Account + "/" + st.Config.Name
	}
	return st.Config.Name
}

func (s *snapshot) name() string {
	var names []string
	for _, n := range s.Nodes {
		if n.Cluster.Name != "" && !slices.Contains(names, n.Cluster.Name) {
			names = append(names, n.Cluster.Name)
		}
	}
	return strings.Join(names, ", ")
}

// The types below are parts of nats-server's own answers, which are the same over HTTP, over the
// system account and, for streams and consumers, in the JetStream API.

type varz struct {
	ID          string    `json:"server_id"`
	Name        string    `json:"server_name"`
	Version     string    `json:"version"`
	Host        string    `json:"host"`
	Auth        bool      `json:"auth_required"`
	TLS         bool      `json:"tls_required"`
	Connections int       `json:"connections"`
	MaxConn     int       `json:"max_connections"`
	MaxPayload  int64     `json:"max_payload"`
	Now         time.Time `json:"now"`
	CertUntil   time.Time `json:"tls_cert_not_after"` // since 2.12.4
	Cluster     struct {
		Name string `json:"name"`
		Host string `json:"addr"`
		TLS  bool   `json:"tls_required"`
		Pool int    `json:"pool_size"`

		CertUntil time.Time `json:"tls_cert_not_after"`
	} `json:"cluster"`
	Leaf struct {
		Remotes []struct{} `json:"remotes"`
	} `json:"leaf"`
}

type jsz struct {
	Disabled bool   `json:"disabled"`
	Memory   uint64 `json:"memory"`
	Storage  uint64 `json:"storage"`
	Config   struct {
		MaxMemory  int64         `json:"max_memory"`
		MaxStorage int64         `json:"max_storage"`
		Sync       time.Duration `json:"sync_interval"`
		SyncAlways bool          `json:"sync_always"`
		Domain     string        `json:"domain"`
	} `json:"config"`
	Meta     *metaGroup `json:"meta_cluster"`
	Accounts []struct {
		Name    string       `json:"name"`
		Streams []streamInfo `json:"stream_detail"`
	} `json:"account_details"`
}

type metaGroup struct {
	Leader string `json:"leader"`
	Size   int    `json:"cluster_size"`
	Peers  []peer `json:"replicas"` // the other members, if this server leads
}

type peer struct {
	Name    string        `json:"name"`
	Peer    string        `json:"peer"` // its ID
	Offline bool          `json:"offline"`
	Active  time.Duration `json:"active"` // since it was last heard of
}

type route struct {
	RemoteID string `json:"remote_id"`
	Remote   string `json:"remote_name"`
	Account  string `json:"account"` // of a route that serves one account only
}

type group struct {
	Name   string `json:"name"` // of the cluster
	Leader string `json:"leader"`
	Peers  []peer `json:"replicas"`
}

type streamInfo struct {
	Name   string `json:"name"` // in jsz
	Config struct {
		Name        string `json:"name"`
		Replicas    int    `json:"num_replicas"`
		Storage     string `json:"storage"`
		Compression string `json:"compression"`
		Retention   string `json:"retention"`
		FirstSeq    uint64 `json:"first_seq"`
		MaxBytes    int64  `json:"max_bytes"`
		MaxMsgs     int64  `json:"max_msgs"`
		MaxAge      int64  `json:"max_age"`
	} `json:"config"`
	State     state          `json:"state"`
	Group     *group         `json:"cluster"` // nil on a server without a cluster
	Consumers []consumerInfo `json:"consumer_detail"`
	Mirror    *origin        `json:"mirror"`
	Sources   []origin       `json:"sources"`

	raw json.RawMessage
}

type state struct {
	Msgs  uint64 `json:"messages"`
	Bytes uint64 `json:"bytes"`
	First uint64 `json:"first_seq"`
	Last  uint64 `json:"last_seq"`
}

type consumerInfo struct {
	Name   string `json:"name"`
	Config struct {
		Durable  string `json:"durable_name"`
		Replicas int    `json:"num_replicas"` // 0 for as many as the stream has
	} `json:"config"`
	Group *group `json:"cluster"`

	raw json.RawMessage
}

// origin is a stream that another one copies.
type origin struct {
	Name   string        `json:"name"`
	Lag    uint64        `json:"lag"`
	Active time.Duration `json:"active"` // since it was last heard of; negative for never
	Error  *struct {
		Description string `json:"description"`
	} `json:"error"`
}

// gatherStreams groups what each node says of its own replicas.
func gatherStreams(nodes []node) []stream {
	type key struct{ account, name string }
	found := map[key]*stream{}
	consumers := map[key]map[string]consumerInfo{}
	for _, n := range nodes {
		if n.JS == nil {
			continue
		}
		for _, a := range n.JS.Accounts {
			for _, info := range a.Streams {
				k := key{a.Name, info.Config.Name}
				st := found[k]
				if st == nil {
					st = &stream{Account: a.Name, streamInfo: info}
					found[k], consumers[k] = st, map[string]consumerInfo{}
				}
				st.Copies = append(st.Copies, replica{n.Name, info.State})
				for _, c := range info.Consumers {
					if _, ok := consumers[k][c.Name]; !ok || leads(c.Group, n.Name) {
						consumers[k][c.Name] = c
					}
				}
				if leads(info.Group, n.Name) {
					st.streamInfo = info
				}
			}
		}
	}
	var out []stream
	for k, st := range found {
		st.Consumers = nil
		for _, c := range consumers[k] {
			st.Consumers = append(st.Consumers, c)
		}
		slices.SortFunc(st.Consumers, func(a, b consumerInfo) int { return cmp.Compare(a.Name, b.Name) })
		out = append(out, *st)
	}
	slices.SortFunc(out, func(a, b stream) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Config.Name, b.Config.Name))
	})
	return out
}

func leads(g *group, node string) bool { return g != nil && g.Leader == node }
