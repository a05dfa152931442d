package failover

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	minPause     = 2 * time.Millisecond // between two rounds
	maxCampaigns = 64                   // at a time: each syncs several writes on every member
	newGroupFor  = time.Second          // nats-server itself lets one member of a new group campaign
)

// elector goes through the node's groups in rounds.
type elector struct {
	Config
	self        string // node id
	raft        *seam.Raft
	detector    *detector
	workarounds *workaround.Set

	elections map[server.RaftNode]*election
	catchups  catchups
	conflicts tick.Signal // a follower's log may conflict with that of its leader
	event     time.Time   // the latest reason to hurry
}

// run makes a round at each tick. After an event it makes more of them, at growing intervals.
func (e *elector) run(ctx context.Context, ticks tick.Signal) {
	for v := e.detector.look(); ; {
		e.round(ctx, v)
		var soon <-chan time.Time
		if pause := minPause + time.Since(e.event)/3; pause < tickInterval {
			soon = time.After(pause)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			v = e.detector.latest()
		case <-soon:
			v = e.detector.look()
		case <-e.Wake:
			v, e.event = e.detector.look(), time.Now()
		}
	}
}

func (e *elector) round(ctx context.Context, v view) {
	began, before := time.Now(), len(e.elections)
	open := e.survey(v)
	if len(open) == 0 {
		return
	}
	answers := e.poll(ctx, v.answering(), open)
	now := time.Now()
	turn := minTurn + roundTrips*now.Sub(began) // the poll has measured both the network and the load
	room, started := maxCampaigns-e.campaigns(now.Add(-turn)), 0
	queueMoves := before > maxCampaigns && len(e.elections) < before
	for _, el := range open {
		if queueMoves { // the member whose turn it is may not have come to this group yet
			el.waiting = now
		}
		p, complete := e.tally(el, v, answers)
		switch el.next(now, e.self, p, turn) {
		case campaign:
			if started >= room {
				continue
			}
			if e.Leadership.CampaignNow(e.raft, el.node, el.status, leadership.NoLeader) {
				el.campaigned(now)
				started++
			}
		case postpone:
			if complete && el.status.State == server.Follower && el.status.LastIndex > 0 {
				e.raft.Postpone(el.node, el.status, now.Sub(el.quorum))
			}
		case yield:
			e.raft.Postpone(el.node, el.status, now.Sub(el.quorum))
		case wait:
		}
	}
	if started > 0 {
		e.event = now
	}
}

// campaigns counts the undecided campaigns that began after a time.
func (e *elector) campaigns(after time.Time) (n int) {
	for _, el := range e.elections {
		if el.last.After(after) {
			n++
		}
	}
	return n
}

// survey returns the groups whose leader this node misses, the most urgent first. It also checks the
// groups that this node leads.
func (e *elector) survey(v view) (open []*election) {
	elections, answering := map[server.RaftNode]*election{}, v.answering()
	for _, node := range e.raft.Groups() {
		el := e.elections[node]
		switch s, ok := e.raft.Status(node); {
		case !ok:
			if el != nil {
				elections[node] = el
			}
		case s.State == server.Leader && !node.Leader() && el != nil && time.Since(el.last) < maxTimeout:
			// It has won, and serves once its first entry is committed. A follower that had to catch up
			// confirms that entry only in its answer to a heartbeat, and the first one is a second away.
			e.raft.Heartbeat(node)
			elections[node] = el
		case s.State == server.Leader:
			e.checkQuorum(node, s, v)
		case s.State == server.Closed:
		case v.follows(s) && v[s.Leader].silent:
			// The timer runs from the group's last heartbeat, and could expire before the leader is lost.
			e.raft.KeepFollowing(node, s)
		case v.follows(s) && !s.Eligible && !s.Catching && s.LeaderSilent():
			// The leader's node is up, but may have left the group. Without an election timer, this member would
			// wait for it for ever, and refuse every pre-vote.
			e.raft.Postpone(node, s, 0)
		case v.follows(s):
			e.hastenCatchup(node, s, answering)
		case s.LastIndex == 0 && time.Since(node.Created()) < newGroupFor:
		default:
			if el == nil {
				e.event = time.Now()
				el = &election{node: node, began: e.event, quorum: e.event}
			}
			el.status, elections[node], open = s, el, append(open, el)
		}
	}
	e.elections = elections
	slices.SortFunc(open, func(a, b *election) int {
		return cmp.Or(cmp.Compare(urgency[b.status.Account], urgency[a.status.Account]),
			cmp.Compare(b.node.Group(), a.node.Group()))
	})
	return open
}

// urgency puts the meta group first, then the control plane.
var urgency = map[string]int{streams.AccountSystem: 2, streams.AccountControl: 1}

// checkQuorum makes a leader step down if the members that it has lost can elect another one. It
// would otherwise answer reads beside its successor for 10 to 20 s.
func (e *elector) checkQuorum(node server.RaftNode, s seam.RaftStatus, v view) {
	if node.Group() == streams.MetaGroup { // it places new consumers on nodes that are not behind
		for _, id := range v.answering().lost(e.self, s.Members) {
			e.raft.ForgetProgress(node, s, id)
		}
	}
	if outvoted(s, len(v.lost(e.self, s.Members))) {
		e.Leadership.StepDownNow(e.raft, node, s, leadership.QuorumLost)
	}
}

// outvoted is false in a group of two, and while a rescue has lowered the quorum.
func outvoted(s seam.RaftStatus, lost int) bool {
	return lost >= s.Quorum && len(s.Members)-lost < s.Quorum
}

// tally collects a group's ballots. They are complete if every member has answered that was asked.
func (e *elector) tally(el *election, v view, answers map[string]ballots) (p prevote, complete bool) {
	p = prevote{group: el.node.Group(), size: el.status.Size, quorum: el.status.Quorum,
		ballots: map[string]ballot{e.self: newBallot(e.self, el.status, v)}}
	complete = true
	for id, answer := range answers {
		if !isMember(id, el.status) {
			continue
		}
		b, runs := answer[p.group]
		if !runs {
			b = ballot{Busy: true}
		}
		p.ballots[id], complete = b, complete && answer != nil
	}
	for id, answer := range answers {
		if !isMember(id, el.status) && mayMissMembers(p.group, el.status) {
			p.outsider = p.outsider || p.precedes(id, answer[p.group], e.self) ||
				answer == nil && el.status.LastIndex == 0
		}
	}
	return p, complete
}
