package failover

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

var n2 = store.PeerID("n2")

// script drives a detector that has two routes to n2.
type script struct {
	*detector
	clock time.Time
	open  []*server.RouteInfo
}

func newScript(rtt string) *script {
	s := &script{clock: time.Unix(1e9, 0), open: []*server.RouteInfo{
		{Rid: 1, RemoteName: "n2", RemoteID: "first", RTT: rtt}, {Rid: 2, RemoteName: "n2", RemoteID: "first", RTT: rtt}}}
	s.detector = &detector{routes: func() []*server.RouteInfo { return s.open }, now: func() time.Time { return s.clock },
		onChange: func() {}, log: slog.New(slog.DiscardHandler), links: map[string]*link{}}
	s.talk(samplesKept)
	return s
}

func (s *script) pass(d time.Duration) {
	s.clock = s.clock.Add(d)
	s.tick()
}

func (s *script) talk(ticks int) {
	for range ticks {
		s.open[0].InMsgs++
		s.pass(tickInterval)
	}
}

func (s *script) hears() bool {
	_, ok := s.refresh()[n2]
	return ok
}

func (s *script) silenceUntilLost() (d time.Duration) {
	for ; s.hears() && d < time.Minute; d += tickInterval {
		s.pass(tickInterval)
	}
	return d
}

func TestTimeoutAdapts(t *testing.T) {
	pause := func(s *script) { s.pass(tickInterval); s.pass(tickInterval); s.talk(1) }
	for _, c := range []struct {
		name, rtt string
		before    func(*script)
		wantMS    int64
	}{
		{"one site", "300µs", func(*script) {}, 750},
		{"150 ms apart", "150ms", func(*script) {}, 1500},
		{"a backlog", "5s", func(*script) {}, 2500},
		{"after a pause", "300µs", pause, 1250},
		{"long after a pause", "300µs", func(s *script) { pause(s); s.talk(samplesKept) }, 750},
		{"after a freeze", "300µs", func(s *script) { s.silenceUntilLost(); s.talk(1) }, 750},
		{"one slow pong", "300µs", func(s *script) { s.open[1].RTT = "1s"; s.talk(4) }, 750},
		{"this process is starved", "300µs", func(s *script) {
			for range samplesKept {
				s.open[0].InMsgs++
				s.pass(2 * tickInterval)
			}
		}, 1750},
	} {
		s := newScript(c.rtt)
		c.before(s)
		if got := s.silenceUntilLost(); got.Milliseconds() != c.wantMS {
			t.Errorf("%s: lost after %v, want %d ms", c.name, got, c.wantMS)
		}
	}
}

func TestSilentPeerIsLostAfterTheSetting(t *testing.T) {
	for after, wantMS := range map[time.Duration]int64{
		MinLostTimeout: 750, DefaultLostTimeout: 3000, MaxLostTimeout: 5000,
	} {
		s := newScript("1ms")
		s.lostTimeout = after
		if got := s.silenceUntilLost(); got.Milliseconds() != wantMS {
			t.Errorf("with %v: lost after %v, want %d ms", after, got, wantMS)
		}
	}
}

func TestPausedLeaderIsFollowedButNotAsked(t *testing.T) {
	s := newScript("1ms")
	s.lostTimeout = DefaultLostTimeout
	member := seam.RaftStatus{Leader: n2, LeaderHeardAt: s.clock}
	for range time.Second / tickInterval {
		s.pass(tickInterval)
	}
	if v := s.refresh(); !v.hasLiveLeader(member) || len(v.withoutSilent()) != 0 {
		t.Errorf("in a pause the view is %+v", v)
	}
	s.open[0].InMsgs++
	if v := s.refresh(); !v.hasLiveLeader(member) || len(v.withoutSilent()) != 1 {
		t.Errorf("after a pause the view is %+v", v)
	}
	s.open = nil
	if s.hears() {
		t.Error("closed routes wait for the setting")
	}
}

func TestOwnStallIsNoSilence(t *testing.T) {
	s := newScript("1ms")
	s.pass(time.Minute)
	s.pass(time.Millisecond)
	s.pass(tickInterval)
	if !s.hears() {
		t.Error("a node that thaws has lost its peer")
	}
}

func TestLostWithTheLastRoute(t *testing.T) {
	s := newScript("1ms")
	s.open = s.open[1:]
	if !s.hears() {
		t.Error("lost, although a route is open")
	}
	s.open = nil
	if s.hears() {
		t.Error("not lost without a route")
	}
}

func TestClosingRouteIsNoSignOfLife(t *testing.T) {
	s := newScript("1ms")
	s.silenceUntilLost()
	s.open = s.open[1:]
	if s.hears() {
		t.Error("a silent peer is back because one of its routes timed out")
	}
}

func TestRestartedLeaderIsNotFollowed(t *testing.T) {
	s := newScript("1ms")
	member := seam.RaftStatus{Leader: n2, LeaderHeardAt: s.clock}
	if !s.refresh().hasLiveLeader(member) {
		t.Fatal("a live leader is not followed")
	}
	s.open = append(s.open, &server.RouteInfo{Rid: 3, RemoteName: "n2", RemoteID: "second"})
	s.pass(tickInterval)
	if !s.hears() || s.refresh().hasLiveLeader(member) {
		t.Error("want the new process heard, and its former leadership forgotten")
	}
	member.LeaderHeardAt = s.clock
	if !s.refresh().hasLiveLeader(member) {
		t.Error("the new process leads, and is not followed")
	}
}

func TestRoutesThatStayOpen(t *testing.T) {
	for _, c := range []struct {
		name   string
		before func(*script)
		quiet  time.Duration // the route itself
		want   bool
	}{
		{"behind a large message", func(*script) {}, 5 * time.Second, true},
		{"this process was starved", func(s *script) { s.pass(3 * time.Second) }, 3 * time.Second, true},
		{"the peer is silent", func(s *script) { s.pass(tickInterval) }, tickInterval, false},
		{"one connection is dead", func(*script) {}, maxRouteSilence, false},
	} {
		s := newScript("1ms")
		c.before(s)
		if got := s.routeIsAlive()(2, s.clock.Add(-c.quiet)); got != c.want {
			t.Errorf("%s: stays open: %t", c.name, got)
		}
	}
}
