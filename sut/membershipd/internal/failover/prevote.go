package failover

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file evaluates a pre-vote. It does no I/O and reads no clock.
//
// An election is worthwhile only if a quorum of members hears no leader. Each of those members then works out
// from the ballots whether it would win, and its place in the order of candidates: the most up-to-date log goes
// first, and a hash breaks ties. Members that see the same ballots agree on the order, so their votes do not
// split.
//
// For example, a group of three loses its leader, and the survivors' logs end at indexes 9 and 8 of the same
// term. The member at 9 would get both votes, and campaigns at once. The member at 8 would get only its own
// vote, and abstains.
//
// A member is a node's part in one Raft group, and seam.RaftStatus is its state. A view lists the nodes that the
// failure detector has not lost (detector.go). A turn is the time allowed for one election. A passive node answers
// no pre-votes, so its ballot is derived from monitoring data (passive.go). An outsider is a node that runs the
// group, but is missing from this member's list of members.

// A ballot is a member's answer in a pre-vote. Nodes of different releases exchange it, so fields may only be
// added.
type ballot struct {
	Busy         bool   `json:"busy,omitempty"`   // waiting for its disk, or not running yet; no other field is set
	Leader       string `json:"leader,omitempty"` // the leader that it hears, or itself; "" consents to an election
	Term         uint64 `json:"term,omitempty"`
	Vote         string `json:"vote,omitempty"`
	Candidate    bool   `json:"candidate,omitempty"`
	LastTerm     uint64 `json:"last_term,omitempty"`
	LastIndex    uint64 `json:"last_index,omitempty"`
	Eligible     bool   `json:"eligible,omitempty"` // it will campaign when its turn comes
	HasMemberLog bool   `json:"holds,omitempty"`    // its log is not empty, and lists it as a member

	passive bool // derived by askPassive
}

func newBallot(self string, s seam.RaftStatus, v peerView) ballot {
	b := ballot{Term: s.Term, Vote: s.Vote, Candidate: s.State == server.Candidate, LastTerm: s.LastTerm,
		LastIndex: s.LastIndex, Eligible: s.Eligible && isMember(self, s),
		HasMemberLog: s.LastIndex > 0 && isMember(self, s)}
	if s.State == server.Leader || v.hasLiveLeader(s) {
		b.Leader = s.Leader
	}
	return b
}

// isMember reports whether a node's vote counts in a group. A new meta group knows only its size, so until it
// knows all its members, every node counts.
func isMember(id string, s seam.RaftStatus) bool {
	return len(s.Members) < s.Size || slices.Contains(s.Members, id)
}

// mayHaveUnknownMembers reports whether members can have been added to a group without this member knowing, and
// without any known member's log showing it. An in-memory replica that restarts keeps its member list but loses
// its log, and goes through earlier member lists while it catches up.
func mayHaveUnknownMembers(group string, s seam.RaftStatus) bool {
	return (s.InMemory || s.LastIndex == 0) && group != streams.MetaGroup
}

// compareLogs is positive if a has the more up-to-date log.
func compareLogs(a, b ballot) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

// A prevote holds the ballots of one group's members.
type prevote struct {
	group           string
	size, quorum    int
	ballots         map[string]ballot // by node ID, including this node's ballot
	yieldToOutsider bool              // an outsider has precedence; see outsiderPrecedes
}

// An outcome is the result of a pre-vote for one member.
type outcome int

const (
	noElectionQuorum outcome = iota // fewer than a quorum lack a leader, so an election could only do harm
	abstain                         // this member would not win, may not campaign, or the group has a leader
	wouldWin                        // this member would win
	promptPassive                   // only a passive member would win; campaign, so that it refuses and campaigns itself
)

// decide returns the outcome for a member, and the number of turns that the member should wait before it
// campaigns.
func (p prevote) decide(self string) (o outcome, turns int) {
	voters := p.voters()
	switch {
	case len(voters) < p.quorum:
		return noElectionQuorum, 0
	case p.hasLeader() || !p.ballots[self].Eligible:
		return abstain, 0
	case p.wins(self, voters):
		return wouldWin, p.turnsToWait(self, voters)
	}
	// This member would lose. It campaigns only to prompt a passive member, if no other member can win.
	o = abstain
	for _, id := range voters {
		switch b := p.ballots[id]; {
		case !p.wins(id, voters): // that member would lose too
		case b.Eligible: // that member will campaign by itself
			return abstain, 0
		case b.passive:
			o = promptPassive
		}
	}
	return o, p.turnsToWait(self, voters)
}

// outsiderPrecedes reports whether self should leave the election to the outsider id, whose ballot is b. That
// is the case if the outsider has a newer log, or is busy and so might have one.
//
// A member with a log does not wait while another member is lost, unless the outsider already leads: a new
// member cannot campaign before its addition is committed.
func (p prevote) outsiderPrecedes(id string, b ballot, self string) bool {
	own := p.ballots[self]
	newer := b.HasMemberLog && compareLogs(b, own) > 0
	if newer && b.Leader == id {
		return true
	}
	mayWait := own.LastIndex == 0 || len(p.ballots) == p.size
	return (newer || b.Busy) && mayWait
}

// highestTerm returns the highest term in any ballot.
func (p prevote) highestTerm() (term uint64) {
	for _, b := range p.ballots {
		term = max(term, b.Term)
	}
	return term
}

// hasLeader reports whether some member claims to be the leader in the highest term.
func (p prevote) hasLeader() bool {
	for id, b := range p.ballots {
		if b.Leader == id && b.Term == p.highestTerm() {
			return true
		}
	}
	return false
}

// voters returns the members that hear no leader, or follow one that has stepped down.
func (p prevote) voters() (ids []string) {
	for id, b := range p.ballots {
		leader, answered := p.ballots[b.Leader]
		// The leader's own ballot no longer names it as the leader, and is not from an earlier term.
		resigned := answered && !leader.Busy && leader.Leader != b.Leader && leader.Term >= b.Term
		if !b.Busy && (b.Leader == "" || resigned) {
			ids = append(ids, id)
		}
	}
	return ids
}

// wins reports whether candidate would win with the votes of voters. A member votes only for a log that is at
// least as up to date as its own. As in nats-server, the votes of members with empty logs count only if all
// members vote.
func (p prevote) wins(candidate string, voters []string) bool {
	votes, emptyLogVotes := 0, 0
	for _, id := range voters {
		switch b := p.ballots[id]; {
		case compareLogs(p.ballots[candidate], b) < 0: // it refuses its vote
		case b.LastIndex == 0:
			emptyLogVotes++
		default:
			votes++
		}
	}
	return votes >= p.quorum || votes+emptyLogVotes == p.size
}

// turnsToWait returns the number of voters that campaign before self, plus one if an election may be in
// progress. Voters are ordered by their logs. The tie-breaker differs between groups, so the survivors share a
// lost node's groups.
func (p prevote) turnsToWait(self string, voters []string) (turns int) {
	for _, id := range voters {
		b := p.ballots[id]
		order := compareLogs(b, p.ballots[self])
		aheadByLog := order > 0 && !b.passive
		aheadByTieBreak := order == 0 && b.Eligible && bytes.Compare(p.tieBreaker(id), p.tieBreaker(self)) > 0
		if aheadByLog || aheadByTieBreak {
			turns++
		}
	}
	if p.electionInProgress(voters) {
		turns++
	}
	return turns
}

func (p prevote) tieBreaker(id string) []byte {
	sum := sha256.Sum256([]byte(p.group + " " + id))
	return sum[:]
}

// electionInProgress reports whether an election may have begun that can still succeed. A split vote does not
// count.
func (p prevote) electionInProgress(voters []string) bool {
	term := p.highestTerm()
	for id, b := range p.ballots {
		if b.Busy { // it may be writing its vote
			return true
		}
		if b.Leader != "" && slices.Contains(voters, id) { // its leader may have named a successor
			return true
		}
		if b.Term == term && b.Vote != "" && p.mayStillWin(b.Vote, voters) {
			return true
		}
	}
	return false
}

// mayStillWin reports whether a candidate that has a vote in the highest term can still win that term, with the
// voters that have not voted for another candidate.
func (p prevote) mayStillWin(candidate string, voters []string) bool {
	term := p.highestTerm()
	candidateBallot, answered := p.ballots[candidate]
	gaveUp := candidateBallot.Term == term && !candidateBallot.Candidate
	if !answered || gaveUp {
		return false
	}
	return p.wins(candidate, slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
		b := p.ballots[id]
		return b.Term == term && b.Vote != "" && b.Vote != candidate
	}))
}
