package checkup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/release"
)

// This file reads one server's monitoring endpoints for 'chaos check', which examines a running cluster without
// changing it. The structs declare only the parts of the responses that the checks use.

// node holds what one server reports about itself.
type node struct {
	varz
	Realm    string // see [snapshot.assignRealms]
	JS       *jsz   // nil without JetStream
	Routes   []route
	Gateways gatewayz
	Leaves   []leaf
	Health   []healthError
	Failed   map[string]error // errors by monitoring endpoint, such as "jsz"

	// The server's clock minus the local clock is between clockMin and clockMax. The interval is as
	// wide as the round trip of the varz request.
	clockMin, clockMax time.Duration
	send               sendFunc // sends a monitoring request to this server
}

type route struct {
	RemoteID string `json:"remote_id"`
	Remote   string `json:"remote_name"`
	Account  string `json:"account"` // set if the route is dedicated to one account
}

// gatewayz holds a server's gateway connections, by remote cluster name.
type gatewayz struct {
	Out map[string]gateway   `json:"outbound_gateways"`
	In  map[string][]gateway `json:"inbound_gateways"`
}

type gateway struct {
	Connection struct {
		RemoteID string `json:"name"`
	} `json:"connection"`
}

// leaf is one end of a leaf node connection.
type leaf struct {
	Remote  string `json:"name"`
	Account string `json:"account"`
	Spoke   bool   `json:"is_spoke"` // this end initiated the connection
}

// healthError is one error in a healthz response.
type healthError struct {
	Account  string `json:"account"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Error    string `json:"error"`
}

// readNode reads a server's identity, connections and JetStream totals, all of which are small
// responses. Only a varz failure is returned as an error; other failures are recorded in the node's
// Failed map.
func readNode(ctx context.Context, send sendFunc) (node, error) {
	n := node{send: send, Failed: map[string]error{}}
	sent := time.Now()
	if err := n.query(ctx, monitorRequest{endpoint: "varz"}, &n.varz); err != nil {
		return n, err
	}
	if n.ID == "" && n.Version == "" {
		return n, errors.New("this is not a nats-server")
	}
	n.Name = cmp.Or(n.Name, n.ID)
	// The server read its clock (n.Now) at some time between sent and now.
	n.clockMin, n.clockMax = time.Until(n.Now), n.Now.Sub(sent)
	read := func(endpoint string, answer any) bool {
		return n.recordResult(endpoint, n.query(ctx, monitorRequest{endpoint: endpoint}, answer))
	}
	var links struct {
		Routes []route `json:"routes"`
		Leaves []leaf  `json:"leafs"`
	}
	if n.Cluster.Name != "" {
		read("routez", &links)
	}
	if n.Leafs > 0 {
		read("leafz", &links)
	}
	if n.Gateway.Name != "" {
		read("gatewayz", &n.Gateways)
	}
	n.Routes, n.Leaves = links.Routes, links.Leaves
	js := new(jsz)
	if read("jsz", js) && !js.Disabled {
		n.JS = js
	}
	return n, nil
}

// recordResult records err, if any, as the endpoint's failure, and reports whether the request
// succeeded.
func (n *node) recordResult(endpoint string, err error) bool {
	if err != nil {
		n.Failed[endpoint] = err
	}
	return err == nil
}

func (n *node) domain() string {
	if n.JS == nil {
		return ""
	}
	return n.JS.Config.Domain
}

// assetCount returns the number of streams and consumers on the server.
func (n *node) assetCount() int {
	if n.JS == nil {
		return 0
	}
	return n.JS.Streams + n.JS.Consumers
}

// readHealth reads healthz, the only endpoint that compares what a server runs with what is
// assigned to it.
func (n *node) readHealth(ctx context.Context) {
	q := monitorRequest{endpoint: "healthz", query: "details=true", body: `{"details":true}`}
	standalone := n.JS != nil && n.JS.Meta == nil && n.Cluster.Port == 0
	// Before 2.11, a full health check on a clustered server restarts the replicas that it finds
	// unhealthy, and a checkup must not change anything.
	if !standalone && !release.AtLeast(n.Version, "v2.11.0") {
		q = monitorRequest{endpoint: "healthz", query: "js-server-only=true", body: `{"js-server-only":true}`}
	}
	var health struct {
		Status string        `json:"status"`
		Error  string        `json:"error"`
		Errors []healthError `json:"errors"`
	}
	n.recordResult("healthz", n.send(ctx, q, requestCost{assets: n.assetCount()}, decodeInto(&health)))
	slices.SortFunc(health.Errors, func(a, b healthError) int { return cmp.Compare(a.Error, b.Error) })
	n.Health = health.Errors
	// Without details, an unhealthy server reports a single error instead of a list.
	if len(n.Health) == 0 && health.Status != "ok" && health.Status != "" {
		n.Health = []healthError{{Error: cmp.Or(health.Error, health.Status)}}
	}
}
