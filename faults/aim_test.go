package faults_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// wide has east (n1 n2 n3) and west (n4 n5) with gateways, a leaf n6 of east with a domain, and a
// leaf n7 of that leaf.
func wide() cluster.Topology {
	return cluster.Topology{Clusters: []cluster.Site{
		{Name: "east", Nodes: cluster.Numbered(1, 3)}, {Name: "west", Nodes: cluster.Numbered(4, 2)},
		{Name: "shop", Nodes: cluster.Numbered(6, 1), LeafOf: "east", Domain: "edge"},
		{Name: "till", Nodes: cluster.Numbered(7, 1), LeafOf: "shop"},
	}}
}

func newWideFake() *fakeCluster {
	c := newFake(7)
	c.topology = wide()
	return c
}

func TestParseTarget(t *testing.T) {
	type T = faults.Target
	for _, c := range []struct {
		words string
		on    faults.Object
		want  T
	}{
		{"", faults.OnNodes, T{}},
		{"n1  n7", faults.OnNodes, T{Nodes: []cluster.NodeID{"n1", "n7"}}},
		{"west n6", faults.OnNodes, T{Nodes: []cluster.NodeID{"n4", "n5", "n6"}}},
		{"west", faults.OnNodes, T{Cluster: "west"}},
		{"each", faults.OnNodes, T{Role: faults.RoleEach}},
		{"majority in west", faults.OnNodes, T{Role: faults.RoleMajority, Cluster: "west"}},
		{"meta follower", faults.OnNodes, T{Role: faults.RoleFollower}},
		{"followers of meta", faults.OnNodes, T{Role: "followers"}},
		{"followers of S/c", faults.OnNodes, T{Role: "followers", Stream: "S", Consumer: "c"}},
		{"meta leader in till", faults.OnNodes, T{Role: faults.RoleLeader, Cluster: "till", Domain: "edge"}},
		{"leader and a follower of S", faults.OnNodes, T{Role: faults.RoleLeaderAndFollower, Stream: "S"}},
		{"leader of S/c in account APP", faults.OnNodes,
			T{Role: faults.RoleLeader, Stream: "S", Consumer: "c", Account: "APP"}},
		{"all of S in domain edge", faults.OnNodes, T{Role: faults.RoleAll, Stream: "S", Domain: "edge"}},
		{"meta", faults.OnGroup, T{Role: faults.RoleLeader}},
		{"S/c", faults.OnGroup, T{Stream: "S", Consumer: "c"}},
		{"n1", faults.OnStream, T{Stream: "n1"}},
		{"all in account A in shop", faults.OnStream, T{Stream: "all", Account: "A", Cluster: "shop", Domain: "edge"}},
		{"APP", faults.OnAccount, T{Account: "APP"}},
	} {
		got, err := faults.ParseTarget(c.words, c.on, wide())
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q is %#v, %v; want %#v", c.words, got, err, c.want)
		}
		if again, err := faults.ParseTarget(got.String(), c.on, wide()); err != nil || !reflect.DeepEqual(again, got) {
			t.Errorf("%q is printed as %q, which is %#v, %v", c.words, got, again, err)
		}
	}
}

func TestStepsThatCannotBePlayed(t *testing.T) {
	one, three := cluster.Single(1, 0), cluster.Single(3, 0)
	for _, c := range []struct {
		top                       cluster.Topology
		fault, target, args, want string
	}{
		{three, "kill", "n4", "", "there is no node n4; use n1, n2, n3"},
		{three, "kill", "majorty", "", "did you mean majority?"},
		{three, "kill", "n1 n1", "", "names n1 twice"},
		{three, "kill", "leeder of S", "", "did you mean leader?"},
		{three, "kill", "leader of S/", "", "neither STREAM nor STREAM/consumer"},
		{three, "kill", "random in account APP", "", "only a stream"},
		{wide(), "kill", "random in wset", "", "the clusters are east, west, shop, till"},
		{wide(), "kill", "n1 in east", "", "only a role or a stream"},
		{wide(), "kill", "leader of S in domain egde", "", "the domains are edge"},
		{one, "kill", "minority", "", "no minority"},
		{wide(), "kill", "minority in west", "", "no minority"},
		{three, "cut-links", "each", "", "needs 2 nodes"},
		{three, "purge", "S/c", "", "needs a stream"},
		{three, "purge", "leader of S", "", "takes no role"},
		{three, "delete-consumer", "S", "", "needs a consumer"},
		{three, "step-down", "follower of S", "", "needs a Raft group"},
		{one, "isolate", "", "", "n1 has no link"},
		{one, "dns-failure", "", "", "no names"},
		{one, "torn-write", "", "", "no Raft logs"},
		{one, "wrong-disk", "", "", "no other node"},
		{wide(), "damage", "till", "", "n7 has none"},
		{three, "partition", "all", "", "no link"},
		{three, "cut-gateways", "n1", "", "no gateway link"},
		{wide(), "cut-leafs", "", "", "n4 has no leaf link"},
		{wide(), "cut-routes", "west", "", "no route link"},
		{wide(), "cut-links", "n4 n6", "", "no link"},
		{three, "latency", "", `{"dealy": "1s"}`, "it takes delay, jitter"},
		{three, "latency", "", `{"delay": 5}`, "delay of latency"},
		{three, "latency", "", `{"delay": "1m"}`, "use 5ms to 3s"},
		{three, "latency", "", `{"delay": "10ms", "jitter": "20ms"}`, "jitter is 20ms"},
		{three, "latency", "", `{"link": "routes"}`, "did you mean route?"},
		{three, "half-open", "", `{"link": "client"}`, "link cannot be"},
		{three, "packet-loss", "", `{"percent": 100}`, "use 0.5 to 90"},
		{three, "limit-bandwidth", "", `{"bandwidth": "2MB"}`, "write 500kbit or 2Mbit"},
		{three, "disk-full", "", `{"free": -1}`, "not a size"},
		{three, "write-error", "", `{"under": "../x"}`, "within the store"},
		{three, "clock-back", "", `{"offset": "-1h"}`, "use 7s"},
		{three, "crash", "", `{"keep": 50}`, "needs 'power_failure: true'"},
		{three, "damage", "", `{"how": "truncat"}`, "did you mean truncate?"},
		{three, "wrong-disk", "n1", `{"of": "n1"}`, "its own disk"},
		{three, "kill", "", `{"signal": 9}`, "kill has no parameter signal"},
	} {
		d, _ := faults.Lookup(c.fault)
		target, err := faults.ParseTarget(c.target, d.On, c.top)
		if err == nil {
			err = d.Check(target, []byte(c.args), c.top)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s on %q with %s: %v; want %q", c.fault, c.target, c.args, err, c.want)
		}
	}
}

func TestEveryFaultFitsWithItsDefaults(t *testing.T) {
	for _, d := range faults.Definitions() {
		if d.Group == faults.GroupOperator || d.On == faults.OnApp {
			continue
		}
		target := faults.Target{Nodes: []cluster.NodeID{"n1", "n2", "n3"}[:d.MinVictims]}
		if err := d.Check(target, nil, wide()); err != nil {
			t.Error(err)
		}
		f, err := d.Make(faults.Call{Victims: []cluster.NodeID{"n1"}})
		if err != nil || f.Name() != d.Name+"[n1]" || len(d.Needs()) == 0 || d.Doc == "" || d.Mechanism == "" {
			t.Errorf("%s makes %v, %v, and needs %v", d.Name, f, err, d.Needs())
		}
	}
}

func TestSelectorsStayInTheirScope(t *testing.T) {
	c := newWideFake().monitored(t, "n2", map[string]view{"S": {"n4", "n4,n5"}})
	for _, tc := range []struct {
		words, among string
		count        int
	}{
		{"", "n1 n2 n3 n4 n5", 1}, {"majority", "n1 n2 n3 n4 n5", 3}, {"minority in east", "n1 n2 n3", 1},
		{"west", "n4 n5", 2}, {"each", "n1 n2 n3 n4 n5 n6 n7", 7}, {"random in till", "n7", 1},
		{"meta leader in west", "n2", 1}, {"meta follower in east", "n1 n3", 1}, {"meta leader in till", "n6", 1},
		{"follower of S in account ACC", "n5", 1}, {"all of S in account ACC", "n4 n5", 2},
	} {
		target, err := faults.ParseTarget(tc.words, faults.OnNodes, wide())
		if err != nil {
			t.Fatal(err)
		}
		outside := func(id cluster.NodeID) bool { return !strings.Contains(tc.among, string(id)) }
		for seed := range uint64(6) {
			ids, err := target.Selector().Pick(t.Context(), c, rand.New(rand.NewPCG(seed, 1)))
			if err != nil || len(ids) != tc.count || slices.ContainsFunc(ids, outside) {
				t.Errorf("%q picks %v, %v; want %d of %s", tc.words, ids, err, tc.count, tc.among)
			}
		}
	}
}
