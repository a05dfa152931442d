// Package dev implements "membershipd dev": it runs a three-node cluster on the loopback interface.
//
// Each node is a child process that runs an ordinary "membershipd serve". The data, logs and generated credentials
// are in one directory, which is temporary unless the user names it. [Run] supervises the nodes and reports
// changes as events. A node that exits stays down until SIGUSR1, so that the user can try out failover.
package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/loopback"
)

const (
	// Size is the number of nodes.
	Size = 3

	pollInterval   = 100 * time.Millisecond
	remindInterval = 10 * time.Second // between Waiting events
)

// Config describes a cluster.
type Config struct {
	Program string            // the path of membershipd
	DataDir string            // "" for a temporary directory
	Port    int               // first of three consecutive client ports; 0 for any free ports
	Report  func(Event) error // called for each event; an error stops the cluster
}

// Kind is the type of an [Event].
type Kind string

// The kinds of events.
const (
	Waiting  Kind = "waiting"  // a node is still not ready
	Ready    Kind = "ready"    // all nodes are ready for the first time
	Exited   Kind = "exited"   // the process of a node has ended
	Restored Kind = "restored" // all nodes are ready again
	Stopped  Kind = "stopped"  // all nodes have stopped, and a temporary directory is gone
)

// Event reports a change, together with the state of the whole cluster.
type Event struct {
	Kind      Kind   `json:"event"`
	Node      string `json:"node,omitempty"`
	Why       string `json:"why,omitempty"`
	PID       int    `json:"pid"` // of the "membershipd dev" process
	DataDir   string `json:"data_dir"`
	Temporary bool   `json:"temporary"`
	NkeyFile  string `json:"nkey_file"` // the administrator's seed file
	Nodes     []Node `json:"nodes"`
}

type cluster struct {
	cfg   Config
	dir   directory
	nodes []Node
	exits chan exit
}

// Run runs the cluster until ctx is done. SIGUSR1 restarts the nodes that have exited.
func Run(ctx context.Context, cfg Config) error {
	dir, err := openDirectory(cfg.DataDir)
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
	defer loopback.ReleaseAll(ports) //nolint:errcheck // the process is about to exit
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

// watch reports events until ctx is done. A node's exit is an error only before the cluster is first ready.
// Readiness is polled only after nodes were started, until all are ready or one exits.
func (c *cluster) watch(ctx context.Context) (err error) {
	restart := make(chan os.Signal, 1)
	notifyRestart(restart)
	defer signal.Stop(restart)
	nextReminder := time.Now().Add(remindInterval)
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	readyKind := Ready // the event to report when all nodes are ready
	for err == nil {
		select {
		case <-ctx.Done():
			return nil
		case e := <-c.exits:
			poll.Stop()
			e.node.forgetProcess()
			if readyKind == Ready && ctx.Err() == nil {
				return fmt.Errorf("%s ended during the start: %s", e.node.Name, e.why)
			}
			err = c.report(Event{Kind: Exited, Node: e.node.Name, Why: e.why})
		case <-restart:
			poll.Reset(pollInterval)
			nextReminder = time.Now().Add(remindInterval)
			err = c.startNodes()
		case now := <-poll.C:
			switch node, notReady := c.firstUnready(ctx); {
			case notReady == nil:
				poll.Stop()
				err = c.report(Event{Kind: readyKind})
				readyKind = Restored
			case now.After(nextReminder):
				nextReminder = now.Add(remindInterval)
				err = c.report(Event{Kind: Waiting, Node: node, Why: notReady.Error()})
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
	e.PID = os.Getpid()
	e.Nodes = slices.Clone(c.nodes)
	e.DataDir = c.dir.path
	e.Temporary = c.dir.temporary
	e.NkeyFile = c.dir.file(keyFile)
	return c.cfg.Report(e)
}
