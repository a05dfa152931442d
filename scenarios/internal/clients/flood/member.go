package flood

import (
	"bufio"
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Member is one user who opens as many connections to every node as it can, each with many
// subscriptions, and reads from none.
type Member struct {
	Connections   int    // attempts at each node
	Subscriptions int    // of each connection
	Subject       string // of the messages that all connections receive
	Allowed       int    // connections to each node that its role allows; 0 for the default

	user  workload.Identity
	conns []*wire.Conn
}

// Open adds the user, and opens the connections. It returns how many the nodes accepted.
func (m *Member) Open(ctx context.Context, e *workload.Env) (accepted int, err error) {
	if m.user, err = workload.NewIdentity(); err != nil {
		return 0, err
	}
	if err := m.join(ctx, e); err != nil {
		return 0, err
	}
	nodes := e.Cluster.Nodes()
	found := make([][]*wire.Conn, len(nodes))
	g, ctx := errgroup.WithContext(ctx)
	for i, n := range nodes {
		g.Go(func() (err error) { found[i], err = m.at(ctx, e, n); return err })
	}
	err = g.Wait()
	for _, conns := range found {
		m.conns = append(m.conns, conns...)
	}
	return len(m.conns), err
}

// join adds the user, with a role that allows no more than the subjects of the flood.
func (m *Member) join(ctx context.Context, e *workload.Env) error {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	subjects := []string{m.Subject + ".>", m.Subject}
	role := map[string]any{"name": "greedy", "publish": subjects, "subscribe": subjects}
	if m.Allowed > 0 {
		role["limits"] = map[string]int{"connections": m.Allowed, "subscriptions": m.Subscriptions}
	}
	user := map[string]string{"name": "greedy-user", "nkey": m.user.Public(), "role": "greedy"}
	if err := e.Control(ctx, "roles.put", role, &struct{}{}); err != nil {
		return fmt.Errorf("add the greedy user's role: %w", err)
	}
	if err := e.Control(ctx, "users.add", user, &struct{}{}); err != nil {
		return fmt.Errorf("add the greedy user: %w", err)
	}
	return nil
}

// at opens connections to one node, until the node refuses one.
func (m *Member) at(ctx context.Context, e *workload.Env, n cluster.Node) (conns []*wire.Conn, err error) {
	for i := range m.Connections {
		c, err := login(ctx, e, m.user, n, "greedy", slowBuffer)
		if refused(err) {
			return conns, nil
		}
		if err != nil {
			return conns, fmt.Errorf("connection %d of the greedy user: %w", i+1, err)
		}
		conns = append(conns, c)
		w := bufio.NewWriter(c)
		_, _ = fmt.Fprintf(w, "SUB %s 1\r\n", m.Subject) // Flush returns the first error
		for s := range m.Subscriptions - 1 {
			_, _ = fmt.Fprintf(w, "SUB %s.%s.%d.%d %d\r\n", m.Subject, n.ID(), i, s, s+2)
		}
		if err := w.Flush(); err != nil {
			return conns, fmt.Errorf("subscribe %d times: %w", m.Subscriptions, err)
		}
	}
	return conns, nil
}

// Close closes the connections.
func (m *Member) Close() {
	for _, c := range m.conns {
		_ = c.Close()
	}
	m.conns = nil
}
