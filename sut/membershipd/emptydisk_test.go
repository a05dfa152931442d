//go:build long

package membershipd_test

import (
	"net/http"
	"os"
	"testing"
	"time"
)

// Three of five nodes keep running. The empty node must wait nevertheless, because it shares a bucket with the node
// that is down, which may have the only copy of the bucket's last writes.
func TestAnEmptyNodeWaitsForANodeWithWhichItSharesAStream(t *testing.T) {
	t.Parallel()
	c := newTestClusterOf(t, 5)
	all := []int{0, 1, 2, 3, 4}
	for i := range all {
		c.start(t, i)
	}
	c.converge(t, 3, all...)
	var holders []int
	for i := range all {
		if c.status(t, i).Buckets[0].Local {
			holders = append(holders, i)
		}
	}
	emptied, down := holders[0], holders[1]
	c.nodes[emptied].killAndWait()
	c.nodes[down].killAndWait()
	if err := os.RemoveAll(c.configs[emptied].DataDir); err != nil {
		t.Fatal(err)
	}
	c.start(t, emptied)
	const waiting = "3 of 4 other nodes answered"
	c.untilHTTP(t, emptied, "healthz", http.StatusServiceUnavailable, waiting)
	c.neverReady(t, emptied, 5*time.Second, "this node's disk is empty")
	c.start(t, down)
	c.converge(t, 3, all...)
}
