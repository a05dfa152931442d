package faults_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// inVirtualTime makes a subtest whose waits cost nothing, and whose limits no slow machine exceeds.
func inVirtualTime(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, test) }
}

// varz answers with the time in its URL. It runs outside the tests, where a listener would stop virtual time.
var varz = func() *httptest.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("/at/{now}/varz", func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"now": %q}`, r.PathValue("now"))
	})
	mux.HandleFunc("/down/varz", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "it is down", http.StatusBadGateway)
	})
	return httptest.NewServer(mux)
}()

// telling gives every node a /varz with its clock.
func (c *fakeCluster) telling() {
	for _, n := range c.nodes {
		n.monitor = varz.URL
	}
}

// Endpoints of a node that tells its clock are good for one request.
func (n *fakeNode) Endpoints() cluster.Endpoints {
	if n.monitor != varz.URL {
		return cluster.Endpoints{Monitor: n.monitor}
	}
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if n.mute > 0 {
		n.mute--
		return cluster.Endpoints{Monitor: varz.URL + "/down"}
	}
	now := time.Now().Add(n.wrong.Ahead(time.Since(n.wrongSince)))
	return cluster.Endpoints{Monitor: varz.URL + "/at/" + now.Format(time.RFC3339Nano)}
}
