package failover

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// groupS is a Raft node of which only the group's name is asked.
type groupS struct{ server.RaftNode }

func (groupS) Group() string { return "S" }

// The members a and b have restarted. The catch-up of a has reached a list of members from before x was added.
// With the vote of the empty b it would win, and x would drop its newer messages.
func TestAMemberThatCatchesUpWaitsForANewerLog(t *testing.T) {
	holds := func(index uint64) ballots { return ballots{"S": {LastTerm: 1, LastIndex: index, HasMemberLog: true}} }
	for name, c := range map[string]struct {
		inMemory bool
		index    uint64
		x        ballots
		waits    bool
	}{
		"x has a newer log":           {true, 4, holds(9), true},
		"x is busy":                   {true, 4, ballots{"S": {Busy: true}}, true},
		"x has the same log":          {true, 4, holds(4), false},
		"x is silent":                 {true, 4, nil, false},
		"x is silent, and a is empty": {true, 0, nil, true},
		"the log is on disk":          {false, 4, holds(9), false},
	} {
		el := &election{node: groupS{}, status: seam.RaftStatus{Size: 2, Quorum: 2, Members: []string{"a", "b"},
			InMemory: c.inMemory, LastTerm: 1, LastIndex: c.index, Eligible: true}}
		p, _ := (&elector{self: "a"}).tally(el, peerView{"b": {}, "x": {}},
			map[string]ballots{"b": {"S": {Eligible: true}}, "x": c.x})
		o, _ := p.decide("a")
		if waits := el.yields(time.Now(), p, o); o != wouldWin || waits != c.waits {
			t.Errorf("%s: a would win: %t; it waits: %t", name, o == wouldWin, waits)
		}
	}
}

// A paused node is not polled once it is silent, but it is not lost yet.
func TestEmptyMembersWaitForAPausedNodeUntilItIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		view  peerView
		waits bool
	}{
		"x is silent": {peerView{"b": {}, "x": {silent: true}}, true},
		"x is lost":   {peerView{"b": {}}, false},
	} {
		el := &election{node: groupS{}, status: seam.RaftStatus{Size: 2, Quorum: 2, Members: []string{"a", "b"},
			InMemory: true, Eligible: true}}
		p, _ := (&elector{self: "a"}).tally(el, c.view, map[string]ballots{"b": {"S": {Eligible: true}}})
		o, _ := p.decide("a")
		if waits := el.yields(time.Now(), p, o); o != wouldWin || waits != c.waits {
			t.Errorf("%s: a would win: %t; it waits: %t", name, o == wouldWin, waits)
		}
	}
}
