package failover

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// ballot is a member's answer in a pre-vote. Nodes of different releases exchange it: only add fields.
type ballot struct {
	Busy      bool   `json:"busy,omitempty"`   // it waits for its disk, or does not run yet; nothing else is set
	Leader    string `json:"leader,omitempty"` // the leader that it hears, or is; "" consents to an election
	Term      uint64 `json:"term,omitempty"`
	Vote      string `json:"vote,omitempty"`
	Candidate bool   `json:"candidate,omitempty"`
	LastTerm  uint64 `json:"last_term,omitempty"`
	LastIndex uint64 `json:"last_index,omitempty"`
	Eligible  bool   `json:"eligible,omitempty"` // it campaigns when its turn comes
	Holds     bool   `json:"holds,omitempty"`    // its log has entries, and makes it a member

	passive bool // its node takes no part in pre-votes, see askPassive
}

func newBallot(self string, s seam.RaftStatus, v view) ballot {
	b := ballot{Term: s.Term, Vote: s.Vote, Candidate: s.State == server.Candidate, LastTerm: s.LastTerm,
		LastIndex: s.LastIndex, Eligible: s.Eligible && isMember(self, s), Holds: s.LastIndex > 0 && isMember(self, s)}
	if s.State == server.Leader || v.follows(s) {
		b.Leader = s.Leader
	}
	return b
}

// isMember reports whether a node's vote counts. A new meta group knows only its size.
func isMember(id string, s seam.RaftStatus) bool {
	return len(s.Members) < s.Size || slices.Contains(s.Members, id)
}

// mayMissMembers reports whether members can have been added without a member's knowledge, and without any other
// member's log to show it. A replica in memory that restarts keeps its list of members, but not its log.
// While it catches up, it goes through the earlier lists.
func mayMissMembers(group string, s seam.RaftStatus) bool {
	return (s.InMemory || s.LastIndex == 0) && group != streams.MetaGroup
}

// compareLogs is positive if a has the more up-to-date log.
func compareLogs(a, b ballot) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

// prevote is what the members of one group have answered.
type prevote struct {
	group        string
	size, quorum int
	ballots      map[string]ballot // by node id, with this node's own
	outsider     bool              // a node that this member does not count has precedence, see precedes
}

type outcome int

const (
	refused outcome = iota // fewer than a quorum miss a leader: an election could only do harm
	abstain                // this member would not win
	stand                  // this member would win
	prompt                 // only a passive member would win; it campaigns after it has refused a vote
)

// decide returns what a member shall do, and how many turns it leaves to others first. All members
// that see the same ballots agree on the order, so their votes do not split.
func (p prevote) decide(self string) (o outcome, turn int) {
	voters := p.voters()
	switch {
	case len(voters) < p.quorum:
		return refused, 0
	case p.hasLeader() || !p.ballots[self].Eligible:
		return abstain, 0
	case p.wins(self, voters):
		return stand, p.turn(self, voters)
	}
	o = abstain
	for _, id := range voters {
		switch b := p.ballots[id]; {
		case !p.wins(id, voters):
		case b.Eligible:
			return abstain, 0
		case b.passive:
			o = prompt
		}
	}
	return o, p.turn(self, voters)
}

// precedes reports whether a member leaves the election to a node that it does not count. A member with a log does
// not while another is lost, unless that node leads: a new member cannot campaign before its addition is committed.
func (p prevote) precedes(id string, b ballot, self string) bool {
	own := p.ballots[self]
	newer := b.Holds && compareLogs(b, own) > 0
	if newer && b.Leader == id {
		return true
	}
	mayWait := own.LastIndex == 0 || len(p.ballots) == p.size
	return (newer || b.Busy) && mayWait
}

// term returns the highest term.
func (p prevote) term() (term uint64) {
	for _, b := range p.ballots {
		term = max(term, b.Term)
	}
	return term
}

// hasLeader reports whether a member says itself that it leads in the highest term.
func (p prevote) hasLeader() bool {
	for id, b := range p.ballots {
		if b.Leader == id && b.Term == p.term() {
			return true
		}
	}
	return false
}

// voters returns the members that hear no leader, or follow one that has stepped down.
func (p prevote) voters() (ids []string) {
	for id, b := range p.ballots {
		leader, answered := p.ballots[b.Leader]
		resigned := answered && !leader.Busy && leader.Leader != b.Leader && leader.Term >= b.Term
		if !b.Busy && (b.Leader == "" || resigned) {
			ids = append(ids, id)
		}
	}
	return ids
}

// wins applies nats-server's rule: the votes of empty logs count only if all members vote.
func (p prevote) wins(candidate string, voters []string) bool {
	votes, empty := 0, 0
	for _, id := range voters {
		switch b := p.ballots[id]; {
		case compareLogs(p.ballots[candidate], b) < 0:
		case b.LastIndex == 0:
			empty++
		default:
			votes++
		}
	}
	return votes >= p.quorum || votes+empty == p.size
}

// turn orders members by their logs. A lot that differs from group to group breaks ties, so that the
// survivors share the groups of a lost node.
func (p prevote) turn(self string, voters []string) (turn int) {
	for _, id := range voters {
		b := p.ballots[id]
		order := compareLogs(b, p.ballots[self])
		winsByLog := order > 0 && !b.passive
		winsByLot := order == 0 && b.Eligible && bytes.Compare(p.lot(id), p.lot(self)) > 0
		if winsByLog || winsByLot {
			turn++
		}
	}
	if p.underWay(voters) {
		turn++
	}
	return turn
}

func (p prevote) lot(id string) []byte {
	sum := sha256.Sum256([]byte(p.group + " " + id))
	return sum[:]
}

// underWay reports whether an election may have begun that can still succeed. A split vote cannot.
func (p prevote) underWay(voters []string) bool {
	term := p.term()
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

// mayStillWin is about a member that has a vote in the highest term.
func (p prevote) mayStillWin(candidate string, voters []string) bool {
	term := p.term()
	own, answered := p.ballots[candidate]
	if !answered || own.Term == term && !own.Candidate {
		return false
	}
	return p.wins(candidate, slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
		b := p.ballots[id]
		return b.Term == term && b.Vote != "" && b.Vote != candidate
	}))
}
