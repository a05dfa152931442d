package checkup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

var streamChecks = slices.Concat(groupChecks, replicaChecks, consumerChecks, retentionChecks, subjectChecks,
	originChecks, messageChecks)

var groupChecks = []check{
	{
		id: "no-leader", needs: accountAccess, mayBeTransient: true, judge: noLeader,
		severity: Critical, problem: "Streams or consumers have no leader: clients cannot use them",
		fix: "wait ten seconds for an election to finish; if there is still no leader, " +
			"start the servers that hold the replicas",
	},
	{
		id: "group-split", needs: serversAccess, mayBeTransient: true,
		judge:    ofGroups(twoLeaders, orphanedReplica, absentReplica, membersDiffer),
		severity: Critical, problem: "Servers disagree about the leader or the members of a stream or consumer",
	},
	{
		id: "group-size", needs: accountAccess, mayBeTransient: true,
		judge:    ofGroups(wrongSize),
		severity: Warning, problem: "Streams or consumers do not have the configured number of replicas",
	},
	{
		id: "config-differs", needs: serversAccess, mayBeTransient: true,
		judge:    ofGroups(configsDiffer),
		severity: Critical, problem: "Replicas have different configurations: behaviour can change when the leader changes",
	},
}

// leaderless reports whether a group has no leader that can act. A leader that lost its majority
// still calls itself one for a while.
func (s *snapshot) leaderless(g *raftGroup) bool {
	if g == nil || g.Leader == "" || s.Access < serversAccess {
		return g != nil && g.Leader == ""
	}
	if g.peer(g.Leader) != nil {
		return s.lost(g.Leader) // a follower does not hear of the other followers
	}
	members := len(g.Peers) + 1
	alive := members
	for _, p := range g.Peers {
		if s.gone(p) {
			alive--
		}
	}
	return s.lost(g.Leader) || alive < members/2+1
}

// noLeader needs both looks: a group also has no leader while it is created or deleted.
func noLeader(s *snapshot) []Finding {
	var f Finding
	before := cmp.Or(s.before, s)
	for i := range s.Streams {
		st := &s.Streams[i]
		was := before.find(st.key())
		if was == nil {
			continue
		}
		if s.leaderless(st.Group) && before.leaderless(was.Group) {
			f.addEvidence("stream "+s.label(st), st.asset())
			continue
		}
		earlier := map[string]bool{}
		for _, c := range was.Consumers {
			earlier[c.Name] = before.leaderless(c.Group)
		}
		for _, c := range st.Consumers {
			if asset := st.asset(); earlier[c.Name] && s.leaderless(c.Group) {
				asset.Consumer = c.Name
				f.addEvidence("consumer "+c.Name+" of "+s.label(st), asset)
			}
		}
	}
	return withEvidence(f)
}

// membership is what the servers say about the Raft group of a stream or consumer at one look.
type membership struct {
	consumer string
	group    *raftGroup // in the leader's words
	replicas int        // as configured; 0 if the server chooses
	holders  []holder
	told     []string // the servers that would have listed a replica
}

// holder is a server with a replica.
type holder struct {
	node   string
	group  *raftGroup
	config any // a pointer to the stream's or the consumer's
}

// ofGroups makes a check of invariants of memberships. A violation counts if it is the same at both
// looks.
func ofGroups(invariants ...func(membership) []violation) func(*snapshot) []Finding {
	at := func(s *snapshot, st *stream) (out []violation) {
		for _, m := range s.memberships(st) {
			if m.group == nil || m.group.Desired.young(st.Now) || !s.reportedByLeader(m.group) {
				continue
			}
			for _, bad := range firstViolated(m, invariants) {
				bad.consumer = m.consumer
				out = append(out, bad)
			}
		}
		return out
	}
	return forEachStream(func(v streamView) []violation {
		now := at(v.snap, v.stream)
		if len(now) == 0 {
			return nil
		}
		return recurringViolations(at(cmp.Or(v.snap.before, v.snap), v.was), now)
	})
}

// young reports whether the members may still be setting up their replicas. m may be nil.
func (m *migration) young(now timestamp) bool {
	return m != nil && (m.Began == 0 || now.since(m.Began) < time.Minute)
}

// recurringViolations keeps the violations of the later look that the earlier one had too.
func recurringViolations(earlier, later []violation) []violation {
	seen := map[violation]bool{}
	for _, bad := range earlier {
		seen[bad] = true
	}
	return slices.DeleteFunc(later, func(bad violation) bool { return !seen[bad] })
}

func (s *snapshot) memberships(st *stream) []membership {
	own := membership{group: st.Group, replicas: st.Config.Replicas}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.JS != nil && n.Failed["jsz"] == nil && n.Realm == st.Realm && len(st.ReportedReplicas) > 0 {
			own.told = append(own.told, n.Name)
		}
	}
	var nodes []string
	for _, r := range st.ReportedReplicas {
		own.holders, nodes = append(own.holders, holder{r.Node, r.Group, r.Config}), append(nodes, r.Node)
	}
	all := []membership{own}
	for i := range st.Consumers {
		c := &st.Consumers[i]
		m := membership{consumer: c.Name, group: c.Group, replicas: c.Config.Replicas, told: nodes}
		if m.replicas == 0 && c.Config.Durable != "" {
			m.replicas = len(st.Group.members())
		}
		for _, r := range st.ReportedReplicas {
			if held := r.consumer(c.Name); held != nil {
				m.holders = append(m.holders, holder{r.Node, held.Group, &held.Config})
			}
		}
		if len(m.holders) == 0 {
			m.told = nil // only the account has listed it
		}
		all = append(all, m)
	}
	return all
}

// members lists the leader, its peers and more, in order.
func (g *raftGroup) members(more ...string) []string {
	if g == nil || g.Leader == "" {
		return nil
	}
	for _, p := range g.Peers {
		more = append(more, p.Name)
	}
	return sortedUnique(append(more, g.Leader))
}

const fixRestart = "back up the store of SERVER, then restart that server while all others are healthy, so that it " +
	"reloads its stream and consumer assignments"

func twoLeaders(m membership) []violation {
	for _, h := range m.holders {
		// a replica that has no Raft node calls itself the leader too
		if h.node != m.group.Leader && isLeader(h.group, h.node) {
			odd := h.node
			if len(h.group.Peers) > len(m.group.Peers) {
				odd = m.group.Leader
			}
			return withServer(odd, newViolations(fixRestart, "both %s and %s claim to be the leader", h.node, m.group.Leader))
		}
	}
	return nil
}

func orphanedReplica(m membership) []violation {
	for _, h := range m.holders {
		if h.node != m.group.Leader && m.group.peer(h.node) == nil {
			return asWarnings(withServer(h.node,
				newViolations(fixRestart, "%s has a replica, but the members are %s",
					h.node, list(m.group.members()))))
		}
		if h.group != nil && h.group.Raft != m.group.Raft && h.group.Raft != "" && m.group.Raft != "" {
			return withServer(h.node, newViolations(fixRestart, "%s is in the Raft group %s, but the leader is in %s",
				h.node, h.group.Raft, m.group.Raft))
		}
	}
	return nil
}

func absentReplica(m membership) []violation {
	for _, p := range m.group.Peers {
		held := slices.ContainsFunc(m.holders, func(h holder) bool { return h.node == p.Name })
		if !held && slices.Contains(m.told, p.Name) {
			return withServer(p.Name, newViolations("unless the server is still starting, "+fixRestart,
				"%s is a member, but has no replica", p.Name))
		}
	}
	return nil
}

// membersDiffer counts, because a server may not know the names of members that are down.
func membersDiffer(m membership) []violation {
	for _, h := range m.holders {
		if h.group != nil && h.group.Leader == m.group.Leader && len(h.group.Peers) != len(m.group.Peers) {
			return asWarnings(withServer(h.node,
				newViolations(fixRestart, "the members are %s according to %s, but %s according to the leader",
					list(h.group.members(h.node)), h.node, list(m.group.members()))))
		}
	}
	return nil
}

func wrongSize(m membership) []violation {
	if d := m.group.Desired; d != nil {
		return newViolations("check that the new replicas are catching up: `nats stream info STREAM`",
			"scaling or moving has been in progress since %v", d.Began)
	}
	if m.replicas == 0 || len(m.group.Peers)+1 == m.replicas {
		return nil
	}
	return newViolations("unless it is being moved, check that enough servers match its placement: "+
		"`nats stream info STREAM`",
		"configured for %s, but runs on %s", count(m.replicas, "replica", "replicas"), list(m.group.members()))
}

func configsDiffer(m membership) []violation {
	at := slices.IndexFunc(m.holders, func(h holder) bool { return h.node == m.group.Leader })
	for _, h := range m.holders {
		if at < 0 || reflect.DeepEqual(h.config, m.holders[at].config) {
			continue
		}
		if settings := differentSettings(h, m.holders[at]); len(settings) > 0 {
			fix := "apply the intended configuration again: `nats stream edit STREAM`"
			if m.consumer != "" {
				fix = "apply the intended configuration again: `nats consumer edit STREAM CONSUMER`"
			}
			return newViolations(fix, "%s", strings.Join(settings, "; "))
		}
	}
	return nil
}

func differentSettings(a, b holder) (out []string) {
	x, y := reflect.ValueOf(a.config).Elem(), reflect.ValueOf(b.config).Elem()
	for i := range x.NumField() {
		if one, other := settingText(x.Field(i)), settingText(y.Field(i)); one != other {
			name := x.Type().Field(i).Tag.Get("json")
			out = append(out, fmt.Sprintf("%s is %s on %s and %s on %s", name, one, a.node, other, b.node))
		}
	}
	return out
}

// settingText has one word for the ways in which releases say that a setting is off.
func settingText(v reflect.Value) string {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v.Interface()) // it was read from JSON
	text := strings.TrimSpace(b.String())
	if v.IsZero() || slices.Contains([]string{"-1", "[]", `"none"`, `"default"`}, text) {
		return "unset"
	}
	if s, ok := v.Interface().(fmt.Stringer); ok {
		return s.String()
	}
	return text
}
