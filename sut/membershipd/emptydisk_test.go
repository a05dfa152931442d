//go:build long

package membershipd_test

import (
	"os"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestAnEmptyNodeJoinsAMajorityWhileAnotherNodeIsDown(t *testing.T) {
	t.Parallel()
	const emptied, down = 3, 4
	c := newTestClusterOf(t, 5)
	for i := range c.configs {
		c.start(t, i)
	}
	c.converge(t, 3, 0, 1, 2, emptied, down)
	c.nodes[emptied].killAndWait()
	c.nodes[down].killAndWait()
	if err := os.RemoveAll(c.configs[emptied].DataDir); err != nil {
		t.Fatal(err)
	}
	c.start(t, emptied)
	c.untilHTTP(t, emptied, "statusz", 200, "")
	servertest.WaitUntil(t, "the empty node takes part", func() bool { return c.status(t, emptied).Quorum.Have == 4 })
}
