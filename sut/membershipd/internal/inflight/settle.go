package inflight

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
)

const (
	// Each is followed by a node id.
	subjectUnstored = "unibus.internal.unstored."
	subjectTerm     = "unibus.internal.term."

	confirmLimit = 3 * time.Second
	askLimit     = 5 * time.Second // as long as a stock client waits
)

// Nodes of different releases exchange these: only add fields.
type (
	unstoredRequest struct {
		Stream  string   `json:"stream"`
		Group   string   `json:"group"`
		Orphans []orphan `json:"orphans"`
	}
	unstoredResponse struct {
		Final   bool     `json:"final"` // otherwise, ask again
		Replies []string `json:"replies,omitempty"`
	}
	groupRequest struct {
		Group string `json:"group"`
	}
	termResponse struct {
		Term uint64 `json:"term"` // 0 if the group does not run there
		Echo string `json:"echo"` // a subject at which the node answers in the users' account
	}
)

var errNotLeader = errors.New("this node may not be the leader")

// settler is a node's part in the exchange: as the former leader, its successor, or any other.
type settler struct {
	*Tracker

	raft     *seam.Raft
	sys, bus *nats.Conn
	echo     string
}

// settle answers those of a former leader's publishes that are not stored, and forgets the others.
func (s settler) settle(ctx context.Context, stream string, r *requests) {
	node, left := r.orphans()
	if r.replica.Unfinished() > 0 { // it would store those if it led again
		return
	}
	leader := node.GroupLeader()
	if leader == "" || leader == node.ID() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	unstored, err := sysreq.JSON[unstoredResponse](ctx, s.sys, subjectUnstored+leader,
		unstoredRequest{stream, node.Group(), left})
	if err != nil || !unstored.Final {
		return
	}
	r.forget(left)
	for _, reply := range unstored.Replies {
		r.replica.AnswerNoResponders(reply)
	}
	s.log.Info("failover: a former leader answers the publishes that were not stored", "stream", stream,
		"in_flight", len(left), "answered", len(unstored.Replies))
}

func (s settler) answerUnstored(ctx context.Context, req unstoredRequest) unstoredResponse {
	replies, err := s.unstored(ctx, req)
	if err != nil {
		s.log.Debug("failover: cannot tell which publishes are stored", "stream", req.Stream, "error", err)
	}
	return unstoredResponse{err == nil, replies}
}

// unstored returns the publishes that the stream will never store.
func (s settler) unstored(ctx context.Context, req unstoredRequest) ([]string, error) {
	r, node := s.requestsOf(req.Stream), seam.RaftNode(s.srv, req.Group)
	if r == nil || node == nil {
		return nil, errNotLeader
	}
	status := s.raft.AwaitStatus(node)
	// A leader serves once it has committed an entry of its term. What only other logs have is then lost for good.
	if !node.Leader() {
		return nil, errNotLeader
	}
	if err := s.confirm(ctx, req.Group, status); err != nil {
		return nil, err
	}
	return r.release(status.Term, req.Orphans), nil
}

// confirm waits for all publishes that are on their way to this node, and checks that no later leader exists.
func (s settler) confirm(ctx context.Context, group string, own seam.RaftStatus) error {
	ctx, cancel := context.WithTimeout(ctx, confirmLimit)
	defer cancel()
	names := slices.Sorted(maps.Keys(streams.NewestRoutes(streams.Routes(s.srv))))
	terms, errs := make([]uint64, len(names)), make([]error, len(names))
	var asks sync.WaitGroup
	for i, name := range names {
		asks.Go(func() { terms[i], errs[i] = s.flush(ctx, name, group) })
	}
	asks.Wait()
	followers := 0
	for i, name := range names {
		switch {
		case errs[i] != nil:
			return fmt.Errorf("ask %s: %w", name, errs[i])
		case terms[i] > own.Term:
			return errNotLeader
		case terms[i] == own.Term && slices.Contains(own.Members, store.PeerID(name)):
			followers++
		}
	}
	if 1+followers < own.Quorum {
		return errNotLeader
	}
	return nil
}

// flush returns a node's term in a group, once all that its clients have sent so far has arrived here. One route
// carries all messages of an account, in their order.
func (s settler) flush(ctx context.Context, node, group string) (term uint64, _ error) {
	peer, err := sysreq.JSON[termResponse](ctx, s.sys, subjectTerm+store.PeerID(node), groupRequest{group})
	if err == nil {
		_, err = s.bus.RequestWithContext(ctx, peer.Echo, nil)
	}
	return peer.Term, err
}

func (s settler) answerTerm(req groupRequest) termResponse {
	resp := termResponse{Echo: s.echo}
	if node := seam.RaftNode(s.srv, req.Group); node != nil {
		resp.Term = node.Term()
	}
	return resp
}

// listen answers the other nodes, for as long as the connections last.
func (s settler) listen(ctx context.Context) error {
	self := s.srv.NodeName()
	term := sysreq.Handler(s.answerTerm)
	unstored := sysreq.Handler(func(req unstoredRequest) unstoredResponse { return s.answerUnstored(ctx, req) })
	_, errEcho := s.bus.Subscribe(s.echo, func(m *nats.Msg) { _ = m.Respond(nil) })
	_, errTerm := s.sys.Subscribe(subjectTerm+self, func(m *nats.Msg) { go term(m) })
	_, errUnstored := s.sys.Subscribe(subjectUnstored+self, func(m *nats.Msg) { go unstored(m) })
	_, errPulls := s.sys.Subscribe(subjectPulls+self, sysreq.Handler(s.answerPulls))
	return errors.Join(errEcho, errTerm, errUnstored, errPulls)
}
