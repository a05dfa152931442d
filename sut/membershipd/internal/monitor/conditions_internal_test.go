package monitor

import (
	"errors"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestWhichReplicasTheCensusExcuses(t *testing.T) {
	type looks = []seam.ReplicaStatus // ten seconds apart, which is longer than any grace
	var gone seam.ReplicaStatus
	good, orphan := at(9, 9), in(member{leaderless: true, voters: three})
	stopped, catches, broken := good, good, good
	stopped.Running, catches.InRaftCatchUp, broken.Err = false, true, errors.New("disk")
	withoutGroup, pair := seam.ReplicaStatus{Exists: true}, three[:2]
	for _, tc := range []struct {
		name       string
		peers      []string
		othersDown bool
		young      bool
		assignErr  error
		looks      looks
		want       string // in Behind after the last look
	}{
		{name: "its Raft node has stopped", peers: three, looks: looks{stopped}, want: "has not started"},
		{name: "it has no Raft node", peers: three, looks: looks{{Exists: true, Running: true}}, want: "has not started"},
		{name: "a single replica needs no Raft node", peers: three[:1], looks: looks{withoutGroup}},
		{name: "a single replica is being scaled", peers: three[:1], looks: looks{stopped}},
		{name: "a single replica is missing", peers: three[:1], looks: looks{gone}, want: "has not started"},
		{name: "its assignment has failed", peers: three, assignErr: errors.New("no room"), looks: looks{gone},
			want: "failed: no room"},
		{name: "it runs despite a failed assignment", peers: three, assignErr: errors.New("no room"), looks: looks{good}},
		{name: "it is new and has failed", peers: three, young: true, looks: looks{broken}, want: "failed: disk"},
		{name: "it is new and its assignment has failed", peers: three, young: true, assignErr: errors.New("no room"),
			looks: looks{gone}, want: "failed: no room"},
		{name: "it is new and catches up", peers: three, young: true, looks: looks{catches}, want: "not confirmed"},
		{name: "its only peer is down", peers: pair, othersDown: true, looks: looks{good, catches, catches}},
		{name: "its only peer was down at the start", peers: pair, othersDown: true, looks: looks{orphan},
			want: "no leader to compare"},
		{name: "its only peer is down, and it fails", peers: pair, othersDown: true, looks: looks{good, broken},
			want: "failed: disk"},
		{name: "both peers are down", peers: three, othersDown: true, looks: looks{good, orphan},
			want: "no leader to compare"},
	} {
		w, look := newWorld(stream("A", tc.peers...))
		w.up["n2"], w.up["n3"] = !tc.othersDown, !tc.othersDown
		w.assets[0].Err = tc.assignErr
		if tc.young {
			w.assets[0].Created = start.Add(time.Millisecond)
		}
		var d health.Data
		for i, r := range tc.looks {
			w.replica = r
			d = look(10 * i)
		}
		got := strings.Join(d.Behind.First, "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) || d.Leaderless.Count > 0 {
			t.Errorf("%s: got %q and %q, want %q", tc.name, got, d.Leaderless.First, tc.want)
		}
	}
}

func TestOnlyShortLivedConsumersAreLeftOut(t *testing.T) {
	for _, tc := range []struct {
		config server.ConsumerConfig
		want   bool
	}{
		{server.ConsumerConfig{AckPolicy: server.AckNone, InactiveThreshold: time.Hour}, true},
		{server.ConsumerConfig{AckPolicy: server.AckExplicit, InactiveThreshold: time.Minute}, true},
		{server.ConsumerConfig{AckPolicy: server.AckExplicit, InactiveThreshold: time.Hour}, false},
	} {
		if got := isEphemeral(seam.Asset{Consumer: &tc.config}); got != tc.want {
			t.Errorf("with %v and %v: ephemeral is %t", tc.config.AckPolicy, tc.config.InactiveThreshold, got)
		}
	}
}

func TestOldObservationsShowTheirAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var census Census
		if age := census.Facts().Age; age != health.Never {
			t.Errorf("before the first look, its age is %v", age)
		}
		census.latest.Store(&look{began: time.Now()})
		beats := NewHeartbeats("n1")
		for _, name := range []string{"n1", "n2", "not a name"} {
			beats.hear(&nats.Msg{Data: []byte(name)})
		}
		facts := readyFacts()
		e := NewEvaluator(slog.New(slog.DiscardHandler), func() health.Facts { return facts }, func(_, _ *health.Snapshot) {})
		if _, ok := e.Facts(); ok {
			t.Error("there are facts before the first judgement")
		}
		e.evaluate()
		if _, ok := e.Facts(); !ok {
			t.Error("new facts do not count")
		}

		const age = 2*time.Second + time.Millisecond
		<-time.After(age)
		if _, ok := e.Facts(); ok || e.View().Serves {
			t.Error("old facts count")
		}
		if got := census.Facts().Age; got != age {
			t.Errorf("the age of the look is %v", got)
		}
		if got := beats.ages(); !maps.Equal(got, map[string]time.Duration{"n2": age}) {
			t.Errorf("the ages of the heartbeats are %v", got)
		}
		facts.DiskError = "EIO"
		e.evaluate()
		if ok, _ := e.Traffic(); ok {
			t.Error("a node without a disk takes clients")
		}
	})
}

func TestAReplicaLagsAfterTheGrace(t *testing.T) {
	peers := func(replicated uint64) map[string]server.RaftzGroupPeer {
		return map[string]server.RaftzGroupPeer{"id": {LastReplicatedIndex: replicated}}
	}
	for _, tc := range []struct {
		group  server.RaftzGroup
		leader string
		lag    uint64
	}{
		{server.RaftzGroup{State: streams.StateLeader, Committed: 9, Applied: 5, Peers: peers(7)}, "n1", 2},
		{server.RaftzGroup{State: streams.StateLeader, Committed: 9, Peers: peers(10)}, "n1", 0},
		{server.RaftzGroup{Leader: "id", Committed: 9, Applied: 5, Peers: peers(0)}, "id", 4},
		{server.RaftzGroup{Committed: 9, Applied: 10, Peers: peers(0)}, "", 0},
	} {
		now := start
		o := NewObserver("n1", nil, nil, nil, nil)
		o.clock = func() time.Time { return now }
		lag := func() uint64 { return o.group("S", tc.group).Lag }
		if g := o.group("S", tc.group); g.Leader != tc.leader || g.Lag != tc.lag || g.MemberAge["id"] != health.Never {
			t.Errorf("%+v is seen as %+v", tc.group, g)
		}
		o.group("S", server.RaftzGroup{}) // it has caught up
		if now = now.Add(1500 * time.Millisecond); lag() != 0 {
			t.Errorf("%+v lags within the grace", tc.group)
		}
		if now = now.Add(time.Millisecond); lag() != tc.lag {
			t.Errorf("%+v lags by %d after the grace", tc.group, lag())
		}
	}
}

func TestOnlyASuccessfulWriteRenewsTheProbe(t *testing.T) {
	t.Parallel()
	ctx := servertest.Context(t)
	nc := servertest.Connect(t, servertest.Start(t, servertest.Standalone(t.TempDir())))
	js, successes := streams.Client{NC: nc}, 0
	p := NewProber(js, slog.New(slog.DiscardHandler), NodeRecord{Name: "n1"}, func() { successes++ })
	if p.write(ctx) || p.Age() != health.Never {
		t.Fatal("a write without a bucket counts")
	}
	subject := streams.KeySubject(streams.BucketNodes, "n1")
	bucket := jetstream.StreamConfig{Name: streams.BucketStream(streams.BucketNodes), Subjects: []string{subject}}
	if err := js.CreateStream(ctx, bucket); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if !p.write(ctx) || p.Age() < 0 {
			t.Fatal("a write does not count")
		}
	}
	lastSuccess := p.good.Load()
	if _, err := js.Publish(ctx, subject, nil, nil, nil); err != nil { // so that the probe's next write is rejected
		t.Fatal(err)
	}
	if p.write(ctx) || p.good.Load() != lastSuccess {
		t.Error("a rejected write counts")
	}
	if !p.write(ctx) || successes != 3 {
		t.Errorf("the probe does not recover, and has reported %d successes", successes)
	}
}
