// Package dev runs three ordinary nodes on loopback, as child processes.
package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/loopback"
)

const (
	// Size is the number of nodes.
	Size = 3

	pollInterval   = 100 * time.Millisecond
	remindInterval = 10 * time.Second // between two events about a node that is not ready
)

// Config describes a cluster.
type Config struct {
	Program string            // the path of membershipd
	DataDir string            // "" for a temporary one
	Port    int               // for the clients of the first node, which the others follow; 0 for any free ones
	Report  func(Event) error // an error stops the cluster
}

// Kind says what has happened.
type Kind string

// The kinds of events.
const (
	Waiting  Kind = "waiting"  // a node is still not ready
	Ready    Kind = "ready"    // all nodes are ready for the first time
	Exited   Kind = "exited"   // the process of a node has ended
	Restored Kind = "restored" // all nodes are ready again
	Stopped  Kind = "stopped"  // all nodes have stopped, and a temporary directory is gone
)

// An Event has the state of the whole cluster.
type Event struct {
	Kind      Kind   `json:"event"`
	Node      string `json:"node,omitempty"`
	Why       string `json:"why,omitempty"`
	PID       int    `json:"pid"` // of the starter
	DataDir   string `json:"data_dir"`
	Temporary bool   `json:"temporary"`
	NkeyFile  string `json:"nkey_file"` // of the administrator
	Nodes     []Node `json:"nodes"`
}

type cluster struct {
	cfg   Config
	dir   directory
	nodes []Node
	exits chan exit
}

// Run runs the cluster until ctx ends. SIGUSR1 starts the nodes that have exited.
func Run(ctx context.Context, cfg Config) error {
	dir, err := claim(cfg.DataDir)
	if err != nil {
		return err
	}
	c := &cluster{cfg: cfg, dir: dir, exits: make(chan exit, Size)}
	if err := errors.Join(c.run(ctx), dir.release()); err != nil {
		return err
	}
	return c.report(Event{Kind: Stopped})
}

func (c *cluster) run(ctx context.Context) error {
	ports, err := loopback.ReserveAll(Size * portsPerNode)
	if err != nil {
		return err
	}
	defer loopback.ReleaseAll(ports) //nolint:errcheck // the process ends next
	if c.nodes, err = newNodes(c.dir, ports, c.cfg.Port); err != nil {
		return err
	}
	if err := c.dir.addCredentials(); err != nil {
		return err
	}
	defer c.stopNodes()
	if err := c.startNodes(); err != nil {
		return err
	}
	return c.watch(ctx)
}

// watch reports events until ctx ends. An exit is an error only before the cluster was ready once.
func (c *cluster) watch(ctx context.Context) (err error) {
	restart := make(chan os.Signal, 1)
	notifyOfRestart(restart)
	defer signal.Stop(restart)
	poll, remind := time.NewTicker(pollInterval), time.Now().Add(remindInterval)
	defer poll.Stop()
	for goal := Ready; err == nil; {
		select {
		case <-ctx.Done():
			return nil
		case e := <-c.exits:
			poll.Stop()
			e.node.forgetProcess()
			if goal == Ready && ctx.Err() == nil {
				return fmt.Errorf("%s ended during the start: %s", e.node.Name, e.why)
			}
			err = c.report(Event{Kind: Exited, Node: e.node.Name, Why: e.why})
		case <-restart:
			poll.Reset(pollInterval)
			remind = time.Now().Add(remindInterval)
			err = c.startNodes()
		case now := <-poll.C:
			switch node, why := c.firstUnready(ctx); {
			case why == nil:
				poll.Stop()
				err = c.report(Event{Kind: goal})
				goal = Restored
			case now.After(remind):
				remind = now.Add(remindInterval)
				err = c.report(Event{Kind: Waiting, Node: node, Why: why.Error()})
			}
		}
	}
	return err
}

func (c *cluster) firstUnready(ctx context.Context) (name string, why error) {
	for _, n := range c.nodes {
		if err := n.checkReady(ctx); err != nil {
			return n.Name, err
		}
	}
	return "", nil
}

func (c *cluster) report(e Event) error {
	e.PID, e.Nodes = os.Getpid(), slices.Clone(c.nodes)
	e.DataDir, e.Temporary, e.NkeyFile = c.dir.path, c.dir.temporary, c.dir.file(keyFile)
	return c.cfg.Report(e)
}
