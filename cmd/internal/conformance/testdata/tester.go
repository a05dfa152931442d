// Package tester replaces ntf-client, from which the tests of nats.go get their servers. Each server
// or cluster that they ask for is the one cluster that the command conformance has started.
package tester

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// A CreateOption names a setting that the cluster does not have.
type CreateOption string

type TLSOpt struct{}

func WithAccounts(string) CreateOption        { return "other accounts" }
func WithAuthorization(string) CreateOption   { return "other accounts" }
func WithSystemAccount(string) CreateOption   { return "other accounts" }
func WithJetStream(string) CreateOption       { return "a JetStream domain or limit" }
func WithLeafNode(string) CreateOption        { return "leaf nodes" }
func WithGeneratedTLS(...TLSOpt) CreateOption { return "TLS" }
func TLSSANs(...string) TLSOpt                { return TLSOpt{} }

type Server struct {
	URL   string
	Ports map[string]int
	nodes []int
}

type Instance struct {
	Servers []*Server
	TLS     *struct{ CAPEM, ClientCertPEM, ClientKeyPEM string }
	stopped atomic.Bool
}

var (
	urls     = strings.Split(os.Getenv("CONFORMANCE_URLS"), ",")
	allNodes = []int{0, 1, 2}
	inUse    sync.Mutex
)

type Client struct{}

func New(testing.TB, string) *Client { return &Client{} }
func (*Client) Close(testing.TB)     {}

// WaitForJetStream has only the connection to wait for: the cluster is ready whenever all nodes run.
func (*Client) WaitForJetStream(t testing.TB, nc *nats.Conn) { must(t, nc.Flush()) }

// CreateServer presents the cluster as one server. To stop that is to stop all nodes.
func (c *Client) CreateServer(t testing.TB, jetStream bool, options ...CreateOption) *Instance {
	i := c.CreateCluster(t, len(urls), jetStream, options...)
	i.Servers = []*Server{{URL: urls[0], nodes: allNodes}}
	return i
}

func (*Client) CreateCluster(t testing.TB, size int, jetStream bool, options ...CreateOption) *Instance {
	switch {
	case !jetStream:
		t.Skip("needs a server without JetStream")
	case len(options) > 0:
		t.Skip("needs", options[0])
	case size != len(urls):
		t.Skipf("needs %d nodes", size)
	case !inUse.TryLock():
		t.Skip("needs a second server")
	}
	i := &Instance{}
	for node, url := range urls {
		i.Servers = append(i.Servers, &Server{URL: url, nodes: []int{node}})
	}
	return i
}

func (i *Instance) StopServer(t testing.TB, s *Server) {
	i.stopped.Store(true)
	ask(t, order{Stop: s.nodes})
}

func (*Instance) StartServer(t testing.TB, s *Server) { ask(t, order{Start: s.nodes}) }

// Destroy leaves a healthy cluster without streams to the next test.
func (i *Instance) Destroy(t testing.TB) {
	defer inUse.Unlock()
	if i.stopped.Load() {
		ask(t, order{Start: allNodes})
	}
	nc, err := nats.Connect(urls[0])
	must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	must(t, err)
	ctx := context.Background() // that of the test has ended; each call has a default timeout
	list := js.StreamNames(ctx)
	var names []string
	for name := range list.Name() {
		names = append(names, name)
	}
	must(t, list.Err())
	for _, name := range names {
		must(t, js.DeleteStream(ctx, name))
	}
	ask(t, order{})
}

// order is the same as in side.go.
type order struct{ Stop, Start []int }

var (
	asking  sync.Mutex
	orders  = json.NewEncoder(os.NewFile(3, "orders"))
	answers = json.NewDecoder(os.NewFile(4, "answers"))
)

func ask(t testing.TB, o order) {
	asking.Lock()
	defer asking.Unlock()
	var failure string
	must(t, orders.Encode(o))
	must(t, answers.Decode(&failure))
	if failure != "" {
		t.Fatal(failure)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
