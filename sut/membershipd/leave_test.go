package membershipd_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// testMembers adds a node under another name, and removes one that runs. Meanwhile the password of the
// routes is replaced: the new node uses the new one.
func (c *testCluster) testMembers(t *testing.T) {
	t.Run("another node", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*servertest.WaitTimeout)
		defer cancel()
		admin := c.dial(t, c.admin, 0)
		_, err := admin.RemoveNode(ctx, control.NodeRequest{Name: "n2"})
		wantCode(t, err, control.Conflict) // two nodes would be left
		_, err = admin.RemoveNode(ctx, control.NodeRequest{Name: "n4"})
		wantCode(t, err, control.NotFound)

		addrs := freeAddresses(t, 4)
		m := c.configs[2]
		m.Name, m.DataDir = "n4", filepath.Join(filepath.Dir(m.DataDir), "n4")
		m.ClusterListen, m.ClientListen, m.HTTPListen, m.MonitorListen = addrs[0], addrs[1], addrs[2], addrs[3]
		m.Routes = append(slices.Clone(m.Routes), m.ClusterListen)
		b, err := os.ReadFile(m.ClusterPassFile)
		if err != nil {
			t.Fatal(err)
		}
		old := strings.TrimSpace(string(b))
		write(t, m.ClusterPassFile, old+"\nnew\n", 0o600)
		m.ClusterPassFile = write(t, m.ClusterPassFile+".new", "new\n"+old+"\n", 0o600)
		c.configs = append(c.configs, m)
		c.start(t, 3)
		for i := range c.configs { // as "node add" does: the others learn of n4 later than n4 itself
			c.untilHTTP(t, i, "healthz", 200, "ok")
			if !servertest.Eventually(func() bool { return c.status(t, i).Quorum.Have == 4 }) {
				t.Fatalf("n4 has not joined: %+v", c.status(t, i))
			}
		}
		c.converge(t, 3, 0, 1, 2, 3)

		js := c.jetstream(t, 0)
		for removed, down := false, false; !removed; {
			select {
			case <-c.nodes[1].done:
				down = true
			default:
			}
			publish(ctx, t, js, 1) // the cluster takes writes all the time
			resp, err := admin.RemoveNode(ctx, control.NodeRequest{Name: "n2", Down: down})
			if refused, ok := errors.AsType[*control.Error](err); err != nil && (!ok || refused.Code == control.Conflict) {
				t.Fatal(err)
			}
			removed = resp.Removed
		}
		<-c.nodes[1].done
		if code := c.nodes[1].cmd.ProcessState.ExitCode(); code != 0 {
			t.Errorf("the removed node ends with %d", code)
		}
		c.converge(t, 3, 0, 2, 3)
		if !servertest.Eventually(func() bool {
			s := c.status(t, 0)
			return s.ClusterSize == 3 && s.Quorum.Need == 2 && len(s.Peers) == 2
		}) {
			t.Errorf("after the removal: %+v", c.status(t, 0))
		}
		c.untilReplicated(ctx, t, js, "ORDERS", "n1", "n3", "n4")
		c.start(t, 1)
		c.untilHTTP(t, 1, "healthz", 503, "was removed from the cluster")
	})
}
