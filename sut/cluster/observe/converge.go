package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	pollInterval  = 100 * time.Millisecond
	exitedTimeout = 5 * time.Second
)

// Progress is how far a cluster has converged: all nodes are ready and members of their meta group,
// gateways and leaf links are connected, every stream has a leader, and all replicas are current
// and equal. With membershipd, its six buckets have R replicas, and every node accepts new streams.
type Progress struct {
	OK        bool
	Ready     []string // nodes whose ready endpoint answered 200
	Buckets   int      // control-plane buckets, the smallest number that a node reported
	Replicas  int      // the smallest configured R among them
	Current   bool
	Identical bool
	Unmet     // the first condition that was not met
	// Exit has the exit code and the last log line of a node that has ended by itself, as "CODE: LINE".
	Exit string
	// Bootstrapped is when every node first saw all control-plane buckets with their replicas. It is
	// zero with plain nats-server.
	Bootstrapped time.Time
}

// status is a part of membershipd's /statusz.
type status struct {
	Peers []struct {
		Name      string `json:"name"`
		Placeable *bool  `json:"placeable"` // nil from older builds
	} `json:"peers"`
	Buckets []struct {
		Name     string `json:"name"`
		Leader   string `json:"leader"`
		Replicas int    `json:"replicas"`
		Current  bool   `json:"current"`
		Exists   bool   `json:"exists"`
	} `json:"buckets"`
}

// Want says when a cluster has converged.
type Want struct {
	Buckets  int // 0 for plain nats-server
	Replicas int // of the buckets
	// Every is how often to look; 0 means ten times a second.
	Every time.Duration
	// Uneven is a stream, as ACCOUNT/STREAM, whose own settings let its replicas keep different messages. They
	// must only end at the same sequence.
	Uneven string
}

// WaitConverged polls until the cluster has converged or ctx ends. Replicas of a busy stream are
// rarely equal at one instant: it is enough that they were equal once since the call, or that
// they keep up with each other.
func WaitConverged(ctx context.Context, c cluster.Cluster, want Want) (last Progress) {
	agreed, busy := map[string]bool{}, busyStreamTracker{}
	await.Until(ctx, cmp.Or(want.Every, pollInterval), func() bool {
		p := poll(ctx, c, want, agreed, busy)
		if !last.Bootstrapped.IsZero() {
			p.Bootstrapped = last.Bootstrapped
		}
		if p.OK || ctx.Err() == nil || last.Why == "" {
			last = p // a poll that the deadline interrupted says less than the one before
		}
		return p.OK
	})
	if !last.OK {
		last.noteExit(context.WithoutCancel(ctx), c)
	}
	return last
}

// noteExit adds the first node that has ended with an error of its own, such as a refused configuration, if there is
// one.
func (p *Progress) noteExit(ctx context.Context, c cluster.Cluster) {
	const bySignal = 128 // and above
	ctx, cancel := context.WithTimeout(ctx, exitedTimeout)
	defer cancel()
	for _, n := range c.Nodes() {
		if s, err := n.State(ctx); err == nil && !s.Running && s.ExitCode > 0 && s.ExitCode < bySignal {
			p.Exit = fmt.Sprintf("%d: %s", s.ExitCode, lastLogLine(ctx, n))
			p.Why += fmt.Sprintf("; %s has exited with code %s", n.ID(), p.Exit)
			return
		}
	}
}

func lastLogLine(ctx context.Context, n cluster.Node) string {
	b, err := cluster.ReadLog(ctx, n)
	if err != nil {
		return err.Error()
	}
	text := strings.TrimSpace(string(b))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

func poll(ctx context.Context, c cluster.Cluster, want Want, agreed map[string]bool, busy busyStreamTracker) Progress {
	ready, statuses := askReady(ctx, c)
	p := Progress{Ready: ready}
	p.Unmet = p.buckets(statuses, want)
	if want.Buckets > 0 && p.Buckets >= want.Buckets && p.Replicas >= want.Replicas {
		p.Bootstrapped = time.Now()
	}
	if n := len(c.Nodes()); len(ready) < n {
		p.Unmet = unmet(NodeNotReady, "%d of %d nodes are ready", len(ready), n)
	}
	if p.Why != "" {
		return p
	}
	views := All(ctx, c)
	for _, v := range views {
		if s := v.Stream(want.Uneven); s != nil {
			s.First, s.Msgs, s.Bytes = 0, 0, 0
		}
	}
	busy.recordPoll(views, agreed)
	p.Current, p.Identical, p.Unmet = agreement(views, agreed)
	if p.Unmet = cmp.Or(p.Unmet, membership(views), oneMetaLeader(views)); p.Why == "" {
		p.Unmet = missingLink(ctx, c)
	}
	p.OK = p.Why == ""
	return p
}

// membership reports a meta group that lacks a node. nats-server calls such a node healthy.
func membership(vs []View) Unmet {
	following := map[string]int{}
	for _, v := range vs {
		following[v.MetaLeader]++
	}
	for _, v := range vs {
		if n := following[v.MetaLeader]; v.MetaLeader == string(v.Node) && v.MetaSize < n {
			return unmet(MetaMemberMissing, "%d nodes follow the meta leader %s, but its group has %d members",
				n, v.Node, v.MetaSize)
		}
	}
	return Unmet{}
}

// oneMetaLeader reports a meta group of a topology whose nodes do not all follow the same leader.
func oneMetaLeader(vs []View) Unmet {
	first := map[string]View{} // by domain
	for _, v := range vs {
		if len(v.site.Nodes) == 0 || !v.site.HasJetStream() || v.alone {
			continue
		}
		switch other, ok := first[v.domain]; {
		case v.MetaLeader == "":
			return unmet(MetaLeaderless, "%s has no meta leader", v.Node)
		case !ok:
			first[v.domain] = v
		case other.MetaLeader != v.MetaLeader:
			return unmet(MetaLeadersDiffer, "%s follows the meta leader %s, and %s follows %s",
				other.Node, other.MetaLeader, v.Node, v.MetaLeader)
		}
	}
	return Unmet{}
}

// buckets checks the control plane and returns the first unmet condition.
func (p *Progress) buckets(statuses map[cluster.NodeID]*status, want Want) Unmet {
	if want.Buckets == 0 {
		return Unmet{}
	}
	p.Buckets, p.Replicas = -1, -1
	var why Unmet
	for id, s := range statuses {
		if s == nil {
			p.Buckets, p.Replicas = 0, 0
			return unmet(NodeSilent, "%s does not answer with its status", id)
		}
		for _, peer := range s.Peers {
			if peer.Placeable != nil && !*peer.Placeable {
				why = unmet(NodeNotPlaceable, "%s cannot place streams on %s yet", id, peer.Name)
			}
		}
		n := 0
		for _, b := range s.Buckets {
			if !b.Exists {
				continue
			}
			n++
			if p.Replicas < 0 || b.Replicas < p.Replicas {
				p.Replicas = b.Replicas
			}
			if b.Leader == "" || b.Replicas < want.Replicas {
				why = unmet(BucketNotReady, "%s sees bucket %s at R%d with leader %q", id, b.Name, b.Replicas, b.Leader)
				why.Stream = b.Name
			}
		}
		if p.Buckets < 0 || n < p.Buckets {
			p.Buckets = n
		}
	}
	if p.Buckets < want.Buckets {
		return unmet(BucketMissing, "a node sees %d of %d buckets", p.Buckets, want.Buckets)
	}
	return why
}

func askReady(ctx context.Context, c cluster.Cluster) ([]string, map[cluster.NodeID]*status) {
	nodes := c.Nodes()
	ok := make([]bool, len(nodes))
	sts := make([]*status, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			code, _, err := Get(ctx, n.Endpoints().Ready)
			ok[i] = err == nil && code == http.StatusOK
			if u := n.Endpoints().Status; u != "" {
				sts[i] = getStatus(ctx, u)
			}
		})
	}
	wg.Wait()
	var ready []string
	m := map[cluster.NodeID]*status{}
	for i, n := range nodes {
		if ok[i] {
			ready = append(ready, string(n.ID()))
		}
		m[n.ID()] = sts[i]
	}
	return ready, m
}

func getStatus(ctx context.Context, url string) *status {
	_, body, err := Get(ctx, url)
	if err != nil {
		return nil
	}
	var s status
	if json.Unmarshal(body, &s) != nil {
		return nil
	}
	return &s
}

// agreement compares the replicas of all nodes and returns the first difference.
func agreement(vs []View, agreed map[string]bool) (current, identical bool, why Unmet) {
	copies := map[string][]replica{}
	home, members := map[string]string{}, map[string][]string{} // the cluster of each stream, and their nodes
	for i := range vs {
		if vs[i].Err != nil {
			return false, false, describeNoResponse(vs[i].Node, vs[i].Err)
		}
		if len(vs[i].site.Nodes) > 0 {
			members[vs[i].site.Name] = append(members[vs[i].site.Name], string(vs[i].Node))
		}
		for j := range vs[i].Streams {
			s := &vs[i].Streams[j]
			copies[s.Target], home[s.Target] = append(copies[s.Target], replica{vs[i].Node, s}), vs[i].site.Name
		}
	}
	current, identical = true, true
	for target, ss := range copies {
		if agreed[target] {
			continue
		}
		cur, same, w := streamAgrees(target, ss, members[home[target]])
		current, identical = current && cur, identical && same
		if w.Why != "" && (why.Why == "" || w.Why < why.Why) {
			why = w
		}
		agreed[target] = cur && same
	}
	return current, identical, why
}

// streamAgrees compares the copies of a stream. It has too many while it moves, and cannot have
// more than its cluster has members, which are not known without a topology. A stream that has no
// other node to go to may still list one that was removed.
//
// The reason names the replica and what it lacks. Figures follow in parentheses.
func streamAgrees(target string, ss []replica, members []string) (current, same bool, why Unmet) {
	why = cmp.Or(miscounted(ss, members), leaderless(ss), lagging(ss, members))
	if why.Why != "" {
		return false, false, why.of(target)
	}
	for _, s := range ss[1:] {
		if why = Difference(ss[0].node, ss[0].Stream, s.node, s.Stream); why.Why != "" {
			why.Why += fmt.Sprintf(" (%s; %s)", ss[0].holds(), s.holds())
			return true, false, why.of(target)
		}
	}
	return true, true, Unmet{}
}

// replica is the copy of a stream on one node.
type replica struct {
	node cluster.NodeID
	*Stream
}

func (r replica) holds() string {
	return fmt.Sprintf("%s has %d messages of %d bytes in %d..%d", r.node, r.Msgs, r.Bytes, r.First, r.Last)
}

// Difference says which of two replicas of a stream lacks what. It is zero if their figures are equal.
func Difference(node cluster.NodeID, s *Stream, otherNode cluster.NodeID, other *Stream) Unmet {
	a, b := replica{node, s}, replica{otherNode, other}
	return cmp.Or(a.lacks(b), b.lacks(a))
}

// lacks names the gravest difference, if r is the one with less.
func (r replica) lacks(o replica) Unmet {
	condition, what, less := LacksBytes, "bytes of the messages that %s has", r.Bytes < o.Bytes
	switch {
	case r.Last != o.Last:
		condition, what, less = LacksLast, "the last messages that %s has", r.Last < o.Last
		if r.Msgs+o.Msgs == 0 {
			condition = LacksLastEmpty
		}
	case r.First != o.First && r.Msgs+o.Msgs > 0: // an empty stream starts at 0, 1 or last+1
		condition, what, less = LacksOld, "old messages that %s still has", r.First > o.First
	case r.Msgs != o.Msgs:
		condition, what, less = LacksMiddle, "messages in the middle that %s has", r.Msgs < o.Msgs
	}
	if !less {
		return Unmet{}
	}
	return unmet(condition, "the replica on %s lacks "+what, r.node, o.node)
}

func miscounted(ss []replica, members []string) Unmet {
	want := min(ss[0].Replicas, cmp.Or(len(members), ss[0].Replicas))
	if want <= 0 || len(ss) == want {
		return Unmet{}
	}
	condition, why, nodes := ReplicaMissing, "a replica is missing", []string{}
	if len(ss) > want {
		condition, why = ReplicaLeftOver, "a replica is left over"
	}
	for _, s := range ss {
		nodes = append(nodes, string(s.node))
	}
	return unmet(condition, "%s (%d are configured; found on %s)", why, want, strings.Join(nodes, ", "))
}

func leaderless(ss []replica) Unmet {
	leaders, views := map[string]bool{}, []string{}
	for _, s := range ss {
		leaders[s.Leader] = true
		views = append(views, fmt.Sprintf("%s names %s", s.node, cmp.Or(s.Leader, "none")))
	}
	// A stream that was scaled down to one replica may still have its Raft group.
	hasGroup := ss[0].Replicas > 1 || ss[0].Replicas == 1 && len(ss[0].Peers) > 0
	switch {
	case !hasGroup || len(leaders) == 1 && !leaders[""]:
		return Unmet{}
	case len(leaders) == 1:
		return unmet(Leaderless, "its replicas elect no leader")
	}
	return unmet(LeadersDiffer, "its replicas disagree on the leader (%s)", strings.Join(views, ", "))
}

func lagging(ss []replica, members []string) Unmet {
	for _, s := range ss {
		for _, p := range s.Peers {
			removed := len(ss) < ss[0].Replicas && !slices.Contains(members, p.Name)
			if p.Current || removed || p.Name == s.Leader || !s.hasCurrentView() {
				continue
			}
			figures := []string{fmt.Sprintf("%d Raft entries behind", p.Lag), s.holds()}
			if i := slices.IndexFunc(ss, func(r replica) bool { return string(r.node) == p.Name }); i >= 0 {
				figures = append(figures, ss[i].holds())
			}
			return unmet(ReplicaLags, "the replica on %s does not catch up with the leader %s (%s)", p.Name, s.node,
				strings.Join(figures, "; "))
		}
	}
	return Unmet{}
}

// hasCurrentView reports whether this view knows which peers are current: a follower reports all
// others as "not current".
func (s *Stream) hasCurrentView() bool {
	for _, p := range s.Peers {
		if p.Name == s.Leader {
			return false // the leader lists the others only
		}
	}
	return true
}
