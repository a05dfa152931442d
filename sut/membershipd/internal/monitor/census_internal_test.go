package monitor

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// member is n1's member of a Raft group.
type member struct {
	server.RaftNode
	leaderless, unhealthy bool
	voters                []string
}

func (member) ID() string                  { return "n1" }
func (member) Leader() bool                { return false }
func (m member) Leaderless() bool          { return m.leaderless }
func (m member) Healthy() bool             { return !m.unhealthy }
func (m member) VotingPeerNames() []string { return m.voters }

var (
	three = []string{"n1", "n2", "n3"}
	start = time.Unix(1e9, 0)
)

func at(processed, commit uint64) seam.ReplicaStatus {
	return seam.ReplicaStatus{Exists: true, Running: true, Node: member{voters: three}, Processed: processed,
		Commit: commit}
}

func in(m member) seam.ReplicaStatus {
	r := at(9, 9)
	r.Node = m
	return r
}

// world is a server whose assets all have the same replica.
type world struct {
	meta, replica seam.ReplicaStatus
	assets        []seam.Asset
	up            map[string]bool
	withdrawals   int
}

func (w *world) Meta() seam.ReplicaStatus              { return w.meta }
func (w *world) Assets() []seam.Asset                  { return w.assets }
func (w *world) Replica(seam.Asset) seam.ReplicaStatus { return w.replica }
func (w *world) Withdraw(seam.Asset)                   { w.withdrawals++ }
func (*world) NodeName(id string) string               { return id }

func stream(name string, peers ...string) seam.Asset {
	return seam.Asset{Account: "BUS", Stream: name, Peers: peers}
}

func newWorld(assets ...seam.Asset) (w *world, look func(second int) health.Data) {
	w = &world{meta: at(9, 9), replica: at(9, 9), assets: assets, up: map[string]bool{"n2": true, "n3": true}}
	c := &Census{self: "n1", started: start, log: slog.New(slog.DiscardHandler), replicas: map[replicaKey]*listed{},
		up: func() map[string]bool { return w.up }}
	return w, func(second int) health.Data { return c.take(w, start.Add(time.Duration(second)*time.Second)) }
}

func TestCensusOfOneReplica(t *testing.T) {
	type looks = []seam.ReplicaStatus // two seconds apart
	var gone seam.ReplicaStatus
	good, orphan := at(9, 9), in(member{leaderless: true, voters: three})
	copies, catches, short, broken := good, good, good, good
	copies.InStreamCatchUp, catches.InRaftCatchUp, short.CatchUpIndex, broken.Err = true, true, 50, errors.New("disk")
	for _, tc := range []struct {
		name  string
		young bool
		looks looks
		want  string // of the last look; "" for whole
	}{
		{name: "current", looks: looks{good}},
		{name: "not created yet", looks: looks{gone}, want: "has not started"},
		{name: "copies a snapshot", looks: looks{good, copies}, want: "being copied"},
		{name: "no grace after a copy", looks: looks{good, copies, catches}, want: "not confirmed"},
		{name: "short of the leader", looks: looks{short}, want: "at entry 9 of 50"},
		{name: "without a vote", looks: looks{in(member{voters: three[1:]})}, want: "not confirmed"},
		{name: "unhealthy", looks: looks{in(member{unhealthy: true, voters: three})}, want: "not confirmed"},
		{name: "write error", looks: looks{good, broken}, want: "failed: disk"},
		{name: "never had a leader", looks: looks{orphan}, want: "no leader"},
		{name: "changes its leader", looks: looks{good, orphan}},
		{name: "stays without a leader", looks: looks{good, orphan, orphan, orphan}, want: "no leader"},
		{name: "busy", looks: looks{at(5, 9), at(15, 19), at(25, 29), at(35, 39), at(45, 49)}},
		{name: "replays its log", looks: looks{at(5, 900), at(15, 900)}, want: "at entry 15 of 900"},
		{name: "falls behind", looks: looks{good, at(10, 99), at(11, 199), at(12, 299)}, want: "at entry 12 of 299"},
		{name: "is being deleted", looks: looks{good, gone}},
		{name: "new", young: true, looks: looks{gone, orphan}},
		{name: "new and never starts", young: true, looks: looks{gone, gone, gone, gone}, want: "has not started"},
		{name: "new and copied", young: true, looks: looks{copies}, want: "being copied"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w, look := newWorld(stream("A", three...))
			w.assets[0].Created = start.Add(-time.Second)
			if tc.young {
				w.assets[0].Created = start.Add(time.Millisecond)
			}
			var d health.Data
			for i, r := range tc.looks {
				w.replica = r
				d = look(2 * i)
			}
			got := strings.Join(append(d.Behind.First, d.Leaderless.First...), "\n")
			if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestCensusNeedsTheMetaGroup(t *testing.T) {
	w, look := newWorld()
	w.meta = at(3, 9)
	if look(0).Examined {
		t.Error("a node that lacks assignments has examined all streams")
	}
	w.meta = at(9, 9)
	if !look(1).Examined {
		t.Error("a current node has not examined them")
	}
}

func TestCensusWithADeadNode(t *testing.T) {
	durable, ordered := stream("SAFE", "n1"), stream("SAFE", "n1")
	durable.ConsumerName, durable.Consumer = "bill\x1b", &server.ConsumerConfig{Durable: "bill"}
	ordered.ConsumerName, ordered.Consumer = "x", &server.ConsumerConfig{AckPolicy: server.AckNone}
	w, look := newWorld(stream("FAR", "n2"), stream("PAIR", "n2", "n1"), stream("SAFE", three...), durable, ordered)
	d := look(0)
	if want := []string{"stream BUS/PAIR", `consumer BUS/SAFE/bill\x1b`}; !slices.Equal(d.OnlyHere, want) ||
		d.Streams != 3 || d.Consumers != 1 || d.Ephemeral != 1 || d.Unreplicated.Count != 3 || d.NoQuorum.Count != 0 {
		t.Errorf("with all nodes: %+v", d)
	}

	w.assets, w.up["n2"], w.replica = w.assets[:2], false, in(member{leaderless: true})
	look(1)
	d = look(600)
	want := []string{"stream BUS/FAR: its only node n2 is down", "stream BUS/PAIR: 1 of its 2 nodes is down: n2"}
	if !slices.Equal(d.NoQuorum.First, want) || d.Behind.Count+d.Leaderless.Count > 0 {
		t.Errorf("without n2: %+v", d)
	}
	w.up["n2"] = true
	if d = look(601); d.Leaderless.Count != 1 {
		t.Errorf("n2 is back, and there is no leader: %+v", d)
	}
}

func TestCensusCountsVotesAndBoundsItsLists(t *testing.T) {
	w, look := newWorld()
	for i := range 3000 {
		w.assets = append(w.assets, stream(fmt.Sprint("S", i), three...))
	}
	w.replica = in(member{voters: three[:1]}) // scaled up, and the new replicas are not filled yet
	if d := look(0); d.OnlyHereCount != 3000 || d.Unreplicated.Count != 3000 || len(d.OnlyHere) != 20 ||
		d.Unreplicated.First[0] != "stream BUS/S0: 1 of 3 replicas is filled" {
		t.Errorf("%+v", d)
	}
}

func TestSingleReplicaWithoutLeaderIsListed(t *testing.T) {
	w, look := newWorld(stream("A", "n1"))
	w.replica = in(member{leaderless: true, voters: three[:2]})
	if d := look(0); d.Leaderless.Count != 1 {
		t.Errorf("the census is %+v", d)
	}
}
