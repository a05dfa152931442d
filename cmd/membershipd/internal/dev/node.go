package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file defines the nodes of a local development cluster, which has Size nodes: their addresses, their command
// lines, and the check that they are ready.

const (
	portsPerNode  = 3 // for routes, clients and HTTP
	statusTimeout = 5 * time.Second
)

// Node describes one "membershipd serve" process.
type Node struct {
	Name string `json:"name"`
	PID  int    `json:"pid,omitempty"` // 0 while the node is not running
	URL  string `json:"url"`           // for clients
	HTTP string `json:"http"`          // for /healthz and the other endpoints
	Log  string `json:"log"`

	args    []string
	process *os.Process
}

// newNodes assigns the reserved ports, portsPerNode for each node, to the nodes. If clientPort is not 0, the nodes use
// consecutive client ports starting there instead.
func newNodes(dir directory, reserved []loopback.Port, clientPort int) (nodes []Node, err error) {
	var addrs []string
	for _, p := range reserved {
		addrs = append(addrs, p.Addr)
	}
	routes, clients, httpAddrs := addrs[:Size], addrs[Size:2*Size], addrs[2*Size:]
	for i := range Size {
		if clientPort != 0 {
			if clients[i], err = freeAddress(clientPort + i); err != nil {
				return nil, err
			}
		}
		name := fmt.Sprint("n", i+1)
		nodes = append(nodes, Node{
			Name: name, URL: "nats://" + clients[i], HTTP: "http://" + httpAddrs[i], Log: dir.file(name + ".log"),
			args: []string{"serve", "--name", name, "--data-dir", dir.file(name),
				"--cluster-pass-file", dir.file(passFile), "--seed-file", dir.file(firstAdminsFile),
				"--routes", strings.Join(routes, ","), "--cluster-listen", routes[i],
				"--client-listen", clients[i], "--http-listen", httpAddrs[i]},
		})
	}
	return nodes, nil
}

// freeAddress returns the loopback address for port, after checking that it can be listened on.
func freeAddress(port int) (string, error) {
	address := net.JoinHostPort(loopback.Host, strconv.Itoa(port))
	l, err := net.Listen("tcp", address)
	if err != nil {
		return "", fmt.Errorf("%w: choose another --port, or omit it", err)
	}
	return address, l.Close()
}

// checkReady returns nil if the node is ready and can place streams on all its peers. This is stricter than
// /healthz, because the user's first stream with three replicas needs every node.
func (n *Node) checkReady(ctx context.Context) error {
	s, err := n.status(ctx)
	switch {
	case err != nil:
		return err
	case !s.Ready:
		return errors.New(s.Reason)
	case slices.ContainsFunc(s.Peers, func(p health.Peer) bool { return !p.Placeable }):
		return errors.New("it cannot place streams on all other nodes yet")
	}
	return nil
}

func (n *Node) status(ctx context.Context) (s health.Status, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.HTTP+"/statusz", nil)
	if err != nil {
		return s, err
	}
	resp, err := (&http.Client{Timeout: statusTimeout}).Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	err = json.NewDecoder(resp.Body).Decode(&s)
	return s, err
}
