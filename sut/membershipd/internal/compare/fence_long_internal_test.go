//go:build long

package compare

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A fenceLab is a Comparer that does not run, on the node that leads the stream S of three plain servers.
type fenceLab struct {
	*Comparer

	servers          []*server.Server
	stream, consumer *replica // the consumer has three replicas too
}

func newFenceLab(t *testing.T) (lab fenceLab) {
	var servers []*server.Server
	for _, options := range servertest.Cluster(t, 3, "") {
		servers = append(servers, servertest.Start(t, options))
	}
	js := servertest.JetStream(t, servertest.Connect(t, servers[0]))
	servertest.RetryUntil(t, "the stream and its consumers exist", func(ctx context.Context) bool {
		_, errStream := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3, AllowDirect: true})
		_, errConsumer := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c"})
		return errors.Join(errStream, errConsumer) == nil
	})
	log := slog.New(slog.DiscardHandler)
	servertest.WaitUntil(t, "a node leads the stream, and runs the consumer", func() bool {
		return slices.ContainsFunc(servers, func(srv *server.Server) bool {
			lab.Comparer = New(Config{Server: srv, Log: log, Leadership: leadership.New(srv, log),
				PeersUp: func() map[string]bool { return nil }})
			lab.js, lab.raft = seam.JetStreamOf(srv), seam.RaftOf(srv)
			lab.stream = &replica{}
			lab.consumer = &replica{stream: lab.stream}
			lab.replicas = []*replica{lab.stream, lab.consumer}
			for _, a := range lab.js.Assets() {
				if a.Consumer == nil {
					lab.stream.Member = lab.js.Member(a)
				} else {
					lab.consumer.Member = lab.js.Member(a)
				}
			}
			return lab.consumer.Node != nil && lab.stream.Node != nil && lab.stream.Node.Leader()
		})
	})
	lab.servers = servers
	return lab
}

// holdsOn returns the reasons for which a replica is held.
func (lab fenceLab) holdsOn(r *replica) string {
	all := []leadership.Reason{leadership.Fence, leadership.ReplicaDiffers, leadership.Outvoted}
	isFree := func(why leadership.Reason) bool { return !lab.Leadership.Holds(r.Member, why) }
	return fmt.Sprint(slices.DeleteFunc(all, isFree))
}

func TestAFenceFollowsItsFinding(t *testing.T) {
	t.Parallel()
	lab := newFenceLab(t)
	for _, step := range []struct {
		name                     string
		ofStream, ofConsumer     *finding
		wantStream, wantConsumer string
	}{
		{"the stream is not the worse replica", &finding{}, nil, "[]", "[]"},
		{"another replica is better", &finding{fenced: true}, nil, "[fence differs]", "[fence]"},
		{"the vote is decided", &finding{fenced: true, fenceIsFinal: true}, nil, "[fence differs outvoted]", "[fence]"},
		{"only the consumer differs", nil, &finding{fenced: true}, "[]", "[fence]"},
		{"nothing differs", nil, nil, "[]", "[]"},
	} {
		lab.stream.finding, lab.consumer.finding = step.ofStream, step.ofConsumer
		lab.updateFences()
		before := maps.Clone(lab.fences)
		if lab.updateFences(); !maps.Equal(before, lab.fences) {
			t.Errorf("%s: each poll begins a new fence, so its waiver never comes", step.name)
		}
		if stream, consumer := lab.holdsOn(lab.stream), lab.holdsOn(lab.consumer); stream != step.wantStream ||
			consumer != step.wantConsumer {
			t.Errorf("%s: the stream is held for %s, and the consumer for %s", step.name, stream, consumer)
		}
		if step.wantStream != "[]" {
			servertest.WaitUntil(t, "the fenced replica has stepped down", func() bool { return !lab.stream.Node.Leader() })
		}
	}
	if len(lab.fences) > 0 {
		t.Errorf("%d fences are left", len(lab.fences))
	}

	// No other node is up, so there is no quorum that the fence could keep from electing a leader.
	old := &fence{waiverClockStart: time.Now().Add(-time.Hour), waived: true}
	servertest.WaitUntil(t, "the waiver ends", func() bool {
		lab.keepFromLeading(lab.stream, old) // it changes nothing while the Raft node is locked
		return lab.holdsOn(lab.stream) == "[fence]"
	})
	lab.checkWaivers(t)

	// The other nodes seem to be up, but they elect nobody.
	up := map[string]bool{}
	for _, srv := range lab.servers {
		if srv != lab.Server {
			up[srv.Name()] = true
			srv.Shutdown()
		}
	}
	lab.PeersUp = func() map[string]bool { return up }
	servertest.WaitUntil(t, "the fence is waived", func() bool {
		lab.keepFromLeading(lab.stream, &fence{waiverClockStart: time.Now().Add(-time.Hour)})
		return lab.holdsOn(lab.stream) == "[]"
	})
}

// leaderOf is a Raft node that leads these peers, or that does not lead if there are none.
type leaderOf struct {
	server.RaftNode

	peers []*server.Peer
}

func (l leaderOf) Leader() bool          { return len(l.peers) > 0 }
func (l leaderOf) Peers() []*server.Peer { return l.peers }

// checkWaivers checks when a fence counts as the reason why a group has no leader.
func (lab fenceLab) checkWaivers(t *testing.T) {
	members := lab.raft.AwaitStatus(lab.stream.Node).Members
	other := members[slices.IndexFunc(members, func(id string) bool { return id != lab.self })]
	const never, always = -time.Hour, time.Hour
	for _, tc := range []struct {
		name    string
		otherUp bool
		state   server.RaftState
		heard   time.Duration // from now
		peers   []*server.Peer
		blocks  bool
	}{
		{"a quorum has no leader", true, server.Follower, never, nil, true},
		{"there is no quorum", false, server.Follower, never, nil, false},
		{"it hears a leader", true, server.Follower, always, nil, false},
		{"it leads, and can hand over", true, server.Leader, always, []*server.Peer{{ID: other, Current: true}}, false},
		{"it leads, and alone is current", true, server.Leader, always,
			[]*server.Peer{{ID: lab.self, Current: true}, {ID: other}}, true},
	} {
		lab.PeersUp = func() map[string]bool { return map[string]bool{lab.js.NodeName(other): tc.otherUp} }
		r := &replica{Member: seam.Member{Node: leaderOf{peers: tc.peers}}}
		status := seam.RaftStatus{Members: members, Quorum: 2, State: tc.state, LeaderHeardAt: time.Now().Add(tc.heard)}
		if got := lab.fenceMayBlockElection(r, status); got != tc.blocks {
			t.Errorf("%s: the fence may block an election: %t", tc.name, got)
		}
	}
}
