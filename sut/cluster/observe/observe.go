// Package observe asks each node of a cluster for its own view, through nats-server's monitoring
// endpoints, which membershipd serves too. It uses no client connection, where the leader would
// answer for the other nodes.
package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// requestTimeout bounds one request. A paused node accepts connections and never answers.
const requestTimeout = 1500 * time.Millisecond

// fetchTimeout bounds a request to a node that must be running. A busy disk or CPU can delay a node for seconds.
const fetchTimeout = 30 * time.Second

// maxBody is far above any response of a test cluster.
const maxBody = 32 << 20

// ErrNoLeader means that no running node claims to lead the group.
var ErrNoLeader = errors.New("no node claims to lead the group")

// ErrNoGroup means that no node has the group.
var ErrNoGroup = errors.New("no node has the group")

// Stream is one node's own view of one stream.
type Stream struct {
	Target   string // "ACCOUNT/STREAM"; see also [InDomain]
	First    uint64
	Last     uint64
	Msgs     uint64
	Bytes    uint64
	Deleted  int
	Replicas int    // the configured number
	Leader   string // as this node sees it; "" for none
	Peers    []Peer // the other members; only a leader knows whether they are current
}

// Peer is another member of a stream's group.
type Peer struct {
	Name    string
	Current bool
	Offline bool
	Lag     uint64
}

// View is one node's own view of the cluster.
type View struct {
	Node       cluster.NodeID
	Err        error  // the node did not answer, and the other fields are empty
	MetaLeader string // "" for none
	MetaSize   int
	Streams    []Stream

	site      cluster.Site // the zero value without a topology
	domain    string       // see [Domain]
	alone     bool         // the node has JetStream without Raft
	consumers []Stream     // their groups, if they were asked for
}

// Stream returns the view's stream of that name, or nil.
func (v *View) Stream(target string) *Stream {
	for i := range v.Streams {
		if v.Streams[i].Target == target {
			return &v.Streams[i]
		}
	}
	return nil
}

// jsz is a part of nats-server's /jsz.
type jsz struct {
	Meta *struct {
		Leader string `json:"leader"`
		Size   int    `json:"cluster_size"`
	} `json:"meta_cluster"`
	Accounts []struct {
		ID      string `json:"id"` // as in the store; Name may be the one in its JWT
		Name    string `json:"name"`
		Streams []struct {
			Name    string     `json:"name"`
			Cluster *raftGroup `json:"cluster"`
			Config  *struct {
				Replicas int `json:"num_replicas"`
			} `json:"config"`
			State struct {
				Msgs    uint64 `json:"messages"`
				Bytes   uint64 `json:"bytes"`
				First   uint64 `json:"first_seq"`
				Last    uint64 `json:"last_seq"`
				Deleted int    `json:"num_deleted"`
			} `json:"state"`
			Consumers []consumerDetail `json:"consumer_detail"`
		} `json:"stream_detail"`
	} `json:"account_details"`
}

// raftGroup is the group of a stream or a consumer in /jsz.
type raftGroup struct {
	Leader   string `json:"leader"`
	Replicas []Peer `json:"replicas"`
}

// What to ask /jsz for, besides streams.
const (
	withConfig    = "config=true"
	withConsumers = "consumers=true&config=true"
)

// client keeps no connections: an old one could reach the daemon before its restart.
var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// Get probes a URL and returns status and body. An error means that there was no prompt response, so Get suits polls
// and nodes that may be paused. For a single request whose failure would end the run, use [Fetch].
func Get(ctx context.Context, url string) (int, []byte, error) {
	code, _, body, err := get(ctx, url, requestTimeout)
	return code, body, err
}

// GetJSON reads a node's answer into v. A status other than 200 is an error.
func GetJSON(ctx context.Context, url string, v any) error {
	return getJSON(ctx, url, requestTimeout, v)
}

// Fetch returns a page of a node that must be running, and waits for a slow node. A status other than 200 is an error.
func Fetch(ctx context.Context, url string) ([]byte, error) { return getPage(ctx, url, fetchTimeout) }

// FetchJSON is like [Fetch], and decodes the page into v.
func FetchJSON[T any](ctx context.Context, url string, v *T) error {
	return getJSON(ctx, url, fetchTimeout, v)
}

func getPage(ctx context.Context, url string, timeout time.Duration) ([]byte, error) {
	code, _, body, err := get(ctx, url, timeout)
	if err == nil && code != http.StatusOK {
		return nil, fmt.Errorf("get %s: status %d", url, code)
	}
	return body, err
}

func getJSON(ctx context.Context, url string, timeout time.Duration, v any) error {
	body, err := getPage(ctx, url, timeout)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("read the answer of %s: %w", url, err)
	}
	return nil
}

func get(ctx context.Context, url string, timeout time.Duration) (code int, _ http.Header, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, nil, fmt.Errorf("ask %s: %w", url, err)
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, nil, nil, fmt.Errorf("ask %s: %w", url, err)
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	if body, err = io.ReadAll(io.LimitReader(resp.Body, maxBody)); err != nil {
		return 0, nil, nil, fmt.Errorf("ask %s: %w", url, err)
	}
	return resp.StatusCode, resp.Header, body, nil
}

// Node asks a running node for its view, and waits for it like [Fetch]. Unlike [All], it does not know the node's
// domain.
func Node(ctx context.Context, n cluster.Node) View {
	return ask(ctx, cluster.Topology{}, n, withConfig, fetchTimeout)
}

func ask(ctx context.Context, t cluster.Topology, n cluster.Node, options string, timeout time.Duration) View {
	v := View{Node: n.ID(), domain: Domain(t, n.ID())}
	v.site, _ = t.SiteOf(n.ID())
	j, err := askJsz(ctx, n, options, timeout)
	if err != nil {
		v.Err = err
		return v
	}
	fill(&v, j)
	return v
}

// askJsz asks a node about the streams of all accounts.
func askJsz(ctx context.Context, n cluster.Node, options string, timeout time.Duration) (*jsz, error) {
	var j jsz
	return &j, getJSON(ctx, n.Endpoints().Monitor+"/jsz?accounts=true&streams=true&"+options, timeout, &j)
}

func fill(v *View, j *jsz) {
	if j.Meta != nil {
		v.MetaLeader, v.MetaSize = j.Meta.Leader, j.Meta.Size
	}
	for _, a := range j.Accounts {
		for _, s := range a.Streams {
			st := Stream{Target: InDomain(cmp.Or(a.ID, a.Name)+"/"+s.Name, v.domain), First: s.State.First,
				Last: s.State.Last, Msgs: s.State.Msgs, Bytes: s.State.Bytes, Deleted: s.State.Deleted}
			if s.Config != nil {
				st.Replicas = s.Config.Replicas
			}
			if s.Cluster != nil {
				st.Leader, st.Peers = s.Cluster.Leader, s.Cluster.Replicas
			}
			v.Streams = append(v.Streams, st)
			for _, c := range s.Consumers {
				g := cmp.Or(c.Cluster, &raftGroup{Leader: string(v.Node)}) // a lone node reports none
				v.consumers = append(v.consumers, Stream{Target: InDomain(a.Name+"/"+s.Name+"/"+c.Name, v.domain),
					Leader: g.Leader, Peers: g.Replicas})
			}
		}
	}
	slices.SortFunc(v.Streams, func(a, b Stream) int { return strings.Compare(a.Target, b.Target) })
}

// All asks all nodes at once and returns their views in the cluster's order.
func All(ctx context.Context, c cluster.Cluster) []View { return all(ctx, c, withConfig) }

func all(ctx context.Context, c cluster.Cluster, options string) []View {
	t, nodes := c.Spec().Topology, c.Nodes()
	vs := make([]View, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			vs[i] = ask(ctx, t, n, options, requestTimeout)
			vs[i].alone = vs[i].MetaSize == 0 && len(metaMembers(c, vs[i].domain)) == 1
		})
	}
	wg.Wait()
	return vs
}
