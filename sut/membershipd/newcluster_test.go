//go:build long

package membershipd_test

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const twoSurveys = 3 * time.Second // with a campaign after each

func (c *testCluster) startAsNew(t *testing.T, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		c.configs[i].NewCluster = true
		c.start(t, i)
		c.configs[i].NewCluster = false
	}
}

// wantNodes waits until n1 counts so many nodes, of all that are configured.
func (c *testCluster) wantNodes(t *testing.T, have int, why string) {
	t.Helper()
	var s health.Status
	size := len(c.configs)
	if !servertest.Eventually(func() bool {
		s = c.status(t, 0)
		return s.ClusterSize == size && s.Quorum == health.Quorum{Have: have, Need: size/2 + 1} &&
			strings.Contains(s.Posture.Why, why) && (s.Posture.State == health.PostureOK) == (have == size)
	}) {
		t.Fatalf("want %d of %d nodes and %q, got %+v of %d, %+v", have, size, why, s.Quorum, s.ClusterSize, s.Posture)
	}
}

func (c *testCluster) noMetaLeader(t *testing.T) {
	t.Helper()
	if within(twoSurveys, func() bool { return c.status(t, 0).MetaLeader != "" }) {
		t.Fatal("the nodes have elected a meta leader")
	}
}

func TestNewClusterOfThree(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	c.startAsNew(t, 0)
	c.start(t, 1)
	c.untilHTTP(t, 0, "healthz", 503, "no meta leader; this node's store is new, and the first start needs 2 nodes with")
	c.noMetaLeader(t) // one flag is no majority
	c.nodes[1].killAndWait()
	c.startAsNew(t, 1)
	c.converge(t, 2, 0, 1)
	c.wantNodes(t, 2, "1 of 3 nodes missing; no other node may fail")
	c.put(t, c.dial(t, c.admin, 0), "a", "of two")

	c.nodes[0].killAndWait()
	c.nodes[1].killAndWait()
	c.startAsNew(t, 0)
	c.untilHTTP(t, 0, "healthz", 503, "no quorum: 1 of 3")
	c.start(t, 1)
	c.converge(t, 2, 0, 1)
	c.start(t, 2)
	c.converge(t, 3, 0, 1, 2)
	c.wantNodes(t, 3, "")

	// A wiped majority with the flag must not replace the data of n3.
	for i := range 2 {
		c.nodes[i].killAndWait()
		if err := os.RemoveAll(c.configs[i].DataDir); err != nil {
			t.Fatal(err)
		}
	}
	if log := c.nodes[0].log.String(); !strings.Contains(log, "--new-cluster is ignored") {
		t.Errorf("n1 had a store, and does not say that it ignores the flag:\n%s", log)
	}
	c.nodes[2].signal(syscall.SIGSTOP)
	c.startAsNew(t, 0, 1)
	c.untilHTTP(t, 0, "healthz", 503, "known to be empty (n1, n2)")
	c.noMetaLeader(t)
	c.nodes[2].signal(syscall.SIGCONT)
	c.converge(t, 3, 0, 1, 2)
	c.wantSetting(t, c.dial(t, c.user, 0), "a", "of two")
}

func TestNewClusterOfFive(t *testing.T) {
	t.Parallel()
	c := newTestClusterOf(t, 5)
	c.startAsNew(t, 0, 1, 2)
	c.converge(t, 3, 0, 1, 2)
	c.wantNodes(t, 3, "2 of 5 nodes missing; no other node may fail")
	c.startAsNew(t, 3)
	c.converge(t, 3, 3)
	c.wantNodes(t, 4, "1 of 5 nodes missing")
	c.start(t, 4)
	c.wantNodes(t, 5, "")

	// Three wiped nodes meet one with data, and remember it when it goes away.
	for _, n := range c.nodes {
		n.killAndWait()
	}
	for i := range 3 {
		if err := os.RemoveAll(c.configs[i].DataDir); err != nil {
			t.Fatal(err)
		}
	}
	c.start(t, 3)
	c.untilHTTP(t, 3, "healthz", 503, "no quorum: 1 of 5")
	c.nodes[3].signal(syscall.SIGSTOP) // or the first empty node would wait for the others
	c.startAsNew(t, 0, 1, 2)
	c.untilHTTP(t, 0, "healthz", 503, "known to be empty (n1, n2, n3)")
	c.nodes[3].signal(syscall.SIGCONT)
	c.untilHTTP(t, 0, "healthz", 503, "--new-cluster is ignored, because n4 has data")
	c.nodes[3].killAndWait()
	c.noMetaLeader(t)
}
