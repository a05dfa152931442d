package cluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
)

func site(name string, first, count int) cluster.Site {
	return cluster.Site{Name: name, Nodes: cluster.Numbered(first, count)}
}

func leaf(name string, first int, hub, domain string) cluster.Site {
	return cluster.Site{Name: name, Nodes: cluster.Numbered(first, 1), LeafOf: hub, Domain: domain}
}

func TestTopologyCheck(t *testing.T) {
	east := site("east", 1, 3)
	for want, clusters := range map[string][]cluster.Site{
		"":                             {east, site("west", 4, 9), leaf("a", 13, "west", "a"), leaf("b", 14, "a", "")},
		"a cluster that is not a leaf": {leaf("a", 1, "b", ""), leaf("b", 2, "a", "")},
		"form a loop":                  {east, leaf("a", 4, "b", ""), leaf("b", 5, "a", "")},
		"no cluster has that name":     {east, leaf("a", 4, "north", "")},
		"a cluster has 1 to 9":         {site("", 1, 10)},
		"the limit is 24":              {site("a", 1, 9), site("b", 10, 9), site("c", 19, 9)},
		"needs a name":                 {east, site("", 4, 3)},
		"two clusters are called":      {east, site("east", 4, 3)},
		"two nodes are called n3":      {east, site("west", 3, 3)},
		"need the same domain":         {east, {Name: "west", Nodes: cluster.Numbered(4, 3), Domain: "w"}},
		"is in use already":            {east, leaf("a", 4, "east", "edge"), leaf("b", 5, "east", "edge")},
		`"../x" cannot name a node`:    {{Nodes: []cluster.NodeSpec{{ID: "../x"}}}},
		`"a.b" cannot name a domain`:   {east, leaf("a", 4, "east", "a.b")},
		`"a b" cannot name a cluster`:  {site("a b", 1, 1)},
	} {
		err := cluster.Topology{Clusters: clusters}.Check()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestLinksAndMetaGroups(t *testing.T) {
	top := cluster.Topology{Clusters: []cluster.Site{site("east", 1, 2), site("west", 3, 2),
		leaf("shop", 5, "east", "shop"), leaf("till", 6, "shop", "")}}
	for pair, want := range map[[2]cluster.NodeID]cluster.Link{
		{"n1", "n2"}: cluster.LinkRoute, {"n1", "n4"}: cluster.LinkGateway, {"n2", "n5"}: cluster.LinkLeaf,
		{"n5", "n6"}: cluster.LinkLeaf, {"n3", "n5"}: "", {"n1", "n6"}: "", {"n1", "n1"}: "", {"n1", "n9"}: "",
	} {
		if there, back := top.Between(pair[0], pair[1]), top.Between(pair[1], pair[0]); there != want || back != want {
			t.Errorf("%v are joined by %q and %q, want %q", pair, there, back, want)
		}
	}
	if groups := top.MetaGroups(); len(groups) != 2 || len(groups[0]) != 2 || groups[1][0].Name != "shop" {
		t.Errorf("the meta groups are %v", groups)
	}
}

func TestLayout(t *testing.T) {
	if got := (cluster.Spec{}).Layout().Members(); !slices.Equal(got, []cluster.NodeID{"n1", "n2", "n3"}) {
		t.Errorf("the default members are %v", got)
	}
	spare := cluster.Spec{Topology: cluster.Single(2, 1)}.Layout()
	if !slices.Equal(spare.Members(), []cluster.NodeID{"n1", "n2"}) || spare.Between("n1", "n3") != cluster.LinkRoute {
		t.Errorf("with a spare node: %+v", spare)
	}
	sites := cluster.Spec{Topology: cluster.Single(3, 3), SiteKey: []byte("key")}.Layout()
	if len(sites.Members()) != 3 || sites.Between("n1", "n4") != cluster.LinkLeaf || sites.Check() != nil {
		t.Errorf("with a second site: %+v", sites)
	}
}
