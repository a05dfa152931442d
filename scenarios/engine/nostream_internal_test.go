package engine

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// monitored is a cluster of one node that has only a monitoring port.
type monitored struct {
	cluster.Cluster
	node monitoredNode
}

type monitoredNode struct {
	cluster.Node
	url string
}

func (c monitored) Spec() cluster.Spec               { return cluster.Spec{} }
func (c monitored) Nodes() []cluster.Node            { return []cluster.Node{c.node} }
func (n monitoredNode) ID() cluster.NodeID           { return "n1" }
func (n monitoredNode) Endpoints() cluster.Endpoints { return cluster.Endpoints{Monitor: n.url} }

func TestMissingStream(t *testing.T) {
	for jsz, missing := range map[string]bool{
		`{}`: true,
		`{"account_details":[{"name":"BUS","stream_detail":[{"name":"NOPE"}]}]}`: false,
		`no answer`: false,
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, jsz)
		}))
		r := &Run{Cluster: monitored{node: monitoredNode{url: s.URL}}}
		err := r.missingStream(t.Context(), faults.Leader("BUS/NOPE"), observe.ErrNoGroup)
		s.Close()
		got := errors.Is(err, ErrClusterFailed) && strings.Contains(err.Error(), "there is no stream NOPE")
		if got != missing {
			t.Errorf("%s: %v", jsz, err)
		}
	}
}
