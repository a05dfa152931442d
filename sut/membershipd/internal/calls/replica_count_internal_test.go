package calls

import (
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestReplicasForNewStream(t *testing.T) {
	for _, c := range []struct {
		nodes     string // each node's tag, or "?" for an unknown node; after "-" if the node is down
		placement string
		uniqueTag string
		want      int
	}{
		{nodes: "a", want: 1},
		{nodes: "a a", want: 2},
		{nodes: "a a a a a", want: 3},
		{nodes: "a a a -? -?", want: 3},
		{nodes: "a a -a", want: 3},
		{nodes: "a a -?", want: 2},
		{nodes: "a ? ?", want: 2},
		{nodes: "a b b", placement: "a", want: 1},
		{nodes: "a b b", placement: "!a", want: 2},
		{nodes: "a b ?", placement: "a", want: 2},
		{nodes: "a b -?", placement: "a", want: 1},
		{nodes: "a b -a", placement: "a", want: 1},
		{nodes: "a b b", placement: "c", want: 1},
		{nodes: "az:1 az:2 az:2", uniqueTag: "az:", want: 2},
		{nodes: "az:1 az:2 az:2 az:2", uniqueTag: "az:", placement: "az:2", want: 3},
	} {
		var nodes []seam.Candidate
		for i, node := range strings.Fields(c.nodes) {
			tag, down := strings.CutPrefix(node, "-")
			nodes = append(nodes,
				seam.Candidate{ID: strconv.Itoa(i), Online: !down, Known: tag != "?", Tags: []string{tag}})
		}
		config := &server.StreamConfig{Placement: &server.Placement{Tags: strings.Fields(c.placement)}}
		if got := replicasForNewStream(config, nodes, c.uniqueTag); got != c.want {
			t.Errorf("%+v: got %d replicas", c, got)
		}
	}
}
