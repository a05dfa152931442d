package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/cluster"
)

// The bystanders of [Everyday] are never connected to the node that leads their streams. A fault there ends none of
// their connections, so they learn of it only from the answers that they get.

// These begin the names of the clients of [Everyday.Tasks] and of [Everyday.Events].
const (
	OncePrefix     = "once-"
	PipelinePrefix = "pipeline-"
)

// Publishes a second, of all clients together.
const (
	taskRate  = 10.0
	eventRate = 20.0
)

// bystanders has a client of each kind for every node but one.
func (w *Everyday) bystanders(e *Env, user Identity) (parts []part) {
	n := max(len(e.Nodes())-1, 1)
	named := func(prefix string) *Env {
		own := e.stockAs(user, prefix)
		own.Density = 0 // with fewer publishes, none might meet a failover
		return own
	}
	if w.Tasks != "" {
		tasks := WorkQueue{Target: w.Tasks, Clients: n, Rate: taskRate / float64(n)}
		parts = append(parts, part{&onceQueue{tasks}, named(OncePrefix)})
	}
	if w.Events != "" {
		events := Streams{Target: w.Events, Subjects: queueSubjects(w.Events), Publishers: n, Rate: eventRate / float64(n)}
		parts = append(parts, part{&pipeline{events}, named(PipelinePrefix)})
	}
	return parts
}

// avoid spreads the clients of this Env over all nodes but one. Each connects again, so that a worker also begins
// anew, and does not wait for a leader that the plan has moved.
func (e *Env) avoid(ctx context.Context, node cluster.NodeID) error {
	var urls []string
	for _, n := range e.Nodes() {
		if n.ID() != node {
			urls = append(urls, n.Endpoints().Client)
		}
	}
	if len(urls) == 0 {
		return fmt.Errorf("the clients have no other node than %s", node)
	}
	for i, c := range slices.DeleteFunc(e.openClients(), func(c *Client) bool { return c.env != e }) {
		if err := c.moveTo(ctx, urls[i%len(urls)], urls); err != nil {
			return fmt.Errorf("move %s away from %s: %w", c.Name, node, err)
		}
	}
	return nil
}

// moveTo connects to one server, and leaves the client a pool for later.
func (c *Client) moveTo(ctx context.Context, url string, pool []string) error {
	before := c.nc.Stats().Reconnects
	if err := c.nc.SetServerPool([]string{url}); err != nil {
		return err
	}
	if err := c.nc.ForceReconnect(); err != nil {
		return err
	}
	err := pace.Until(ctx, connectWait, reconnectEvery, func(context.Context) error {
		if c.nc.Stats().Reconnects == before || !c.nc.IsConnected() {
			return fmt.Errorf("no connection to %s", url)
		}
		return nil
	})
	return errors.Join(err, c.nc.SetServerPool(pool))
}
