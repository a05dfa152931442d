package checkup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/internal/release"
)

// node is one server, in its own words.
type node struct {
	varz
	Realm    string // see [snapshot.findRealms]
	JS       *jsz   // nil without JetStream
	Routes   []route
	Gateways gatewayz
	Leaves   []leaf
	Health   []complaint
	Untold   map[string]error // the endpoints that have failed

	// The node's clock minus that of this machine lies between these two.
	clockMin, clockMax time.Duration
	asker              asker
}

type route struct {
	RemoteID string `json:"remote_id"`
	Remote   string `json:"remote_name"`
	Account  string `json:"account"` // of a route that serves one account only
}

// gatewayz has the connections to other clusters, by their names.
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
	Spoke   bool   `json:"is_spoke"` // this end has dialled
}

// complaint is an entry of healthz.
type complaint struct {
	Account  string `json:"account"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Error    string `json:"error"`
}

// meet asks a server who it is and whom it is connected to. These answers are small.
func meet(ctx context.Context, ask asker) (node, error) {
	n := node{asker: ask, Untold: map[string]error{}}
	sent := time.Now()
	if err := n.ask(ctx, question{endpoint: "varz"}, &n.varz); err != nil {
		return n, err
	}
	if n.ID == "" && n.Version == "" {
		return n, errors.New("this is not a nats-server")
	}
	n.Name, n.clockMin, n.clockMax = cmp.Or(n.Name, n.ID), time.Until(n.Now), n.Now.Sub(sent)
	read := func(endpoint string, answer any) bool {
		return n.told(endpoint, n.ask(ctx, question{endpoint: endpoint}, answer))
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

// told notes how a question has ended.
func (n *node) told(endpoint string, err error) bool {
	if err != nil {
		n.Untold[endpoint] = err
	}
	return err == nil
}

func (n *node) domain() string {
	if n.JS == nil {
		return ""
	}
	return n.JS.Config.Domain
}

func (n *node) assets() int {
	if n.JS == nil {
		return 0
	}
	return n.JS.Streams + n.JS.Consumers
}

// readHealth asks healthz. It alone compares what a server runs with what it should run.
func (n *node) readHealth(ctx context.Context) {
	q := question{"healthz", "details=true", `{"details":true}`}
	single := n.JS != nil && n.JS.Meta == nil && n.Cluster.Port == 0
	if !single && !release.AtLeast(n.Version, "v2.11.0") { // there, a full check restarts replicas
		q = question{"healthz", "js-server-only=true", `{"js-server-only":true}`}
	}
	var health struct {
		Status string      `json:"status"`
		Error  string      `json:"error"`
		Errors []complaint `json:"errors"`
	}
	n.told("healthz", n.asker(ctx, q, cost{assets: n.assets()}, into(&health)))
	slices.SortFunc(health.Errors, func(a, b complaint) int { return cmp.Compare(a.Error, b.Error) })
	if n.Health = health.Errors; len(n.Health) == 0 && health.Status != "ok" && health.Status != "" {
		n.Health = []complaint{{Error: cmp.Or(health.Error, health.Status)}}
	}
}
