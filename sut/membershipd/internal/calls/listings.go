package calls

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file makes listings see every acknowledged write. A listing is an ephemeral consumer with which a client reads
// what a bucket or an object store holds: its keys, a key's history, a watcher's initial values, or an object's chunks.
//
// The client stops reading once the consumer has no pending messages. nats-server puts the consumer on a random
// replica, so on a follower that lags, kv.Keys would omit a key that the client has just written. The meta leader
// therefore puts each listing on the stream leader.
//
// Other consumers stay spread over the replicas. That includes a watcher that wants only updates, and a watcher that
// its client recreates at a start sequence after a failure: a lagging replica delivers their messages late, but omits
// none.

// leaderSubject, followed by a peer ID, asks a node which peer leads a stream. The subject is in the system account.
const leaderSubject = "unibus.assignment.leader."

// placeListings intercepts the requests that create ephemeral consumers. Call it directly after installing the
// admission checks, which do not defer these requests.
func (m *assignmentMonitor) placeListings(ctx context.Context) error {
	meta := seam.MetaNode(m.srv)
	if meta == nil {
		return nil // the server is shutting down
	}
	placer := m.js.NewPlacer(meta)
	handle := func(c *seam.Call) { m.placeListing(ctx, placer, c) }
	return errors.Join(
		serve(m.sys, leaderSubject+m.self, m.leaderInView),
		seam.Intercept(m.srv, server.JSApiConsumerCreate, handle),
		seam.Intercept(m.srv, server.JSApiConsumerCreateEx, handle))
}

// placeListing passes on a request to create a consumer. During an election, a listing waits as a direct get does.
func (m *assignmentMonitor) placeListing(ctx context.Context, placer *seam.Placer, c *seam.Call) {
	name, peers := m.listedStream(c)
	if len(peers) < 2 {
		c.Proceed()
		return
	}
	if view := m.leaderInView(name); view.Confirmed {
		placer.ProceedOn(c, view.Leader)
		return
	}
	noLeader := *server.NewJSClusterNotAvailError()
	noLeader.Description = "the stream has no leader, so a listing could miss acknowledged writes; try again"
	size := len(c.Body)
	if !m.reads.reserve(size) {
		c.Refuse(&noLeader)
		return
	}
	go func() {
		defer m.reads.release(size)
		var leader string
		var answered bool
		found := pollUntil(time.Now().Add(leaderWait), func() bool {
			leader, answered = m.askForLeader(ctx, name, peers)
			return leader != "" || !answered
		})
		if !found {
			c.Refuse(&noLeader)
			return
		}
		// Without any answer, the replicas are down or run an earlier release. The server's own choice then stands.
		placer.ProceedOn(c, leader)
	}()
}

// listedStream returns the stream and its peers if this node is to assign a listing, and otherwise no peers.
func (m *assignmentMonitor) listedStream(c *seam.Call) (name streamName, peers []string) {
	var request server.CreateConsumerRequest
	if !m.srv.JetStreamIsLeader() || json.Unmarshal(c.Body, &request) != nil || !isListing(request) {
		return name, nil
	}
	name = streamName{Account: c.Account.Name, Stream: request.Stream}
	m.js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) {
		if a.Config.Metadata[followerReadsKey] != "true" {
			peers = a.Peers
		}
	})
	return name, peers
}

func isListing(r server.CreateConsumerRequest) bool {
	isStore := strings.HasPrefix(r.Stream, "KV_") || strings.HasPrefix(r.Stream, "OBJ_")
	readsStored := slices.Contains([]server.DeliverPolicy{server.DeliverAll, server.DeliverLast,
		server.DeliverLastPerSubject}, r.Config.DeliverPolicy)
	// A direct consumer belongs to a mirror or a source, and has no assignment.
	return isStore && readsStored && r.Config.Durable == "" && r.Config.Replicas <= 1 && !r.Config.Direct
}

// A leaderView is what a node knows about a stream's leader.
type leaderView struct {
	Leader string // a peer ID, or "" if the node has no replica or reaches no leader
	Term   uint64
	// Confirmed means that the leader has applied the entries of earlier terms. Followers hear of a leader before that.
	Confirmed bool
}

// A raftTerm includes the Raft node, because a stream that is scaled can get a new group whose terms start again.
type raftTerm struct {
	node server.RaftNode
	term uint64
}

func (m *assignmentMonitor) leaderInView(name streamName) leaderView {
	s := m.streamFor(name)
	if s == nil {
		return leaderView{}
	}
	node := s.replica.Node()
	if node == nil {
		if leadsStream(s.replica, node) {
			return leaderView{Leader: m.self, Confirmed: true}
		}
		return leaderView{}
	}
	term := node.Term()
	leader, leads := node.GroupLeader(), node.Leader()
	switch {
	case node.Term() != term: // an election has intervened
		return leaderView{}
	case leader == m.self:
		return leaderView{Leader: leader, Term: term, Confirmed: leads}
	case !seam.Reachable(m.srv, leader):
		return leaderView{}
	}
	confirmed := s.confirmedTerm.Load()
	return leaderView{Leader: leader, Term: term, Confirmed: confirmed != nil && *confirmed == raftTerm{node, term}}
}

// askForLeader returns the stream's confirmed leader, or "". answered is false if none of the peers has responded.
func (m *assignmentMonitor) askForLeader(ctx context.Context, name streamName,
	peers []string) (leader string, answered bool) {
	view := m.leaderInView(name)
	hasReplica := slices.Contains(peers, m.self)
	answered = hasReplica
	for i := 0; !hasReplica && view.Leader == "" && i < len(peers); i++ {
		var err error
		view, err = ask[leaderView](ctx, m.sys, leaderSubject+peers[i], name)
		answered = answered || err == nil
	}
	if view.Leader == "" || view.Confirmed {
		return view.Leader, answered
	}
	own, err := ask[leaderView](ctx, m.sys, leaderSubject+view.Leader, name)
	runsEarlierRelease := errors.Is(err, nats.ErrNoResponders)
	if !runsEarlierRelease && (own.Leader != view.Leader || !own.Confirmed) {
		return "", true
	}
	if s := m.streamFor(name); s != nil && own.Confirmed {
		s.confirmedTerm.Store(&raftTerm{s.replica.Node(), own.Term})
	}
	return view.Leader, true
}
