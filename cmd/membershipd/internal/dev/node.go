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

	"github.com/unibus/unibus/sut/loopback"
	"github.com/unibus/unibus/sut/membershipd/health"
)

const (
	portsPerNode  = 3 // for routes, clients and HTTP
	statusTimeout = 5 * time.Second
)

// A Node is one "membershipd serve".
type Node struct {
	Name string `json:"name"`
	PID  int    `json:"pid,omitempty"` // 0 while it does not run
	URL  string `json:"url"`           // for clients
	HTTP string `json:"http"`          // for /healthz and the other endpoints
	Log  string `json:"log"`

	args    []string
	process *os.Process
}

// newNodes shares out the reserved ports. Clients get those from clientPort on instead, unless that is 0.
func newNodes(dir directory, reserved []loopback.Port, clientPort int) (nodes []Node, err error) {
	var all []string
	for _, p := range reserved {
		all = append(all, p.Addr)
	}
	routes, clients, web := all[:Size], all[Size:2*Size], all[2*Size:]
	for i := range Size {
		if clientPort != 0 {
			if clients[i], err = freeAddress(clientPort + i); err != nil {
				return nil, err
			}
		}
		name := fmt.Sprint("n", i+1)
		nodes = append(nodes, Node{
			Name: name, URL: "nats://" + clients[i], HTTP: "http://" + web[i], Log: dir.file(name + ".log"),
			args: []string{"serve", "--name", name, "--data-dir", dir.file(name),
				"--cluster-pass-file", dir.file(passFile), "--seed-file", dir.file(seedFile),
				"--routes", strings.Join(routes, ","), "--cluster-listen", routes[i],
				"--client-listen", clients[i], "--http-listen", web[i]},
		})
	}
	return nodes, nil
}

func freeAddress(port int) (string, error) {
	address := net.JoinHostPort(loopback.Host, strconv.Itoa(port))
	l, err := net.Listen("tcp", address)
	if err != nil {
		return "", fmt.Errorf("%w: choose another --port, or omit it", err)
	}
	return address, l.Close()
}

// checkReady asks for more than /healthz does: a first stream with three replicas needs every node.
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
	answer, err := (&http.Client{Timeout: statusTimeout}).Do(req)
	if err != nil {
		return s, err
	}
	defer answer.Body.Close() //nolint:errcheck // only read
	err = json.NewDecoder(answer.Body).Decode(&s)
	return s, err
}
