package checkup

import (
	"slices"
	"time"
)

func clusterCases() []checkCase {
	return []checkCase{
		{name: "healthy", facts: healthy},
		{name: "one replica and the default sync interval on 2.10.22", facts: defaults,
			finds: []string{"known-bugs", "one-replica", "one-replica", "sync-interval"}, says: "issues/6888"},
		{name: "a stopped server", facts: "one-down-2.10.22", says: "n3 does not answer: one more failure stops JetStream",
			finds: []string{"server-down", "known-bugs", "one-replica", "one-replica", "sync-interval"}},
		{name: "two stopped servers", facts: "two-down-2.10.22", says: "1 of 3 meta group members answered (n1)",
			finds: []string{"no-meta-leader", "no-leader", "known-bugs", "unhealthy", "sync-interval"}},

		{name: "an election", change: func(s *snapshot) {
			for _, n := range s.Nodes {
				n.JS.Meta.Leader = ""
			}
		}, finds: []string{"no-meta-leader"}, says: "check again in ten seconds"},
		{name: "a meta leader in another cluster, which was not asked", change: func(s *snapshot) {
			for _, n := range s.Nodes {
				n.JS.Meta.Leader, n.JS.Meta.Size, n.JS.Meta.Peers = "west-1", 6, nil
			}
		}},
		{name: "a removed server counts", change: func(s *snapshot) {
			meta := s.node("n1").JS.Meta
			ghost := peer{Name: "Server name unknown at this time (peerID: abc)", Peer: "abc", Offline: true}
			meta.Size, meta.Peers = 4, append(meta.Peers, ghost)
		}, finds: []string{"server-down"}, says: "peer-remove abc"},
		{name: "a monitoring port that does not answer", change: func(s *snapshot) {
			s.FailedURLs = []string{"http://192.0.2.4:8222: connection refused"}
		}, finds: []string{"server-down"}, says: "1 server does not answer"},
		{name: "a meta group that counts too few", change: func(s *snapshot) { s.node("n1").JS.Meta.Size = 2 },
			finds: []string{"not-a-member"}, says: "its quorum from 2 members"},
		{name: "a server outside of the meta group", change: func(s *snapshot) {
			meta := s.node("n1").JS.Meta
			meta.Size, meta.Peers = 2, meta.Peers[:1]
		}, finds: []string{"not-a-member"}, says: "does not know about n3"},
		{name: "a route of a pool is missing", change: func(s *snapshot) {
			n := s.node("n1")
			n.Routes = slices.Delete(slices.Clone(n.Routes), 0, 1)
		}, finds: []string{"missing-routes"}, says: "have 2 of 3 routes"},
		{name: "a sick server", change: func(s *snapshot) { s.node("n2").Health = []healthError{{Error: "not current"}} },
			finds: []string{"unhealthy"}},
		{name: "a replica that was not current at one look", change: func(s *snapshot) {
			s.node("n2").Health = []healthError{{Account: "APP", Stream: "GONE", Error: "stream not found"}}
			s.before = &snapshot{}
		}},
		{name: "a stream that no server has recovered", change: func(s *snapshot) {
			s.node("n2").Health = []healthError{{Account: "APP", Stream: "GONE", Error: "'APP > GONE' could not be recovered"}}
		}, finds: []string{"unhealthy"}, says: "GONE"},
		{name: "an API without a leader", change: func(s *snapshot) { s.Unavailable = []string{"n1: unavailable"} },
			finds: []string{"jetstream-unavailable"}},
		{name: "two meta leaders", change: func(s *snapshot) { s.node("n3").JS.Meta.Leader = "n3" },
			finds: []string{"meta-split"}, says: "n1 and n3"},
		{name: "two meta leaders at one look", change: func(s *snapshot) {
			s.node("n3").JS.Meta.Leader, s.before = "n3", &snapshot{}
		}},
		{name: "a follower without a leader", change: func(s *snapshot) { s.node("n3").JS.Meta.Leader = "" },
			finds: []string{"meta-behind"}, says: "n3 sees no meta leader"},
		{name: "a follower that is stuck", change: func(s *snapshot) {
			p := &s.node("n1").JS.Meta.Peers[0]
			p.Current, p.Lag = false, 5000
		}, finds: []string{"meta-behind"}, says: "entries behind n1"},
		{name: "a gateway in one direction", change: func(s *snapshot) {
			s.node("n1").Gateways.In = map[string][]gateway{"west": {{}}}
		}, finds: []string{"missing-gateways"}, says: "n1 has no gateway to west"},
		{name: "a remote without a connection", change: func(s *snapshot) {
			l := &s.node("n1").Leaf
			l.Remotes = slices.Grow(l.Remotes, 1)[:1]
		}, finds: []string{"leaf-down"}, says: "0 of 1 remote "},
		{name: "a stream of a later release", change: func(s *snapshot) {
			s.Offline = []offlineAsset{{Asset{Stream: "NEW"}, "unsupported"}}
		}, finds: []string{"offline"}, says: "stream NEW: unsupported"},
		{name: "a stream that the meta leader does not list", change: func(s *snapshot) {
			s.Accounts[0].streamsListed = true
			s.addStreams(&accountView{streams: &listing{}}, &s.Accounts[0], nil)
		}, finds: []string{"orphan"}, says: "on n1, n2 and n3"},
		{name: "a stream that was created after the list", change: func(s *snapshot) {
			s.Streams[0].missingFromList, s.before = true, &snapshot{}
		}},
		{name: "clocks", change: func(s *snapshot) {
			s.node("n2").clockMin, s.node("n2").clockMax = 5*time.Second, 6*time.Second
		}, finds: []string{"clocks-apart"}, says: "n2 is 5s ahead of n"},
		{name: "a slow answer says little about a clock", change: func(s *snapshot) {
			s.node("n2").clockMax = 6 * time.Second
		}},
		{name: "half an upgrade", change: func(s *snapshot) { s.node("n1").Version = "2.15.4" },
			finds: []string{"mixed-versions"}, says: "2.15.3 on n2 and n3"},
	}
}
