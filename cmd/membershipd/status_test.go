package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// TestStatus shows a healthy cluster, and one in which everything needs attention.
func TestStatus(t *testing.T) {
	end := time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC)
	secure := func(days int) health.TLS {
		l := health.TLSListener{Enabled: true, NotAfter: end.AddDate(0, 0, days)}
		return health.TLS{Clients: l, Routes: l}
	}
	node := func(name string, days int) health.Status {
		return health.Status{Node: name, Ready: true, Serves: true, ClusterSize: 3, MetaLeader: "n2", TLS: secure(days),
			Data:    health.Data{Examined: true, Streams: 9, Consumers: 2},
			Limits:  []health.Limit{health.JudgeLimit(health.LimitStreams, 5<<20, 3<<30)},
			Peers:   []health.Peer{{Name: "n2"}, {Name: "n3"}},
			Posture: health.Posture{State: health.PostureOK, Enforce: true, Replicas: 3, Sync: "always"},
			Access:  health.Access{Users: 3, Roles: 5, Rooms: 1}}
	}
	peers := map[string]health.Status{"n2": node("n2", 0), "n3": node("n3", 9)}
	good := []string{
		"serves\tyes: 3 of 3 nodes are ready", "leader\tn2", "nodes\t3 of 3 answer: n1, n2, n3",
		`data` + "\t" + `replicated: any node can fail; sync is "always"`,
		"\t9 streams and 2 consumers are current on all their nodes",
		"space\tuser streams use 5 MiB of 3.0 GiB, counting all replicas", "repaired\tnothing at the last start",
		"certificates\tvalid until 2027-03-01; first to expire: n2 for clients",
		"access\tenforced: 3 users, 5 roles, 1 room",
	}
	if got := statusRows(node("n1", 5), peers); !slices.Equal(got, good) {
		t.Errorf("a healthy cluster:\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(good, "\n"))
	}

	behind := 3600.0
	bad := node("n1", 5)
	bad.Ready, bad.Serves, bad.Reasons, bad.MetaLeader = false, false, []string{"no quorum"}, ""
	bad.Peers = []health.Peer{{Name: "n2", ClockAheadSeconds: &behind}, {Name: "n3", SeenSeconds: 40}}
	bad.Posture = health.Posture{State: health.PostureDegraded, Why: "1 of 3 nodes missing"}
	bad.Buckets = []health.Bucket{{Name: "UNIBUS_users", Bytes: 90, MaxBytes: 100}, {Name: "UNIBUS_roles"}}
	bad.TLS.Clients = health.TLSListener{}
	n2 := node("n2", 0)
	n2.Ready, n2.Store.Repaired, n2.Store.Lost = false, []string{"stream BUS/A"}, []string{"stream BUS/B: 3 messages"}
	n2.Serves = false
	n2.Store.Scrub = health.Scrub{Rate: 1 << 20, Running: true, DoneBytes: 30 << 20, TotalBytes: 120 << 20, LastPass: end}
	n2.TLS.Routes.ReloadError = "expired"
	shown := strings.Join(statusRows(bad, map[string]health.Status{"n2": n2}), "\n")
	for _, want := range []string{
		"serves\tNO: 0 of 3 nodes are ready\n\tn1 is not ready: no quorum\n", "leader\tNONE\n",
		"nodes\t2 of 3 answer: n1, n2\n",
		"\tthe clock of n2 is 3600 s behind\n", "\tn3 does not answer; last seen: 40 s ago\n",
		"data\tAT RISK: 1 of 3 nodes missing; n1 does not serve; n2 does not serve; the replicas on n3 were not checked\n",
		"\tUNIBUS_users is 90 % full\n", "\tn2: stream BUS/A\n",
		"scrub\tn1: not checked\n\tn2: 25% of 120 MiB, about 1m31s left\n",
		"LOST\tn2: stream BUS/B: 3 messages\n", "\tn1 has no encryption for clients\n",
		"\tn2 for routes: the new files are not in use: expired\n", "access\tNOT ENFORCED",
	} {
		if !strings.Contains(shown, want) {
			t.Errorf("%q is missing in\n%s", want, shown)
		}
	}
}
