package repair

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"
)

func TestLaggingReplicas(t *testing.T) {
	stream := func(leader string, p server.PeerInfo) []*server.AccountDetail {
		return []*server.AccountDetail{{Name: "BUS", Streams: []server.StreamDetail{{
			Name: "ORDERS", Cluster: &server.ClusterInfo{Leader: leader, Replicas: []*server.PeerInfo{&p}}}}}}
	}
	route := []*server.RouteInfo{{RemoteName: "n2"}}
	for name, c := range map[string]struct {
		accounts []*server.AccountDetail
		routes   []*server.RouteInfo
		want     int
	}{
		"behind, connected, heard of":         {stream("n1", server.PeerInfo{Name: "n2", Active: time.Second}), route, 1},
		"current":                             {stream("n1", server.PeerInfo{Name: "n2", Current: true}), route, 0},
		"offline":                             {stream("n1", server.PeerInfo{Name: "n2", Offline: true}), route, 0},
		"silent":                              {stream("n1", server.PeerInfo{Name: "n2", Active: time.Minute}), route, 0},
		"no route: cut off, whatever is said": {stream("n1", server.PeerInfo{Name: "n2"}), nil, 0},
		"another node leads":                  {stream("n3", server.PeerInfo{Name: "n2"}), route, 0},
		"R1": {[]*server.AccountDetail{{Name: "BUS",
			Streams: []server.StreamDetail{{Name: "S"}}}}, route, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := lagging("n1", c.accounts, c.routes, replicatedTo(7)); len(got) != c.want {
				t.Errorf("lagging: %v, want %d", got, c.want)
			}
		})
	}
}

// replicatedTo stands for Raftz on the leader of the group "G", whose peer "id2" has the log up to an index.
func replicatedTo(index uint64) func(*server.RaftzOptions) *server.RaftzStatus {
	return func(*server.RaftzOptions) *server.RaftzStatus {
		return &server.RaftzStatus{"BUS": {"G": {
			Peers: map[string]server.RaftzGroupPeer{"id2": {LastReplicatedIndex: index}}}}}
	}
}

func TestAReplicaThatMovesOnIsNotStuck(t *testing.T) {
	behind := []*server.AccountDetail{{Name: "BUS", Streams: []server.StreamDetail{{Name: "ORDERS",
		Cluster: &server.ClusterInfo{Leader: "n1", RaftGroup: "G",
			Replicas: []*server.PeerInfo{{Name: "n2", Peer: "id2", Lag: 1}}}}}}}
	c := NewCatchup(nil, nil, nil)
	const stopsAt = 2 * catchupPatience
	for look := range uint64(stopsAt + catchupPatience) {
		got := c.stuck(lagging("n1", behind, []*server.RouteInfo{{RemoteName: "n2"}}, replicatedTo(min(look, stopsAt))))
		if want := look == stopsAt+catchupPatience-1; len(got) > 0 != want {
			t.Errorf("look %d: stuck are %v, want one: %t", look, got, want)
		}
	}
}

func TestStuckAfterPatienceAndThenRests(t *testing.T) {
	c := NewCatchup(nil, slog.New(slog.DiscardHandler), prometheus.NewCounter(prometheus.CounterOpts{Name: "x"}))
	l := laggard{"BUS", "ORDERS", "n2", 7}
	var at []int
	for look := 1; look <= 2*(catchupPatience+catchupRest); look++ {
		if len(c.stuck([]laggard{l})) > 0 {
			at = append(at, look)
		}
	}
	want := []int{catchupPatience, catchupPatience + catchupRest, catchupPatience + 2*catchupRest}
	if len(at) != len(want) || at[0] != want[0] || at[1] != want[1] || at[2] != want[2] {
		t.Errorf("helped at looks %v, want %v", at, want)
	}
	c.stuck(nil) // it caught up: the count begins anew
	if got := c.stuck([]laggard{l}); len(got) != 0 {
		t.Errorf("helped at the first look after it had caught up: %v", got)
	}
}
