package failover

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// orphan has lost the leader of term 1.
func orphan(index uint64) ballot {
	return ballot{Term: 1, Vote: "gone", LastTerm: 1, LastIndex: index, Eligible: true}
}

func (b ballot) hearing(leader string) ballot { b.Leader = leader; return b }
func (b ballot) observing() ballot            { b.Eligible = false; return b }
func (b ballot) older() ballot                { b.Eligible, b.passive = false, true; return b }
func (b ballot) voting(id string) ballot      { b.Term, b.Vote = 2, id; return b }
func (b ballot) standing(id string) ballot    { b.Candidate = true; return b.voting(id) }

// among gives the ballots to the members a, b, c and so on.
func among(size int, bs ...ballot) prevote {
	p := prevote{group: "S", size: size, quorum: size/2 + 1, ballots: map[string]ballot{}}
	for i, b := range bs {
		p.ballots[string(rune('a'+i))] = b
	}
	return p
}

func TestDecide(t *testing.T) {
	empty, busy := ballot{Eligible: true}, ballot{Busy: true}
	for _, c := range []struct {
		name string
		p    prevote
		want outcome
		turn int
	}{
		{"the longest log", among(3, orphan(9), orphan(8)), wouldWin, 0},
		{"a shorter log", among(3, orphan(8), orphan(9)), abstain, 0},
		{"a longer log of an older term", among(3, orphan(9), ballot{Term: 2, LastTerm: 2, LastIndex: 3}), abstain, 1},
		{"second of three", among(3, orphan(8), orphan(9), orphan(7)), wouldWin, 1},
		{"alone", among(3, orphan(9)), noElectionQuorum, 0},
		{"one cut link", among(3, orphan(9), orphan(9).hearing("c")), noElectionQuorum, 0},
		{"two cut links of five", among(5, orphan(9), orphan(9), orphan(9).hearing("e"), orphan(9).hearing("e")),
			noElectionQuorum, 0},
		{"the leader answers", among(3, orphan(9), orphan(8), orphan(9).hearing("c")), abstain, 0},
		{"a deposed leader answers", among(3, orphan(9).voting(""), orphan(8), orphan(9).hearing("c")), wouldWin, 0},
		{"stepped down unnoticed", among(3, orphan(9), orphan(8).hearing("a")), wouldWin, 1},
		{"the other one is busy", among(3, orphan(9), busy), noElectionQuorum, 0},
		{"a third one is busy", among(3, orphan(9), orphan(8), busy), wouldWin, 1},
		{"an observer", among(3, orphan(9).observing(), orphan(8)), abstain, 0},
		{"beside an observer", among(3, orphan(9), orphan(9).observing()), wouldWin, 0},
		{"beside a wiped disk", among(3, orphan(9), empty), abstain, 0},
		{"beside two wiped disks", among(3, orphan(9), empty, empty), wouldWin, 0},
		{"a wiped majority", among(3, empty, empty.observing()), abstain, 0},
		{"a split vote", among(3, orphan(9).standing("a"), orphan(8).standing("b")), wouldWin, 0},
		{"a request on its way", among(3, orphan(9).standing("a"), orphan(8)), wouldWin, 1},
		{"a vote on its way", among(3, orphan(9).standing("a"), orphan(8).voting("a")), wouldWin, 1},
		{"a hopeless rival", among(3, orphan(9).voting(""), orphan(8).standing("b")), wouldWin, 0},
		{"beside an older release", among(3, orphan(9), orphan(9).older()), wouldWin, 0},
		{"behind an older release", among(3, orphan(8), orphan(9).older()), promptPassive, 0},
	} {
		if got, turn := c.p.decide("a"); got != c.want || got != abstain && turn != c.turn {
			t.Errorf("%s: outcome %d in turn %d, want %d in turn %d", c.name, got, turn, c.want, c.turn)
		}
	}
}

func TestExactlyOneSurvivorGoesFirst(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for group := range 2000 {
		size := 3 + random.IntN(7)
		survivors := make([]ballot, size/2+1+random.IntN(size-size/2))
		for i := range survivors {
			survivors[i] = orphan(1 + random.Uint64N(3))
		}
		p := among(size, survivors...)
		p.group = strconv.Itoa(group)
		first := firstToStand(p)
		if len(first) != 1 || compareLogs(p.ballots[first[0]], slices.MaxFunc(survivors, compareLogs)) != 0 {
			t.Fatalf("%v go first in %+v", first, p)
		}
	}
}

func firstToStand(p prevote) (ids []string) {
	for id := range p.ballots {
		if o, turn := p.decide(id); o == wouldWin && turn == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

func TestSurvivorsShareTheGroups(t *testing.T) {
	p, leads := among(3, orphan(9), orphan(9)), map[string]int{}
	for group := range 1000 {
		p.group = strconv.Itoa(group)
		leads[firstToStand(p)[0]]++
	}
	if min(leads["a"], leads["b"]) < 450 {
		t.Errorf("groups by leader: %v", leads)
	}
}

func TestAttemptsBackOff(t *testing.T) {
	split := func(attempts int) prevote {
		a, b := orphan(9).standing("a"), orphan(8).standing("b")
		a.Term, b.Term = uint64(2+attempts), uint64(2+attempts)
		return among(3, a, b)
	}
	for _, c := range []struct {
		name  string
		state func(attempts int) prevote
		want  []int64 // in tenths of a turn
	}{
		{"votes split", split, []int64{0, 1, 2, 23, 64}},
		{"nothing happens", func(int) prevote { return among(3, orphan(9), orphan(8)) }, []int64{0, 10, 20, 40, 80}},
		{"an older release is slow", func(int) prevote { return among(3, orphan(8), orphan(9).older()) }, []int64{0, 50}},
	} {
		var e election
		var got []int64
		for at := range int64(100) {
			if now := time.Unix(at, 0); e.next(now, "a", c.state(e.attempts), 10*time.Second) == campaign {
				e.recordCampaign(now)
				got = append(got, at)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: campaigns at %v, want %v", c.name, got, c.want)
		}
	}
}

func TestTimerIsPostponedForAMinute(t *testing.T) {
	wantActions(t, among(3, orphan(9)), map[int64]action{0: wait, 1: postpone, 59: postpone, 60: wait})
}

func TestTimerRunsOnIfALeaderMakesNoHandover(t *testing.T) {
	wantActions(t, among(3, orphan(9), orphan(9).hearing("c")), map[int64]action{0: wait, 1: postpone, 2: wait})
}

func wantActions(t *testing.T, p prevote, bySecond map[int64]action) {
	t.Helper()
	e := election{startedAt: time.Unix(0, 0)}
	for second, want := range bySecond {
		if got := e.next(time.Unix(second, 0), "a", p, minTurnDuration); got != want {
			t.Errorf("after %d s: action %d, want %d", second, got, want)
		}
	}
}

func TestOnlyANodeThatReachesMoreIsASuccessor(t *testing.T) {
	members, lost := strings.Split("abcde", ""), []string{"d", "e"}
	for reached, want := range map[string]bool{"abcde": true, "abcd": true, "abc": false, "abde": false, "abcx": false} {
		if got := reachesMore(strings.Split(reached, ""), members, lost); got != want {
			t.Errorf("%s: got %t", reached, got)
		}
	}
}

func TestEmptyMembersYieldForAWhile(t *testing.T) {
	var e election
	for _, c := range []struct {
		second int64
		up     int
		yields bool
	}{{0, 3, true}, {10, 2, true}, {100, 2, true}, {101, 3, true}, {130, 3, true}, {131, 3, false}} {
		p := among(3, slices.Repeat([]ballot{{Eligible: true}}, c.up)...)
		p.yieldToOutsider = true
		if got := e.next(time.Unix(c.second, 0), "a", p, minTurnDuration); (got == yield) != c.yields {
			t.Errorf("after %d s: action %d", c.second, got)
		}
	}
}

func TestPrecedenceOfAnOutsider(t *testing.T) {
	empty, holder := ballot{Eligible: true}, orphan(9)
	holder.HasMemberLog = true
	for _, c := range []struct {
		name     string
		p        prevote
		outsider ballot
		want     bool
	}{
		{"the only log", among(3, empty, empty), holder, true},
		{"a learner", among(2, empty, empty), orphan(9), false},
		{"a catch-up is at an earlier list", among(2, orphan(4), empty), holder, true},
		{"no newer log", among(2, orphan(9), empty), holder, false},
		{"the leader that added it is lost", among(3, orphan(8), orphan(8)), holder, false},
		{"it leads", among(3, orphan(4), orphan(4)), holder.hearing("x"), true},
	} {
		if got := c.p.outsiderPrecedes("x", c.outsider, "a"); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestOutvoted(t *testing.T) {
	for _, c := range []struct {
		members, quorum, lost int
		want                  bool
	}{{3, 2, 1, false}, {3, 2, 2, true}, {2, 2, 1, false}, {4, 3, 2, false}, {5, 3, 3, true}, {3, 1, 2, false}} {
		if lostHaveQuorum(seam.RaftStatus{Members: make([]string, c.members), Quorum: c.quorum}, c.lost) != c.want {
			t.Errorf("wrong for %+v", c)
		}
	}
}

func TestPassiveNodeHearsItsLeader(t *testing.T) {
	for _, c := range []struct{ seen, routeTo, want string }{{"1.9s", "n2", n2}, {"2.4s", "n2", ""}, {"1ms", "n3", ""}} {
		g := server.RaftzGroup{ID: "a", Leader: n2,
			Peers: map[string]server.RaftzGroupPeer{n2: {Name: "n2", LastSeen: c.seen}}}
		if got := passiveBallot(g, []*server.RouteInfo{{RemoteName: c.routeTo}}); got.Leader != c.want {
			t.Errorf("%+v: leader %q", c, got.Leader)
		}
	}
}
