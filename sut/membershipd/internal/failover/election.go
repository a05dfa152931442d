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

const (
	// minTurn is the shortest turn. It allows for two synced writes on a busy disk.
	minTurn = 300 * time.Millisecond
	// promptTurns is how many extra turns a prompted passive member gets. nats-server campaigns within 0.8 s of
	// refusing a vote.
	promptTurns = 4
	// quickAttempts is the number of campaigns without backoff. Each later campaign waits twice as long.
	quickAttempts = 3
	// maxPostponed is how long a member in a minority postpones its election timer. It thereby keeps its term,
	// and does not depose the leader when it returns.
	maxPostponed = time.Minute
	// maxHandover replaces maxPostponed when a quorum answers but still hears the leader, as with a broken
	// link. It is the time that the leader gets for a handover. A passive or older node makes no handover;
	// nats-server's own elections then find a leader that both ends can reach.
	maxHandover = 2 * time.Second
	// maxYielded is how long members that could elect a leader wait for an outsider. The outsider may never
	// win, because it can need the votes of all members that it knows.
	maxYielded = 30 * time.Second
)

// An election is this node's state for one group, from the moment at which the group's leader goes missing.
type election struct {
	node          server.RaftNode
	status        seam.RaftStatus
	startedAt     time.Time
	quorumSeenAt  time.Time // when a quorum last answered
	couldWinSince time.Time // since when only an outsider has kept this member from campaigning, or zero

	terms         [2]uint64 // this member's term and the highest term; a change restarts the wait
	waitingSince  time.Time // when this member began to wait for its turn, or zero
	pending       bool      // this member has campaigned, but the terms do not show it yet
	attempts      int
	lastAttemptAt time.Time
}

type action int

const (
	wait     action = iota // do nothing, and leave nats-server's election timer running
	postpone               // restart the election timer, if the ballots are complete
	yield                  // restart the election timer in any case, to let an outsider win
	campaign               // start an election now
)

// next returns what this member should do after a pre-vote. turn is the time that one election may take.
func (e *election) next(now time.Time, self string, p prevote, turn time.Duration) action {
	postponeLimit := maxPostponed
	if len(p.ballots) >= p.quorum {
		e.quorumSeenAt = now
		postponeLimit = maxHandover
	}
	outcome, turns := p.decide(self)
	if e.yields(now, p, outcome) {
		e.waitingSince = time.Time{}
		return yield
	}
	if outcome == refused || outcome == abstain {
		e.waitingSince = time.Time{}
		// Do not postpone during the first tick, so that a deliberately short timer, as after a leadership
		// transfer, can still expire.
		if age := now.Sub(e.startedAt); outcome == refused && age >= tickInterval && age < postponeLimit {
			return postpone
		}
		return wait
	}
	if terms := [2]uint64{p.ballots[self].Term, p.highestTerm()}; terms != e.terms {
		e.terms = terms
		e.waitingSince = now
		e.pending = false
	}
	if e.waitingSince.IsZero() {
		e.waitingSince = now
	}
	if outcome == prompt && e.attempts > 0 {
		turns += promptTurns
	}
	if e.pending || e.attempts >= quickAttempts {
		turns++
	}
	doublings := max(e.attempts-quickAttempts+1, 0)
	delay := (time.Duration(turns) * turn) << doublings
	if now.Sub(e.waitingSince) < delay {
		return wait
	}
	return campaign
}

// yields reports whether this member should leave the election to an outsider. Otherwise, members that have
// lost their logs could elect one of themselves, although the outsider has the only complete log.
func (e *election) yields(now time.Time, p prevote, o outcome) bool {
	switch {
	case len(p.ballots) < p.size:
		e.couldWinSince = time.Time{}
	case p.yieldToOutsider && o == stand && e.couldWinSince.IsZero():
		e.couldWinSince = now
	}
	return p.yieldToOutsider && (e.couldWinSince.IsZero() || now.Sub(e.couldWinSince) < maxYielded)
}

func (e *election) recordCampaign(now time.Time) {
	e.waitingSince = now
	e.lastAttemptAt = now
	e.pending = true
	e.attempts++
}
