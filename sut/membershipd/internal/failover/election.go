package failover

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	minTurn       = 300 * time.Millisecond // for two synced writes on a busy disk
	promptTurns   = 4                      // nats-server campaigns within 0.8 s of a vote that it refused
	quickAttempts = 3                      // each later one waits twice as long
	// maxPostponed is how long a member in a minority keeps its term, so that it deposes no leader when it returns.
	maxPostponed = time.Minute
	// maxHandover is how long a leader behind a broken link has for its handover. A passive or older node makes
	// none. nats-server's own elections then find a leader that both ends reach.
	maxHandover = 2 * time.Second
	// maxYielded is how long members that could elect a leader wait for an outsider. That one may never win: it
	// can need the votes of all members that it knows.
	maxYielded = 30 * time.Second
)

// election follows a group from the moment at which this node misses its leader.
type election struct {
	node   server.RaftNode
	status seam.RaftStatus
	began  time.Time
	quorum time.Time // when a quorum last answered
	able   time.Time // since when this member could win, but for an outsider

	terms    [2]uint64 // this member's, and the highest
	waiting  time.Time // since when the pre-vote succeeds in these terms
	pending  bool      // this member has campaigned, and its term does not show it yet
	attempts int
	last     time.Time // of an attempt
}

type action int

const (
	wait action = iota
	postpone
	yield // postpone, whatever the other members say
	campaign
)

// next returns what to do after a pre-vote. A turn is the time that one election may take.
func (e *election) next(now time.Time, self string, p prevote, turn time.Duration) action {
	patience := maxPostponed
	if len(p.ballots) >= p.quorum {
		e.quorum, patience = now, maxHandover
	}
	outcome, turns := p.decide(self)
	if e.yields(now, p, outcome) {
		e.waiting = time.Time{}
		return yield
	}
	if outcome == refused || outcome == abstain {
		e.waiting = time.Time{}
		// A short timer, as after a transfer of the leadership, expires within the first tick.
		if age := now.Sub(e.began); outcome == refused && age >= tickInterval && age < patience {
			return postpone
		}
		return wait
	}
	if terms := [2]uint64{p.ballots[self].Term, p.term()}; terms != e.terms {
		e.terms, e.waiting, e.pending = terms, now, false
	}
	if e.waiting.IsZero() {
		e.waiting = now
	}
	if outcome == prompt && e.attempts > 0 {
		turns += promptTurns
	}
	if e.pending || e.attempts >= quickAttempts {
		turns++
	}
	if now.Sub(e.waiting) < time.Duration(turns)*turn<<max(e.attempts-quickAttempts+1, 0) {
		return wait
	}
	return campaign
}

// yields reports whether a member leaves the election to an outsider. Members that have lost their logs would elect
// it against the only complete one.
func (e *election) yields(now time.Time, p prevote, o outcome) bool {
	switch {
	case len(p.ballots) < p.size:
		e.able = time.Time{}
	case p.outsider && o == stand && e.able.IsZero():
		e.able = now
	}
	return p.outsider && (e.able.IsZero() || now.Sub(e.able) < maxYielded)
}

func (e *election) campaigned(now time.Time) {
	e.waiting, e.last, e.pending = now, now, true
	e.attempts++
}
