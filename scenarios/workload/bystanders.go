package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
)

// Bystanders are clients of [Everyday] that are kept away from the node that leads their streams. A fault on that
// node does not break their connections, so they do not reconnect, and they learn of the failover only from the
// responses that they get.

// Name prefixes of the clients of [Everyday.Tasks] and [Everyday.Events].
const (
	OncePrefix     = "once-"
	PipelinePrefix = "pipeline-"
)

// Publish rates per second, summed over all clients.
const (
	taskRate  = 10.0
	eventRate = 20.0
)

// newBystanderParts returns the workloads for Tasks and Events. Each is sized to have a client on every node except the
// leader.
func (w *Everyday) newBystanderParts(e *Env, user Identity) (parts []part) {
	n := max(len(e.Nodes())-1, 1)
	envFor := func(prefix string) *Env {
		env := e.withStockClients(user, prefix) // its clients keep nats.go's default timeouts
		// Turn off the scaling down of rates, or no publish might coincide with a failover.
		env.Density = 0
		return env
	}
	if w.Tasks != "" {
		tasks := WorkQueue{Target: w.Tasks, Clients: n, Rate: taskRate / float64(n)}
		parts = append(parts, part{Workload: &noRetryQueue{WorkQueue: tasks}, env: envFor(OncePrefix)})
	}
	if w.Events != "" {
		events := Streams{Target: w.Events, Subjects: queueSubjects(w.Events), Publishers: n, Rate: eventRate / float64(n)}
		parts = append(parts, part{Workload: &pipeline{Streams: events}, env: envFor(PipelinePrefix)})
	}
	return parts
}

// moveClientsOff spreads this Env's clients over all nodes except node. Every client reconnects, even if it was on
// another node already, so that a worker starts a new pull instead of waiting for the previous consumer leader.
func (e *Env) moveClientsOff(ctx context.Context, node cluster.NodeID) error {
	var urls []string
	for _, n := range e.Nodes() {
		if n.ID() != node {
			urls = append(urls, n.Endpoints().Client)
		}
	}
	if len(urls) == 0 {
		return fmt.Errorf("cannot move the clients away from %s: it is their only node", node)
	}
	// openClients lists the clients of the whole run, so keep only those of e.
	for i, c := range slices.DeleteFunc(e.openClients(), func(c *Client) bool { return c.env != e }) {
		if err := c.moveTo(ctx, urls[i%len(urls)], urls); err != nil {
			return fmt.Errorf("move %s away from %s: %w", c.Name, node, err)
		}
	}
	return nil
}

// moveTo reconnects the client to url, and then sets the server pool that later reconnects use.
func (c *Client) moveTo(ctx context.Context, url string, pool []string) error {
	before := c.nc.Stats().Reconnects
	// ForceReconnect takes no address, so leave it only one server to choose.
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
