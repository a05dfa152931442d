package checkup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/base/release"
)

// This file has the checks with which a checkup finds broken links between the servers of a live deployment. They read
// a snapshot, which is what the servers reported at one moment. Elections and reconnects look like failures for a
// moment, so most checks report only what a second snapshot confirms.

// topologyChecks cover what connects the servers: the meta group, gateways and leaf node connections. serversAccess is
// access to every server's monitoring data.
var topologyChecks = []check{
	{
		id: "jetstream-unavailable", mayBeTransient: true,
		judge:    func(s *snapshot) []Finding { return findingFrom(s.Unavailable) },
		severity: Critical, problem: "JetStream refuses requests, because it has no meta leader",
		fix: "start the servers that are down",
	},
	{
		id: "meta-split", needs: serversAccess, mayBeTransient: true,
		judge:    inBothSnapshots(metaSplit),
		severity: Critical, problem: "JetStream has several meta leaders: their streams and consumers diverge",
		fix: "back up the streams on each side before you reconnect the sides, because the losing side drops whatever " +
			"the other side does not have",
	},
	{
		id: "meta-behind", needs: serversAccess, mayBeTransient: true,
		judge: inBothSnapshots(metaBehind), severity: Warning,
		problem: "Servers are not keeping up with the meta leader: they miss new streams and consumers",
		fix:     "look for the cause in the logs of these servers, and restart them one at a time",
	},
	{
		id: "missing-gateways", needs: serversAccess, mayBeTransient: true,
		judge:    inBothSnapshots(missingGateways),
		severity: Critical, problem: "Gateways are missing: messages do not reach the other cluster",
		fix: "check that the other cluster is running and that its gateway port is reachable",
	},
	{
		id: "leaf-down", needs: serversAccess, mayBeTransient: true,
		judge:    inBothSnapshots(leafDown),
		severity: Warning, problem: "Leaf nodes are not connected: their accounts are cut off from the hub",
		fix: "look for the cause in the logs of these servers, and check the URLs and credentials of their remotes",
	},
}

// inBothSnapshots returns a check function that reports only the lines of evidence that the current
// and the previous snapshot have in common. The lines must therefore not contain changing values.
func inBothSnapshots(evidence func(*snapshot) []string) func(*snapshot) []Finding {
	return func(s *snapshot) []Finding {
		lines := evidence(s)
		if s.before != nil {
			earlier := evidence(s.before)
			lines = slices.DeleteFunc(lines, func(l string) bool { return !slices.Contains(earlier, l) })
		}
		return findingFrom(lines)
	}
}

// metaSplit finds meta groups in which several servers claim to be the leader.
func metaSplit(s *snapshot) (lines []string) {
	for _, members := range s.metaGroups() {
		leaders := slices.DeleteFunc(members, func(n node) bool { return n.JS.Meta.Leader != n.Name })
		if len(leaders) > 1 {
			lines = append(lines, names(leaders)+" each lead a meta group")
		}
	}
	return lines
}

// metaBehind finds servers that respond to us but do not keep up with their meta leader.
func metaBehind(s *snapshot) (lines []string) {
	const maxHealthyLag = 100 // Raft entries that a follower of a busy leader may lack
	for _, members := range s.metaGroups() {
		leader, ok := leaderOf(members)
		if !ok {
			continue
		}
		for _, p := range leader.JS.Meta.Peers {
			switch at := slices.IndexFunc(members, func(n node) bool { return n.Name == p.Name }); {
			case at < 0: // it did not respond, which the server-down check reports
			case members[at].JS.Meta.Leader == "":
				lines = append(lines, p.Name+" sees no meta leader, although "+leader.Name+" leads")
			case p.Active > maxPeerSilence: // Active is the time since the leader last heard from the peer
				lines = append(lines, "the meta leader "+leader.Name+" has lost contact with "+p.Name)
			case !p.Current && p.Lag > maxHealthyLag:
				lines = append(lines, fmt.Sprintf("%s is more than %d entries behind %s", p.Name, maxHealthyLag, leader.Name))
			}
		}
	}
	return lines
}

// missingGateways finds servers without an outbound gateway to a cluster that they know of. In a
// supercluster, every server connects to every other cluster.
func missingGateways(s *snapshot) (lines []string) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		for _, cluster := range n.gatewayClusters() {
			// If the request to /gatewayz failed, the list of gateways proves nothing.
			if _, ok := n.Gateways.Out[cluster]; !ok && n.Failed["gatewayz"] == nil {
				lines = append(lines, shortName(n.Name)+" has no gateway to "+cluster)
			}
		}
	}
	return lines
}

// leafDown finds leaf nodes that have fewer connections than configured remotes in some account.
func leafDown(s *snapshot) (lines []string) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		have, want, urls := map[string]int{}, map[string]int{}, map[string][]string{}
		for _, l := range n.Leaves {
			if l.Spoke || !release.AtLeast(n.Version, "v2.10.0") { // older releases do not report is_spoke
				have[l.Account]++
			}
		}
		for _, r := range n.Leaf.Remotes {
			account := cmp.Or(r.Account, "$G") // the server's default account
			want[account]++
			urls[account] = append(urls[account], r.URLs...)
		}
		for _, account := range slices.Sorted(maps.Keys(want)) {
			if have[account] < want[account] && n.Failed["leafz"] == nil {
				lines = append(lines, fmt.Sprintf("%s is connected to %d of %s in the account %s (%s)", shortName(n.Name),
					have[account], count(want[account], "remote", "remotes"), account,
					redact(strings.Join(sortedUnique(urls[account]), ","))))
			}
		}
	}
	return lines
}

// healthzFindings reports the errors from healthz. An error about a stream or consumer counts only if it
// is in both snapshots. The finding is critical if a server cannot write or start a replica, or
// lacks a stream that no other server has.
func healthzFindings(s *snapshot) []Finding {
	type serverError struct{ server, message string }
	earlier := map[serverError]bool{}
	// Without an earlier snapshot, s confirms itself, so every error counts.
	for _, n := range cmp.Or(s.before, s).Nodes {
		for _, c := range n.Health {
			earlier[serverError{n.Name, c.Error}] = true
		}
	}
	var f Finding
	named := map[Asset]bool{}
	for _, n := range s.Nodes {
		for _, c := range n.Health {
			if c.Stream != "" && !earlier[serverError{n.Name, c.Error}] {
				continue
			}
			f.Evidence = append(f.Evidence, shortName(n.Name)+": "+c.Error)
			asset := Asset{Domain: n.domain(), Account: c.Account, Stream: c.Stream, Consumer: c.Consumer}
			st := s.find(streamKey{n.Realm, c.Account, c.Stream})
			if st != nil {
				asset.Account = st.Account
			}
			if c.Stream != "" && !named[asset] {
				f.Assets = append(f.Assets, asset)
				named[asset] = true
			}
			// healthz has no codes for these errors, so match their text.
			broken := strings.Contains(c.Error, "write error") || strings.Contains(c.Error, "could not be recovered") ||
				strings.Contains(c.Error, "assignment error")
			onNoServer := c.Stream != "" && st == nil && n.Failed["jsz"] == nil
			if broken || onNoServer {
				f.Severity = Critical
			}
		}
	}
	return withEvidence(f)
}
