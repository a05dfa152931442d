package failover

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file decides when a member acts on the outcome of a pre-vote.
//
// A member that could win does not always campaign at once. It waits one turn for each member ahead of it in
// the order (see prevote.go), so that votes do not split, and backs off exponentially after repeated attempts.
// A member that finds no quorum for an election postpones its election timer for a limited time.
//
// A member is a node's part in one Raft group. A pre-vote asks the members whether this member would win an election;
// their answers are ballots. A turn is the time allowed for one election.
//
// Two kinds of node change the timing. A passive member takes no part in pre-votes; see promptTurns. An outsider runs
// the group, but is missing from this member's member list; see election.yields.

const (
	// minTurnDuration is the shortest turn. It allows for two synced writes on a busy disk.
	minTurnDuration = 300 * time.Millisecond
	// promptTurns is how many extra turns this member waits after it has prompted a passive member. If only a passive
	// member can win, this member campaigns just to be refused: nats-server campaigns within 0.8 s of refusing a vote.
	promptTurns = 4
	// quickAttempts is the number of campaigns without backoff. Each later campaign waits twice as long.
	quickAttempts = 3
	// postponeTimeout is how long a member in a minority postpones its election timer. It thereby keeps its term,
	// and does not depose the leader when it returns.
	postponeTimeout = time.Minute
	// handoverTimeout replaces postponeTimeout when a quorum answers but still hears the leader, as with a broken
	// link. It is the time that the leader gets for a handover. A passive or older node makes no handover;
	// nats-server's own elections then find a leader that both ends can reach.
	handoverTimeout = 2 * time.Second
	// outsiderTimeout is how long members that could elect a leader wait for an outsider. The outsider may never win,
	// because it can need the votes of all members that it knows.
	outsiderTimeout = 30 * time.Second
)

// An election is this node's state for one group, from the moment at which the group's leader goes missing.
//
// For example, with turns of 300ms, for a member that would win and is second in the order:
//
//	  0ms   the leader is lost, and a quorum answers the pre-vote   sets startedAt, quorumSeenAt, waitingSince
//	300ms   the first member has not campaigned, so this one does   sets lastAttemptAt, waitingSince, campaignPending
//	310ms   a pre-vote shows the new term, but no leader yet        sets terms, waitingSince; clears campaignPending
type election struct {
	node          server.RaftNode
	status        seam.RaftStatus
	startedAt     time.Time
	quorumSeenAt  time.Time // when a quorum last answered
	couldWinSince time.Time // since when only an outsider has kept this member from campaigning, or zero

	terms           termPair  // as of the latest pre-vote; a change restarts the wait
	waitingSince    time.Time // when this member began to wait for its turn, or zero
	campaignPending bool      // this member has campaigned, but the terms do not show it yet
	attempts        int       // the number of this member's campaigns
	lastAttemptAt   time.Time
}

// A termPair holds this member's Raft term and the highest term in any ballot.
type termPair struct{ own, highest uint64 }

// An action is what a member does after a pre-vote.
type action int

const (
	wait     action = iota // do nothing, and leave nats-server's election timer running
	postpone               // restart the election timer, if this is a follower with a log and all polled members answered
	yield                  // restart the election timer in any case, to let an outsider win
	campaign               // start an election now
)

// next returns what this member should do after a pre-vote, and updates e with the result.
func (e *election) next(now time.Time, self string, p prevote, turnDuration time.Duration) action {
	postponeLimit := postponeTimeout
	if len(p.ballots) >= p.quorum {
		e.quorumSeenAt = now
		postponeLimit = handoverTimeout
	}
	outcome, turnsAhead := p.decide(self)
	switch {
	case e.yields(now, p, outcome):
		e.waitingSince = time.Time{}
		return yield
	case outcome == abstain: // a quorum lacks a leader, but this member should not campaign
		e.waitingSince = time.Time{}
		return wait
	case outcome == noElectionQuorum: // fewer than a quorum report that they lack a leader
		e.waitingSince = time.Time{}
		// Do not postpone during the first tick, so that a deliberately short timer, as after a leadership
		// transfer, can still expire.
		if age := now.Sub(e.startedAt); age >= tickInterval && age < postponeLimit {
			return postpone
		}
		return wait
	}
	// This member would win (wouldWin), or only a passive member would (promptPassive). A new term means that some
	// member has campaigned, so the wait starts over to let that election finish.
	terms := termPair{own: p.ballots[self].Term, highest: p.highestTerm()}
	if terms != e.terms {
		e.terms = terms
		e.waitingSince = now
		e.campaignPending = false
	}
	if e.waitingSince.IsZero() {
		e.waitingSince = now
	}
	if now.Sub(e.waitingSince) < e.campaignDelay(outcome, turnsAhead, turnDuration) {
		return wait
	}
	return campaign
}

// campaignDelay returns how long after e.waitingSince this member may campaign. turns is the number of turns that
// the pre-vote tells it to wait.
func (e *election) campaignDelay(result outcome, turns int, turnDuration time.Duration) time.Duration {
	if result == promptPassive && e.attempts > 0 {
		turns += promptTurns
	}
	// Allow a turn for a campaign that has not shown yet. After quickAttempts, the extra turn also gives the backoff
	// something to double for a member that is first in the order.
	if e.campaignPending || e.attempts >= quickAttempts {
		turns++
	}
	doublings := max(e.attempts-quickAttempts+1, 0)
	return (time.Duration(turns) * turnDuration) << doublings
}

// yields reports whether this member should leave the election to an outsider. Otherwise, members that have
// lost their logs could elect one of themselves, although the outsider has the only complete log.
func (e *election) yields(now time.Time, p prevote, result outcome) bool {
	// The limit outsiderTimeout runs only while all members answer, from the moment at which this member would win.
	// p.yieldToOutsider says that the pre-vote has found an outsider with precedence.
	switch {
	case len(p.ballots) < p.size: // some member has not answered
		e.couldWinSince = time.Time{}
	case p.yieldToOutsider && result == wouldWin && e.couldWinSince.IsZero():
		e.couldWinSince = now
	}
	return p.yieldToOutsider && (e.couldWinSince.IsZero() || now.Sub(e.couldWinSince) < outsiderTimeout)
}

func (e *election) recordCampaign(now time.Time) {
	e.waitingSince = now
	e.lastAttemptAt = now
	e.campaignPending = true
	e.attempts++
}
