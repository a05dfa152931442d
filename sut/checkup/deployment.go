package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// Deployment is what a cluster tells about how it is set up.
type Deployment struct {
	Nodes   []DeployedNode
	Streams []DeployedStream // in the order of their accounts
	Unknown []string         // what could not be read, and why
}

// DeployedNode is a server as it signs its answers. Only the system account learns its settings.
type DeployedNode struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	Version string   `json:"ver"`
	Cluster string   `json:"cluster"`
	Domain  string   `json:"domain"`
	Tags    []string `json:"tags"`

	Leaf         bool   `json:"-"`
	MaxPayload   int64  `json:"-"`
	SyncInterval string `json:"-"`
}

// DeployedStream is a stream with its consumers, as the JetStream API describes them.
type DeployedStream struct {
	Name      string
	Account   string // "" for the user's own, and for the global account
	Node      string // one that has a replica, if that is known
	Info      json.RawMessage
	Consumers []json.RawMessage
}

// rollCall is the one question that all servers answer for a user of any account.
var rollCall = question{endpoint: "connz", body: `{"limit":1}`}

// Deployment reads the servers, streams and consumers that the user may see. It changes nothing.
func (c Connection) Deployment(ctx context.Context) (d Deployment, err error) {
	s := &snapshot{verbatim: true}
	if err := s.take(ctx, []Source{c}); err != nil {
		return d, err
	}
	answers := c.callRoll(ctx)
	if err := ctx.Err(); err != nil {
		return d, err
	}
	for _, n := range s.Nodes {
		if err := n.Untold["jsz"]; err != nil {
			d.Unknown = append(d.Unknown, "the streams of "+n.Name+": "+err.Error())
		}
	}
	if s.noStreams != "" {
		d.Unknown = append(d.Unknown, s.needs(accountAccess))
	} else {
		d.Unknown = append(d.Unknown, s.misses...)
		for _, g := range s.addSkips(nil) {
			d.Unknown = append(d.Unknown, list(g.Checks)+": needs "+g.Needs)
		}
	}
	if len(answers) == 0 && c.Conn.ConnectedClusterName() != "" {
		d.Unknown = append(d.Unknown, "servers without a replica: the user may not ask for them")
	}
	own := DeployedNode{Name: c.Conn.ConnectedServerName(), Version: c.Conn.ConnectedServerVersion(),
		Cluster: c.Conn.ConnectedClusterName(), Domain: answers[c.Conn.ConnectedServerId()].Domain}
	d.Nodes = s.deployedNodes(own, answers)
	for _, st := range s.Streams {
		d.addStream(st)
	}
	return d, nil
}

// callRoll returns the servers that answer, by their IDs: none if the user may not ask.
func (c Connection) callRoll(ctx context.Context) map[string]DeployedNode {
	const pause = 250 * time.Millisecond
	call, err := c.broadcast(ctx, rollCall.message("PING"))
	if err != nil {
		return nil
	}
	defer call.close()
	servers, _ := call.round(ctx, pause) // the caller says that none has answered
	answers := map[string]DeployedNode{}
	for _, n := range servers {
		answers[n.ID] = n
	}
	return answers
}

// deployedNodes lists the servers that have answered, and those that others name. The latter are
// taken to be like the one that the client is connected to.
func (s *snapshot) deployedNodes(own DeployedNode, answers map[string]DeployedNode) []DeployedNode {
	nodes := map[string]DeployedNode{}
	for _, name := range append(s.peers(own.Cluster), own.Name) {
		nodes[name] = DeployedNode{Name: name, Version: own.Version, Cluster: own.Cluster, Domain: own.Domain}
	}
	for _, n := range answers {
		n.Leaf = n.Name != own.Name && (n.Domain != own.Domain || n.Cluster == "" || n.Cluster == n.Name)
		if at := slices.IndexFunc(s.Nodes, func(x node) bool { return x.ID == n.ID }); at >= 0 && s.askedAll {
			n.takeSettings(s.Nodes[at])
		}
		nodes[n.Name] = n
	}
	return slices.SortedFunc(maps.Values(nodes), func(a, b DeployedNode) int { return cmp.Compare(a.Name, b.Name) })
}

// peers names the servers of a cluster that have replicas.
func (s *snapshot) peers(cluster string) (names []string) {
	for _, st := range s.Streams {
		if g := st.Group; g != nil && cluster != "" && g.Name == cluster && g.Leader != "" {
			names = append(names, g.Leader)
			for _, p := range g.Peers {
				names = append(names, p.Name)
			}
		}
	}
	return names
}

func (n *DeployedNode) takeSettings(from node) {
	n.Leaf, n.MaxPayload = len(from.Leaf.Remotes) > 0, from.MaxPayload
	switch {
	case from.JS == nil:
	case from.JS.Config.SyncAlways:
		n.SyncInterval = "always"
	case from.JS.Config.Sync > 0:
		n.SyncInterval = from.JS.Config.Sync.String()
	}
}

func (d *Deployment) addStream(st stream) {
	if st.raw == nil {
		d.Unknown = append(d.Unknown, "the stream "+st.Config.Name+": its leader does not answer")
		return
	}
	out := DeployedStream{Name: st.Config.Name, Node: cmp.Or(st.Group, &group{}).Leader, Info: st.raw}
	if st.Account != "$G" && st.api == nil {
		out.Account = st.Account
	}
	for _, c := range st.Consumers {
		if c.raw == nil {
			d.Unknown = append(d.Unknown, "the consumer "+c.Name+" of "+out.Name+": its leader does not answer")
			continue
		}
		out.Consumers = append(out.Consumers, c.raw)
	}
	d.Streams = append(d.Streams, out)
}

// verbatimStream is a stream in jsz that also keeps the server's own words.
type verbatimStream streamInfo

func (s *verbatimStream) UnmarshalJSON(b []byte) error {
	var words struct {
		Consumers []json.RawMessage `json:"consumer_detail"`
	}
	if err := cmp.Or(json.Unmarshal(b, (*streamInfo)(s)), json.Unmarshal(b, &words)); err != nil {
		return err
	}
	s.raw = slices.Clone(b)
	for i, raw := range words.Consumers {
		s.Consumers[i].raw = raw
	}
	return nil
}
