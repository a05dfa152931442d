package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// safety is what all nodes together say of the streams and consumers.
type safety struct {
	// AnyNodeCanFail is true if all nodes were examined, and every stream and consumer has at least
	// three replicas, all of them current.
	AnyNodeCanFail bool     `json:"any_node_can_fail"`
	Risks          []string `json:"risks"`   // why not
	Details        []string `json:"details"` // the first streams and consumers of each kind of risk
	Full           bool     `json:"full"`    // a limit is reached
	Space          []string `json:"space"`   // limits that are near or reached
}

// judgeSafety joins what one node says, s, with what the others do.
func judgeSafety(s health.Status, peers map[string]health.Status) safety {
	nodes := []health.Status{s}
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		nodes = append(nodes, peers[name])
	}
	v := safety{Risks: []string{}, Details: []string{}, Space: []string{}}
	if s.Posture.State != health.PostureOK {
		v.Risks = append(v.Risks, s.Posture.Why)
	}
	v.judgeNodes(nodes)
	v.list("without a quorum", "", longest(nodes, func(d health.Data) health.List { return d.NoQuorum }))
	for _, n := range nodes {
		v.list("without a leader on "+n.Node, n.Node+": ", n.Data.Leaderless)
		v.list("not current on "+n.Node, n.Node+": ", n.Data.Behind)
	}
	v.list("with fewer than 3 replicas", "", longest(nodes, func(d health.Data) health.List { return d.Unreplicated }))
	v.AnyNodeCanFail = len(v.Risks) == 0 && s.Posture.Replicas > 1
	v.judgeSpace(nodes)
	return v
}

// judgeNodes names the nodes that cannot vouch for their replicas, or that see a risk of their own.
func (v *safety) judgeNodes(nodes []health.Status) {
	first := nodes[0]
	var unknown []string
	for _, p := range first.Peers {
		if !slices.ContainsFunc(nodes, func(n health.Status) bool { return n.Node == p.Name }) {
			unknown = append(unknown, p.Name)
		}
	}
	for _, n := range nodes {
		switch {
		case !n.Data.Examined: // also a node of an earlier release
			unknown = append(unknown, n.Node)
		case !n.Serves:
			v.Risks = append(v.Risks, n.Node+" does not serve")
		case n.Posture.State != health.PostureOK && first.Posture.State == health.PostureOK:
			v.Risks = append(v.Risks, n.Node+": "+n.Posture.Why)
		}
	}
	if len(unknown) > 0 {
		slices.Sort(unknown)
		v.Risks = append(v.Risks, "the replicas on "+strings.Join(unknown, ", ")+" were not checked")
	}
}

// longest picks one of the lists that each node has of the whole cluster.
func longest(nodes []health.Status, of func(health.Data) health.List) (l health.List) {
	for _, n := range nodes {
		if next := of(n.Data); n.Data.Examined && next.Count > l.Count {
			l = next
		}
	}
	if l.Count == 0 && !slices.ContainsFunc(nodes, func(n health.Status) bool { return n.Data.Examined }) {
		return of(nodes[0].Data)
	}
	return l
}

func (v *safety) list(risk, prefix string, l health.List) {
	if l.Count == 0 {
		return
	}
	v.Risks = append(v.Risks, fmt.Sprintf("%d %s %s", l.Count,
		yesNo(l.Count == 1, "stream or consumer", "streams or consumers"), risk))
	for _, line := range l.First {
		v.Details = append(v.Details, prefix+line)
	}
	if more := l.Count - len(l.First); more > 0 && len(l.First) > 0 { // not every caller gets names
		v.Details = append(v.Details, fmt.Sprintf("and %d more %s", more, risk))
	}
}

// judgeSpace lists each node's limits that need attention, and that of the whole cluster once.
func (v *safety) judgeSpace(nodes []health.Status) {
	shared := false
	for _, n := range nodes {
		for _, l := range n.Limits {
			told := l.Name == health.LimitStreams && shared && (v.Full || l.State != health.LimitFull)
			if l.State == health.LimitOK || told {
				continue
			}
			shared = shared || l.Name == health.LimitStreams
			v.Full = v.Full || l.State == health.LimitFull
			what, remedy := limitWords(n.Node, l.Name)
			v.Space = append(v.Space, fmt.Sprintf("%s is %d %% full, %s of %s: %s", what,
				(100*l.Bytes+l.MaxBytes/2)/max(l.MaxBytes, 1), health.Size(l.Bytes), health.Size(l.MaxBytes), remedy))
		}
	}
}

func limitWords(node, limit string) (what, remedy string) {
	switch limit {
	case health.LimitStreams:
		return "the storage for user streams (all replicas)", "delete messages, or raise --max-store on all nodes"
	case health.LimitDisk:
		return "the disk of " + node,
			"writes can stop once free space falls below the reserve, and below half the reserve the node steps out " +
				"(stops its server) unless it is needed; free some space or enlarge the disk"
	}
	return "the " + limit + " of " + node, "delete messages, or raise --max-" + limit
}

// dataRow returns the verdict and the lines below it.
func (v safety) dataRow(s health.Status) (verdict string, more []string) {
	more = append(fullBuckets(s), v.Details...)
	switch {
	case len(v.Risks) > 0:
		return "AT RISK: " + strings.Join(v.Risks, "; "), more
	case !v.AnyNodeCanFail:
		return "ONE REPLICA of users and settings: see \"membershipd scale\"", more
	}
	examined := fmt.Sprintf("%s and %s are current on all their nodes", english.Plural(s.Data.Streams, "stream", ""),
		english.Plural(s.Data.Consumers, "consumer", ""))
	if s.Data.Ephemeral > 0 {
		examined += fmt.Sprintf("; %s node fails",
			english.Plural(s.Data.Ephemeral, "ephemeral consumer is lost if its", "ephemeral consumers are lost if their"))
	}
	return fmt.Sprintf("replicated: any node can fail; sync is %q", s.Posture.Sync), append([]string{examined}, more...)
}

// spaceWord sums the lines of Space up.
func (v safety) spaceWord(s health.Status) string {
	switch {
	case v.Full:
		return "FULL: publishes fail, or are about to"
	case len(v.Space) > 0:
		return "FILLING: publishes will fail at the limit"
	}
	for _, l := range s.Limits {
		if l.Name == health.LimitStreams {
			return fmt.Sprintf("user streams use %s of %s, counting all replicas", health.Size(l.Bytes),
				health.Size(l.MaxBytes))
		}
	}
	return "not checked"
}
