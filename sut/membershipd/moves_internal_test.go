package membershipd

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestANodeSaysWhyItMovesLeaders(t *testing.T) {
	const audit = "stream CONTROL/" + streams.AuditStream
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	c := newInProcess(t, func(c *Config) { c.LameDuck = defaultLameDuck })
	c.startAll()
	for _, reason := range []string{"fence", "damage", "audit-stuck", "lame-duck"} {
		if n := c.moves(0, reason); n != 0 {
			t.Errorf("a new node has %d moves for %s", n, reason)
		}
	}
	leader := func() (i int) {
		untilTrue(t, "the audit stream has a leader", func() bool {
			i = slices.IndexFunc(c.nodes[:], func(n *testNode) bool {
				return n != nil && n.server.NATS.JetStreamIsStreamLeader(streams.AccountControl, streams.AuditStream)
			})
			return i >= 0
		})
		return i
	}

	// A leader that names no successor leaves the election to the failover.
	untilTrue(t, "a node campaigns", func() bool {
		srv := c.nodes[leader()].server.NATS
		if c.loggedMove("no-leader", "campaign", audit) {
			return true
		}
		raft, node := seam.RaftOf(srv), seam.NodesOf(srv, streams.AccountControl, streams.AuditStream)[0]
		raft.StepDown(node, raft.AwaitStatus(node))
		return false
	})
	untilTrue(t, "both metrics count the campaigns", func() bool {
		var moves, campaigns int
		for i := range c.nodes {
			moves += c.moves(i, "no-leader")
			campaigns += c.counter(i, "unibus_failover_campaigns_total")
		}
		return moves > 0 && moves == campaigns
	})

	c.stop(leader())
	if !c.loggedMove("lame-duck", "step-down", "") || c.loggedMove("shutdown", "step-down", "") {
		t.Error("the log does not give the lame duck as the only reason of the stop")
	}
	last := leader()
	for i := range c.nodes {
		if i != last {
			c.stop(i)
		}
	}
	untilTrue(t, "the last node steps down", func() bool {
		lost := c.moves(last, "quorum-lost")
		return lost > 0 && c.loggedMove("quorum-lost", "step-down", audit) &&
			c.counter(last, "unibus_failover_stepdowns_total") == lost+c.moves(last, "broken-link")
	})
}

func (c *inProcess) moves(node int, reason string) int {
	return c.counter(node, `unibus_leader_moves_total{reason="`+reason+`"}`)
}

// counter scrapes a node. It returns -1 if it does not find the series.
func (c *inProcess) counter(node int, series string) int {
	resp, err := http.Get("http://" + c.confs[node].HTTPListen + "/metrics")
	if err != nil {
		return -1
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	page, _ := io.ReadAll(resp.Body)
	found := regexp.MustCompile(`\n` + regexp.QuoteMeta(series) + ` (\d+)\n`).FindSubmatch(page)
	if found == nil {
		return -1
	}
	n, _ := strconv.Atoi(string(found[1]))
	return n
}

func (c *inProcess) loggedMove(reason, action, what string) bool {
	return c.logs.matches(`moves leaders".* reason=` + reason + ` action=` + action + ` .* what=.*` + what)
}
