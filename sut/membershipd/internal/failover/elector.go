package failover

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file has the loop that drives failover. Each round surveys the node's Raft groups, polls the peers once
// for all groups without a leader, and then campaigns, postpones or waits in each of those groups. A round also
// makes this node step down in the groups in which it has lost its quorum.
//
// A member is this node's part in one Raft group. The view lists the other nodes that the failure detector has not
// given up on (detector.go); a node in it may be silent, and a node outside it is lost. A pre-vote asks the members of
// a group for ballots, which say whether they hear a leader, and changes no Raft state (prevote.go).
//
// So that votes do not split, the members that could win campaign in a fixed order. Each waits one turn, the time
// allowed for one election, for every member ahead of it (election.go).

const (
	minRoundInterval    = 2 * time.Millisecond
	maxCampaigns        = 64          // concurrent campaigns; each syncs several writes on every member
	newGroupGracePeriod = time.Second // nats-server itself makes one member of a new group campaign
)

// An elector runs the pre-votes and campaigns for all Raft groups of a node.
type elector struct {
	Config
	self        string // this node's ID
	raft        *seam.Raft
	detector    *detector
	workarounds *workaround.Set

	elections      map[server.RaftNode]*election
	catchupRetries catchupRetries
	conflictSignal tick.Signal // signalled when a follower's log may conflict with its leader's log
	lastEventAt    time.Time   // when a route last changed, a leader went missing or a campaign began
}

// run performs a round at every tick. After an event it performs additional rounds, at growing intervals.
func (e *elector) run(ctx context.Context, ticks tick.Signal) {
	for v := e.detector.refresh(); ; {
		e.round(ctx, v)
		var soon <-chan time.Time
		// Pause for a third of the time since the event, until the regular ticks are frequent enough.
		if pause := minRoundInterval + time.Since(e.lastEventAt)/3; pause < tickInterval {
			soon = time.After(pause)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			v = e.detector.cachedView()
		case <-soon:
			v = e.detector.refresh()
		case <-e.RouteChanged:
			v = e.detector.refresh()
			e.lastEventAt = time.Now()
		}
	}
}

// round surveys all groups, and acts on a pre-vote in each group that has no leader.
func (e *elector) round(ctx context.Context, v peerView) {
	began := time.Now()
	previousCount := len(e.elections)
	leaderless := e.survey(v)
	if len(leaderless) == 0 {
		return
	}
	answers := e.poll(ctx, v.withoutSilent(), leaderless)
	now := time.Now()
	// The poll's duration reflects both the network and the load, so the length of a turn grows with it.
	turnDuration := minTurnDuration + roundTrips*now.Sub(began)
	freeSlots := maxCampaigns - e.campaignsSince(now.Add(-turnDuration))
	started := 0
	queueIsDraining := previousCount > maxCampaigns && len(e.elections) < previousCount
	for _, el := range leaderless {
		// With more elections than maxCampaigns, the member whose turn it is may not have reached this group yet. Restart
		// this member's wait while elections are still completing, so that it does not campaign ahead of that member.
		if queueIsDraining {
			el.waitingSince = now
		}
		p, allAnswered := e.tally(el, v, answers)
		switch el.next(now, e.self, p, turnDuration) {
		case campaign: // unless too many campaigns are running
			if started >= freeSlots {
				continue
			}
			if e.Leadership.CampaignNow(e.raft, el.node, el.status, leadership.NoLeader) {
				el.recordCampaign(now)
				started++
			}
		case postpone:
			// Postpone only if every polled member has answered, and only in a follower that has a log. In all other cases
			// nats-server's own timer applies.
			if allAnswered && el.status.State == server.Follower && el.status.LastIndex > 0 {
				e.raft.PostponeElection(el.node, el.status, now.Sub(el.quorumSeenAt))
			}
		case yield: // another node should win (see mustYieldToOutsider), so postpone unconditionally
			e.raft.PostponeElection(el.node, el.status, now.Sub(el.quorumSeenAt))
		case wait:
		}
	}
	if started > 0 {
		e.lastEventAt = now
	}
}

// campaignsSince counts the undecided campaigns that began after the given time.
func (e *elector) campaignsSince(after time.Time) (n int) {
	for _, el := range e.elections {
		if el.lastAttemptAt.After(after) {
			n++
		}
	}
	return n
}

// survey updates e.elections and returns the groups whose leader is missing, most urgent first. It also looks
// after the groups that have a leader.
func (e *elector) survey(v peerView) (leaderless []*election) {
	elections := map[server.RaftNode]*election{}
	answering := v.withoutSilent()
	for _, node := range e.raft.Groups() {
		el := e.elections[node]
		switch s, ok := e.raft.Status(node); {
		case !ok: // the member is locked; keep its election for the next round
			if el != nil {
				elections[node] = el
			}
		case s.State == server.Leader && !node.Leader() && el != nil && time.Since(el.lastAttemptAt) < maxTimeout:
			// This member has won, but serves only once its first entry is committed. A follower that had to catch
			// up confirms that entry only in reply to a heartbeat, and the first regular heartbeat is a second away.
			e.raft.Heartbeat(node)
			elections[node] = el
		case s.State == server.Leader:
			e.checkQuorum(node, s, v)
		case s.State == server.Closed:
		case v.hasLiveLeader(s) && v[s.Leader].silent:
			// The election timer runs from the group's last heartbeat, and could expire before the leader is
			// lost.
			e.raft.ResetElectionTimer(node, s)
		case v.hasLiveLeader(s) && !s.Eligible && !s.CatchingUp && s.LeaderSilent():
			// The leader's node is up, but may have left the group. This member has no election timer, so it
			// would follow that leader forever and refuse every pre-vote. PostponeElection makes it forget the leader.
			const timeWithoutQuorum = 0
			e.raft.PostponeElection(node, s, timeWithoutQuorum)
		case v.hasLiveLeader(s):
			e.speedUpCatchup(node, s, answering)
		case s.LastIndex == 0 && time.Since(node.Created()) < newGroupGracePeriod: // nats-server elects its first leader
		default:
			if el == nil {
				e.lastEventAt = time.Now()
				el = &election{node: node, startedAt: e.lastEventAt, quorumSeenAt: e.lastEventAt}
			}
			el.status = s
			elections[node] = el
			leaderless = append(leaderless, el)
		}
	}
	e.elections = elections
	slices.SortFunc(leaderless, func(a, b *election) int {
		return cmp.Or(cmp.Compare(urgency[b.status.Account], urgency[a.status.Account]),
			cmp.Compare(b.node.Group(), a.node.Group()))
	})
	return leaderless
}

// urgency ranks groups by account: the meta group first, then the control plane's groups, then all others.
var urgency = map[string]int{streams.AccountSystem: 2, streams.AccountControl: 1}

// checkQuorum makes a leader step down if the members that it has lost could elect another leader. It would
// otherwise keep answering reads alongside its successor for 10 to 20 s.
func (e *elector) checkQuorum(node server.RaftNode, s seam.RaftStatus, v peerView) {
	// The meta leader places new consumers on nodes that are not behind, so mark silent and lost nodes as
	// behind.
	if node.Group() == streams.MetaGroup {
		for _, id := range v.withoutSilent().lostMembers(e.self, s.Members) {
			e.raft.ForgetProgress(node, s, id)
		}
	}
	if lostHaveQuorum(s, len(v.lostMembers(e.self, s.Members))) {
		e.Leadership.StepDownNow(e.raft, node, s, leadership.QuorumLost)
	}
}

// lostHaveQuorum reports whether the lost members form a quorum and the remaining members do not. That is never the
// case in a group of two, or while nats-server's RescueQuorum has lowered the quorum enough for the remaining members
// to reach it.
func lostHaveQuorum(s seam.RaftStatus, lost int) bool {
	return lost >= s.Quorum && len(s.Members)-lost < s.Quorum
}

// tally builds one group's pre-vote from the answers to a poll. allAnswered reports whether every polled member
// answered.
func (e *elector) tally(el *election, v peerView, answers map[string]ballots) (p prevote, allAnswered bool) {
	p = prevote{group: el.node.Group(), size: el.status.Size, quorum: el.status.Quorum,
		ballots: map[string]ballot{e.self: newBallot(e.self, el.status, v)}}
	allAnswered = true
	for id, answer := range answers {
		if !isMember(id, el.status) {
			continue
		}
		b, runs := answer[p.group]
		if !runs { // the node has not replied, or has not started the group yet
			b = ballot{Busy: true}
		}
		p.ballots[id] = b
		allAnswered = allAnswered && answer != nil
	}
	if mayHaveUnknownMembers(p.group, el.status) {
		p.yieldToOutsider = e.mustYieldToOutsider(p, el.status, v, answers)
	}
	return p, allAnswered
}

// mustYieldToOutsider reports whether this member should leave the election to an outsider: a node that runs the
// group, but is missing from s.Members, and may have the only complete log.
func (e *elector) mustYieldToOutsider(p prevote, s seam.RaftStatus, v peerView, answers map[string]ballots) bool {
	// Search the whole view, because silent nodes are not polled. A member with an empty log waits for every node
	// that has not replied until that node is lost, since the node may only be paused.
	for id := range v {
		if isMember(id, s) {
			continue
		}
		answer := answers[id]
		mayBeOutsider := answer == nil && s.LastIndex == 0
		if mayBeOutsider || p.outsiderPrecedes(id, answer[p.group], e.self) {
			return true
		}
	}
	return false
}
