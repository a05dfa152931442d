package discover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/scenarios/experiment"
)

func TestRunningStreamIsCappedByItsCluster(t *testing.T) {
	stream := func(name, leader string) checkup.DeployedStream {
		info := fmt.Appendf(nil, `{"config": {"name": %q, "num_replicas": 3}}`, name)
		return checkup.DeployedStream{Name: name, Node: leader, Info: info}
	}
	running := checkup.Deployment{
		Nodes:   []checkup.DeployedNode{{Name: "hub", Version: "2.14.3", Domain: "hub"}},
		Streams: []checkup.DeployedStream{stream("EDGE", "a"), stream("HUB", "hub")},
	}
	for _, name := range []string{"a", "b", "c"} {
		running.Nodes = append(running.Nodes,
			checkup.DeployedNode{Name: name, Version: "2.14.3", Cluster: "edge", Domain: "edge", Leaf: true})
	}
	d := newDraft(t)
	d.AddRunning(running)
	compare(t, d, `writes: {streams: [{file: chaos.d/streams/EDGE.json, cluster: leaf1},
  {file: chaos.d/streams/HUB.json, replicas: 1}]}`)
}

func TestPlacedStreamIsCappedByItsCluster(t *testing.T) {
	stream := func(name, cluster string, replicas int) string {
		return fmt.Sprintf(`{"name": %q, "num_replicas": %d, "placement": {"cluster": %q}}`, name, replicas, cluster)
	}
	for name, tc := range map[string]struct {
		streams  []string
		replicas []int
	}{
		"smaller cluster": {[]string{stream("A", "west", 3)}, []int{2}},
		"unknown cluster": {[]string{stream("A", "north", 5)}, []int{3}},
		"both clusters":   {[]string{stream("A", "west", 1), stream("B", "east", 5)}, []int{1, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			files := "-- streams.json --\n[" + strings.Join(tc.streams, ",") + "]\n"
			for cluster, routes := range map[string]string{"east": "e1:6222, e2:6222, e3:6222", "west": "w1:6222"} {
				for _, node := range []string{"1", "2"} {
					files += fmt.Sprintf("-- %[1]s%[2]s.conf --\ncluster {name: %[1]s, port: 6222, routes: [%[3]s]}\n"+
						"gateway {name: %[1]s, port: 7222}\n", cluster, node, routes)
				}
			}
			compare(t, draftOf(t, files), "{}")
			var got []int
			for _, o := range must(experiment.Read("chaos.yaml")).Objects {
				got = append(got, o.Replicas)
			}
			if !slices.Equal(got, tc.replicas) {
				t.Errorf("the streams have %v replicas, want %v", got, tc.replicas)
			}
		})
	}
}
