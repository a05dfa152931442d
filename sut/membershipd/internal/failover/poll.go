package failover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
)

// This file exchanges the ballots of pre-votes. One request to a peer covers many groups.
//
// A pre-vote asks the members of a Raft group without a leader whether an election could succeed, without changing
// any Raft state. A ballot is one member's answer (prevote.go). The view lists the other nodes that the failure
// detector has not lost (detector.go). A node that does not listen for pre-votes is passive, and is asked through
// nats-server's monitoring API instead (passive.go).

const (
	// subjectPrevote is followed by a node ID. It is in the system account, like Raft's own subjects, so a
	// reply shows that votes would get through too.
	subjectPrevote      = "unibus.internal.prevote."
	maxGroupsPerRequest = 2000                  // keeps a reply within the account's payload limit of 1 MB
	recheckInterval     = 20 * time.Millisecond // how often a poll checks whether an awaited peer has failed
)

type prevoteRequest struct {
	Groups []string `json:"groups"`
}

type prevoteResponse struct {
	Ballots ballots `json:"ballots"`
}

// ballots holds one node's ballots by group name. A group is absent if it does not run on that node.
type ballots map[string]ballot

// handlePrevote handles another node's prevoteRequest. It changes no Raft state.
func (e *elector) handlePrevote(req prevoteRequest) prevoteResponse {
	v := e.detector.refresh()
	resp := prevoteResponse{Ballots: ballots{}}
	for _, name := range req.Groups {
		node := seam.RaftNode(e.Server, name)
		if node == nil || node.State() == server.Closed {
			continue
		}
		resp.Ballots[name] = ballot{Busy: true} // stays if the server holds the Raft node's lock
		if s, ok := e.raft.Status(node); ok {
			resp.Ballots[name] = newBallot(e.self, s, v)
		}
	}
	return resp
}

// poll asks each peer in the view for its ballots in the leaderless groups that it may share with this node. It
// returns the answers by node ID. A peer that did not reply has a nil entry. A peer that fell silent, was lost
// or restarted during the poll has no entry.
func (e *elector) poll(ctx context.Context, v peerView, leaderless []*election) map[string]ballots {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		id      string
		ballots ballots
	}
	replies := make(chan reply, len(v))
	awaited := maps.Clone(v)
	for id, p := range v {
		accounts := map[string]string{}
		for _, el := range leaderless {
			if isMember(id, el.status) || mayHaveUnknownMembers(el.node.Group(), el.status) {
				accounts[el.node.Group()] = el.status.Account
			}
		}
		go func() { replies <- reply{id: id, ballots: e.ask(ctx, id, p, accounts)} }()
	}
	answers := map[string]ballots{}
	for len(awaited) > 0 {
		select {
		case r := <-replies:
			answers[r.id] = r.ballots
			delete(awaited, r.id)
		case <-time.After(recheckInterval): // several nodes may fail together; do not wait for their timeouts
			current := e.detector.refresh().withoutSilent()
			maps.DeleteFunc(awaited, func(id string, p peer) bool { return current[id].serverID != p.serverID })
		}
	}
	return answers
}

// ask returns one peer's ballots, or nil if the peer does not reply. accounts maps each group's name to its
// account.
func (e *elector) ask(ctx context.Context, id string, p peer, accounts map[string]string) ballots {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	byGroup := ballots{}
	for groups := range slices.Chunk(slices.Sorted(maps.Keys(accounts)), maxGroupsPerRequest) {
		resp, err := sysreq.JSON[prevoteResponse](ctx, e.SysConn, subjectPrevote+id, prevoteRequest{Groups: groups})
		if errors.Is(err, nats.ErrNoResponders) {
			return askPassive(ctx, e.SysConn, p.serverID, slices.Compact(slices.Sorted(maps.Values(accounts))))
		}
		if err != nil {
			return nil
		}
		maps.Copy(byGroup, resp.Ballots)
	}
	return byGroup
}
