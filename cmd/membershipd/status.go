package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
)

const (
	// statusTimeout is for one node. A node that hangs must not hide what the others say.
	statusTimeout = 1500 * time.Millisecond
	// clockTolerance in seconds is more than what a comparison of two clocks can be wrong by.
	clockTolerance = 1.5
	// nearlyFull is the percentage from which on the fill of a bucket is shown.
	nearlyFull = 80
	// reasonsShown is for each node that is not ready.
	reasonsShown = 10
)

func newStatus(getenv func(string) string) *cobra.Command {
	var t target
	c := &cobra.Command{
		Use: "status", Short: "Show the cluster's health and what needs attention", Args: cobra.NoArgs,
		Long: `Show whether the cluster is serving clients, and what needs attention. The command queries every
node. "Any node can fail" means that every stream and consumer has at least three replicas, and that
every node reports its replicas as current.

--json prints the full status of the node that answers. Its "cluster" field summarizes replication
and storage across all nodes. The exit code is 1 if the answering node is not ready.`,
		Example: "  membershipd status --nkey-file admin.nk\n" +
			"  membershipd status --nkey-file admin.nk --server nats://192.0.2.1:4222,nats://192.0.2.2:4222 --json",
		RunE: func(c *cobra.Command, _ []string) error {
			return t.call(c, getenv, func(ctx context.Context, client *control.Client) error {
				s, err := client.Status(ctx)
				if err != nil {
					return err
				}
				peers := askPeers(ctx, client, s)
				if t.json {
					err = printJSON(c.OutOrStdout(), struct {
						health.Status
						Cluster safety `json:"cluster"`
					}{s, judgeSafety(s, peers)})
				} else {
					err = t.printTable(c, nil, "", statusRows(s, peers))
				}
				if err == nil && !s.Ready {
					err = fmt.Errorf("node %s is not ready: %s", s.Node, s.Reason)
				}
				return err
			})
		},
	}
	t.flags(c)
	return c
}

// askPeers returns what the other nodes say of themselves. Those that do not answer are missing.
func askPeers(ctx context.Context, client *control.Client, s health.Status) map[string]health.Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	all := map[string]health.Status{}
	for _, p := range s.Peers {
		wg.Go(func() {
			if peer, err := client.StatusOf(ctx, p.Name); err == nil {
				mu.Lock()
				defer mu.Unlock()
				all[p.Name] = peer
			}
		})
	}
	wg.Wait()
	return all
}

// statusRows answers one question in each row. What needs attention follows in rows of its own. s
// is what one node says, and peers what the others do.
func statusRows(s health.Status, peers map[string]health.Status) []string {
	nodes := maps.Clone(peers)
	nodes[s.Node] = s
	names := slices.Sorted(maps.Keys(nodes))
	var ready int
	var serves, scrubs bool
	var rows, waiting, repaired, lost, scrub, compared []string
	for _, name := range names {
		n := nodes[name]
		serves = serves || n.Ready || n.Serves
		switch {
		case n.Ready:
			ready++
		case n.Serves && n.Data.Examined:
			waiting = append(waiting, name+" is serving, but not all of its replicas are current")
		default:
			waiting = append(waiting, name+" is not ready: "+firstReasons(n.Reasons))
		}
		scrubs = scrubs || n.Store.Scrub != health.Scrub{}
		scrub = append(scrub, name+": "+describeScrub(n.Store))
		repaired = append(repaired, prefixed(name, n.Store.Repaired)...)
		compared = slices.Concat(compared, prefixed(name+" DIFFERS", n.Replicas.Differ.First),
			prefixed(name+" has resynced", n.Replicas.Healed.First),
			prefixed(name+" has KEPT messages that its leader lacked", n.Replicas.Kept.First))
		lost = append(lost, prefixed(name, n.Store.Lost)...)
		waiting = append(waiting, prefixed(name+" has a damaged store", n.Store.Damaged)...)
	}
	answer := func(question, text string, more ...string) {
		rows = append(rows, question+"\t"+text)
		for _, m := range more {
			rows = append(rows, "\t"+m)
		}
	}
	answer("serves", fmt.Sprintf("%s: %d of %s %s ready", yesNo(serves, "yes", "NO"), ready,
		english.Plural(s.ClusterSize, "node", ""), english.PluralWord(ready, "is", "are")), waiting...)
	answer("leader", cmp.Or(s.MetaLeader, "NONE"))
	answer("nodes", fmt.Sprintf("%d of %d %s: %s", len(names), s.ClusterSize,
		english.PluralWord(len(names), "answers", "answer"), strings.Join(names, ", ")), peerTrouble(s.Peers, peers)...)
	safe := judgeSafety(s, peers)
	verdict, details := safe.dataRow(s)
	answer("data", verdict, details...)
	answer("space", safe.spaceWord(s), safe.Space...)
	if scrubs { // earlier releases do not
		answer("scrub", scrub[0], scrub[1:]...)
	}
	answer("repaired",
		yesNo(len(repaired) > 0, "damaged data was repaired at the last start", "nothing at the last start"), repaired...)
	if len(compared) > 0 {
		answer("replicas", compared[0], compared[1:]...)
	}
	if len(lost) > 0 {
		answer("LOST", lost[0], lost[1:]...)
	}
	until, warnings := certificates(names, nodes)
	answer("certificates", until, warnings...)
	answer("access", fmt.Sprintf("%s: %s, %s, %s", yesNo(s.Posture.Enforce, "enforced", "NOT ENFORCED"),
		english.Plural(s.Access.Users, "user", ""), english.Plural(s.Access.Roles, "role", ""),
		english.Plural(s.Access.Rooms, "room", "")), quarantined(s.Access)...)
	if lines := serverLines(names, nodes); len(lines) > 0 {
		answer("nats-server", lines[0], lines[1:]...)
	}
	return rows
}

func firstReasons(all []string) string {
	if len(all) > reasonsShown {
		return strings.Join(all[:reasonsShown], "; ") + "; see the node's /healthz for more"
	}
	return strings.Join(all, "; ")
}

func prefixed(name string, list []string) (out []string) {
	for _, l := range list {
		out = append(out, name+": "+l)
	}
	return out
}

// peerTrouble lists nodes that do not answer, and clocks that differ.
func peerTrouble(all []health.Peer, answered map[string]health.Status) (out []string) {
	for _, p := range all {
		if _, ok := answered[p.Name]; !ok {
			seen := "not since this node started"
			if p.SeenSeconds >= 0 {
				seen = fmt.Sprintf("%.0f s ago", p.SeenSeconds)
			}
			out = append(out, fmt.Sprintf("%s does not answer; last seen: %s", p.Name, seen))
		}
		switch ahead := p.ClockAheadSeconds; {
		case ahead == nil:
		case *ahead > clockTolerance:
			out = append(out, fmt.Sprintf("the clock of %s is %.0f s behind", p.Name, *ahead))
		case *ahead < -clockTolerance:
			out = append(out, fmt.Sprintf("the clock of %s is %.0f s ahead", p.Name, -*ahead))
		}
	}
	return out
}

func fullBuckets(s health.Status) (out []string) {
	for _, b := range s.Buckets {
		if b.MaxBytes > 0 && 100*b.Bytes >= nearlyFull*b.MaxBytes {
			out = append(out, fmt.Sprintf("%s is %d %% full", b.Name, 100*b.Bytes/b.MaxBytes))
		}
	}
	return out
}

func quarantined(a health.Access) (out []string) {
	for _, q := range a.Quarantined {
		out = append(out, fmt.Sprintf("the record %s in %s is quarantined and grants no permissions: "+
			"%s", q.Key, q.Bucket, q.Why))
	}
	return out
}

// certificates says when the first certificate of any node ends, and what is wrong with others.
func certificates(names []string, nodes map[string]health.Status) (until string, warnings []string) {
	var first time.Time
	note := func(end time.Time, whose string) {
		if first.IsZero() || end.Before(first) {
			first, until = end, fmt.Sprintf("valid until %s; first to expire: %s", end.Format(time.DateOnly), whose)
		}
	}
	for _, name := range names {
		t := nodes[name].TLS
		for _, l := range []struct {
			whose string
			health.TLSListener
		}{{"clients", t.Clients}, {"routes", t.Routes}} {
			whose := name + " for " + l.whose
			if !l.Enabled {
				warnings = append(warnings, name+" has no encryption for "+l.whose)
				continue
			}
			note(l.NotAfter, whose)
			if l.AuthorityNotAfter != nil {
				note(*l.AuthorityNotAfter, "the CA of "+whose)
			}
			if l.ReloadError != "" {
				warnings = append(warnings, whose+": the new files are not in use: "+l.ReloadError)
			}
			if l.Warning != "" {
				warnings = append(warnings, whose+": "+l.Warning)
			}
		}
	}
	return cmp.Or(until, "NONE"), warnings
}

func yesNo(b bool, yes, no string) string {
	if b {
		return yes
	}
	return no
}
