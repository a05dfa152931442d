package observe

import (
	"fmt"
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
)

// newTopology is two clusters of one node each with gateways, and the leaf n3.
func newTopology(t *testing.T, domain string) *fakeCluster {
	t.Helper()
	c := newCluster(t)
	c.topology.Clusters = []cluster.Site{
		{Name: "east", Nodes: cluster.Numbered(1, 1), Domain: "hub"},
		{Name: "west", Nodes: cluster.Numbered(2, 1), Domain: "hub"},
		{Name: "edge", Nodes: cluster.Numbered(3, 1), LeafOf: "east", Domain: domain},
	}
	c.nodes[0].pages = map[string]string{"/gatewayz": `{"outbound_gateways":{"west":{}}}`}
	c.nodes[1].pages = map[string]string{"/gatewayz": `{"outbound_gateways":{"east":{}}}`}
	c.nodes[2].pages = map[string]string{"/varz": `{"leaf":{"remotes":[{}]}}`, "/leafz": `{"leafs":[{"name":"n1"}]}`}
	c.nodes[2].jsz = always(`{}`)
	return c
}

func TestTopologyConverges(t *testing.T) {
	single := copied{account: "BUS", stream: "ORDERS", replicas: 1, leader: "n1", msgs: 5}
	for want, change := range map[string]func(n []*fakeNode){
		"":                                     func([]*fakeNode) {},
		"n2 has no gateway connection to east": func(n []*fakeNode) { n[1].pages["/gatewayz"] = `{}` },
		"n3 has 0 of 1 leaf links to east":     func(n []*fakeNode) { n[2].pages["/leafz"] = `{"leafs":[{"name":"x"}]}` },
		"n3 has 1 of 2 leaf links to east":     func(n []*fakeNode) { n[2].pages["/varz"] = `{"leaf":{"remotes":[{},{}]}}` },
		"n2 has no meta leader":                func(n []*fakeNode) { n[1].jsz = always(meta("")) },
		"n1 follows the meta leader n1, and n2 follows n2": func(n []*fakeNode) { n[1].jsz = always(meta("n2")) },
		"BUS/ORDERS: a replica is left over (1 are configured; found on n1, n2)": func(n []*fakeNode) {
			n[0].jsz, n[1].jsz = always(meta("n1", single)), always(meta("n1", single))
		},
	} {
		for _, domain := range []string{"", "edge"} {
			c := newTopology(t, domain)
			change(c.nodes)
			if p := poll(t.Context(), c, Want{}, map[string]bool{}, busyStreamTracker{}); p.Why != want || p.OK != (want == "") {
				t.Errorf("with the domain %q: %+v, want %q", domain, p, want)
			}
		}
	}
}

func TestGroupsOfDomains(t *testing.T) {
	const stream = `"account_details":[{"name":"BUS","stream_detail":[{"name":"ORDERS","cluster":{"leader":%q},
		"consumer_detail":[{"name":"ship"%s}]}]}]}`
	c := newTopology(t, "edge")
	c.nodes[0].jsz = always(`{"meta_cluster":{"leader":"n1","cluster_size":2},` +
		fmt.Sprintf(stream, "n1", `,"cluster":{"leader":"n1","replicas":[{"name":"n2"}]}`))
	c.nodes[2].jsz = always("{" + fmt.Sprintf(stream, "n3", ""))
	for group, want := range map[string][]cluster.NodeID{ // the leader is the first
		"meta": {"n1", "n2"}, "meta in hub": {"n1", "n2"}, "meta in edge": {"n3"},
		"BUS/ORDERS": {"n1"}, "BUS/ORDERS in edge": {"n3"},
		"BUS/ORDERS/ship": {"n1", "n2"}, "BUS/ORDERS/ship in edge": {"n3"},
	} {
		if got, err := Leader(t.Context(), c, group); got != want[0] {
			t.Errorf("the leader of %s is %q (%v)", group, got, err)
		}
		if got, err := Peers(t.Context(), c, group); !slices.Equal(got, want) {
			t.Errorf("the peers of %s are %q (%v)", group, got, err)
		}
	}
}
