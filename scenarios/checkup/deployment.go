package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// This file describes a running cluster for 'chaos init', which writes an experiment that imitates
// it. It takes the same snapshot of the cluster as a checkup but runs no checks. With
// snapshot.keepRawJSON set, each stream and consumer keeps the server's JSON in its raw field.

// Deployment describes the servers, streams and consumers of a running cluster.
type Deployment struct {
	Nodes   []DeployedNode
	Streams []DeployedStream // sorted by account
	Unknown []string         // what could not be read, and why
}

// DeployedNode describes a server. The fields with JSON names come from the server info that
// accompanies every system API response. MaxPayload and SyncInterval are set only for a user of the
// system account; for other users, Leaf is a heuristic.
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
	Account   string // "" for the connected user's account and for the global account
	Node      string // the stream leader, if known
	Info      json.RawMessage
	Consumers []json.RawMessage
}

// discoveryRequest is a minimal connz request. Unlike the other endpoints used here, connz is
// answered by all servers for a user of any account.
var discoveryRequest = monitorRequest{endpoint: "connz", body: `{"limit":1}`}

// Deployment reads the servers, streams and consumers that are visible to the connected user. It
// changes nothing in the cluster.
func (c Connection) Deployment(ctx context.Context) (d Deployment, err error) {
	s := &snapshot{keepRawJSON: true}
	if err := s.take(ctx, []Source{c}); err != nil {
		return d, err
	}
	answers := c.pingServers(ctx)
	if err := ctx.Err(); err != nil {
		return d, err
	}
	d.Unknown = s.describeGaps()
	if len(answers) == 0 && c.Conn.ConnectedClusterName() != "" {
		d.Unknown = append(d.Unknown, "servers that hold no replica: this user is not allowed to list them")
	}
	connected := DeployedNode{Name: c.Conn.ConnectedServerName(), Version: c.Conn.ConnectedServerVersion(),
		Cluster: c.Conn.ConnectedClusterName(), Domain: answers[c.Conn.ConnectedServerId()].Domain}
	d.Nodes = s.deployedNodes(connected, answers)
	for _, st := range s.Streams {
		d.addStream(st)
	}
	return d, nil
}

// describeGaps returns a line for each thing that the cluster failed to report, or that the user may not read.
func (s *snapshot) describeGaps() (lines []string) {
	for _, n := range s.Nodes {
		if err := n.Failed["jsz"]; err != nil {
			lines = append(lines, "the streams of "+n.Name+": "+err.Error())
		}
	}
	if s.whyNoStreams != "" {
		return append(lines, s.howToGetAccess(accountAccess))
	}
	lines = append(lines, s.misses...)
	for _, skipped := range s.skipped() {
		lines = append(lines, list(skipped.Checks)+": needs "+skipped.Needs)
	}
	return lines
}

// pingServers returns the servers that respond to discoveryRequest, by ID. The result is empty if
// the user may not send the request.
func (c Connection) pingServers(ctx context.Context) map[string]DeployedNode {
	const pause = 250 * time.Millisecond // stop collecting when no server has answered for this long
	call, err := c.broadcast(ctx, discoveryRequest.message("PING"))
	if err != nil {
		return nil
	}
	defer call.close()
	servers, _ := call.nextBatch(ctx, pause) // the caller reports an empty result
	answers := map[string]DeployedNode{}
	for _, n := range servers {
		answers[n.ID] = n
	}
	return answers
}

// deployedNodes returns the servers in answers, the connected server, and the servers of its
// cluster that are known only as stream peers, sorted by name. Those peers are assumed to have the
// connected server's version and domain.
func (s *snapshot) deployedNodes(connected DeployedNode, answers map[string]DeployedNode) []DeployedNode {
	nodes := map[string]DeployedNode{}
	for _, name := range append(s.streamPeers(connected.Cluster), connected.Name) {
		nodes[name] = DeployedNode{Name: name, Version: connected.Version, Cluster: connected.Cluster,
			Domain: connected.Domain}
	}
	settingsKnown := s.askedAll // the servers were read through the system account, which shows their settings
	for _, n := range answers {
		// A leaf node has another domain, or no cluster, or a cluster that is named after itself.
		looksLikeLeaf := n.Domain != connected.Domain || n.Cluster == "" || n.Cluster == n.Name
		n.Leaf = n.Name != connected.Name && looksLikeLeaf
		if at := slices.IndexFunc(s.Nodes, func(x node) bool { return x.ID == n.ID }); at >= 0 && settingsKnown {
			n.copySettings(s.Nodes[at])
		}
		nodes[n.Name] = n
	}
	return slices.SortedFunc(maps.Values(nodes), func(a, b DeployedNode) int { return cmp.Compare(a.Name, b.Name) })
}

// streamPeers returns the names of the servers in cluster that hold stream replicas. Names may
// repeat.
func (s *snapshot) streamPeers(cluster string) (names []string) {
	for _, st := range s.Streams {
		// Group.Name is the cluster's name, as in the server's ClusterInfo.
		if g := st.Group; g != nil && cluster != "" && g.Name == cluster && g.Leader != "" {
			names = append(names, g.Leader)
			for _, p := range g.Peers {
				names = append(names, p.Name)
			}
		}
	}
	return names
}

func (n *DeployedNode) copySettings(from node) {
	n.Leaf = len(from.Leaf.Remotes) > 0
	n.MaxPayload = from.MaxPayload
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
	out := DeployedStream{Name: st.Config.Name, Node: cmp.Or(st.Group, &raftGroup{}).Leader, Info: st.raw}
	ownAccount := st.api != nil // only streams of the connected user's account have a JetStream API handle
	if st.Account != "$G" && !ownAccount {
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

// verbatimStream is a streamInfo that keeps the raw JSON of the stream and its consumers when it is
// decoded.
type verbatimStream streamInfo

func (s *verbatimStream) UnmarshalJSON(b []byte) error {
	var detail struct {
		Consumers []json.RawMessage `json:"consumer_detail"`
	}
	if err := json.Unmarshal(b, (*streamInfo)(s)); err != nil {
		return err
	}
	if err := json.Unmarshal(b, &detail); err != nil {
		return err
	}
	s.raw = slices.Clone(b)
	for i, raw := range detail.Consumers {
		s.Consumers[i].raw = raw
	}
	return nil
}
