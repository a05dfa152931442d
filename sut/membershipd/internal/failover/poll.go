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

const (
	// subjectPrevote is followed by a node id. It is in the system account, like Raft's own subjects, so
	// an answer shows that votes get through.
	subjectPrevote = "unibus.internal.prevote."
	groupsPerAsk   = 2000 // their ballots fit into the account's 1 MB
	recheck        = 20 * time.Millisecond
)

type prevoteRequest struct {
	Groups []string `json:"groups"`
}

type prevoteResponse struct {
	Ballots ballots `json:"ballots"`
}

// ballots are those of one node, by group. A group is missing if it does not run there.
type ballots map[string]ballot

// answer tells another node what this one knows of some groups. It changes nothing.
func (e *elector) answer(req prevoteRequest) prevoteResponse {
	v, resp := e.detector.look(), prevoteResponse{ballots{}}
	for _, name := range req.Groups {
		node := seam.RaftNode(e.Server, name)
		if node == nil || node.State() == server.Closed {
			continue
		}
		resp.Ballots[name] = ballot{Busy: true}
		if s, ok := e.raft.Status(node); ok {
			resp.Ballots[name] = newBallot(e.self, s, v)
		}
	}
	return resp
}

// poll asks each node of the view about all groups that it may share with this one. It returns the
// answers by node id; nil is the answer of a node that gave none, although it is not lost.
func (e *elector) poll(ctx context.Context, v view, open []*election) map[string]ballots {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type reply struct {
		id      string
		ballots ballots
	}
	replies, awaited := make(chan reply, len(v)), maps.Clone(v)
	for id, p := range v {
		accounts := map[string]string{}
		for _, el := range open {
			if isMember(id, el.status) || mayMissMembers(el.node.Group(), el.status) {
				accounts[el.node.Group()] = el.status.Account
			}
		}
		go func() { replies <- reply{id, e.ask(ctx, id, p, accounts)} }()
	}
	answers := map[string]ballots{}
	for len(awaited) > 0 {
		select {
		case r := <-replies:
			answers[r.id] = r.ballots
			delete(awaited, r.id)
		case <-time.After(recheck): // several nodes may fail together
			now := e.detector.look().answering()
			maps.DeleteFunc(awaited, func(id string, p peer) bool { return now[id].server != p.server })
		}
	}
	return answers
}

// ask returns nil if the node does not answer. accounts has the groups, each with its account.
func (e *elector) ask(ctx context.Context, id string, p peer, accounts map[string]string) ballots {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	all := ballots{}
	for groups := range slices.Chunk(slices.Sorted(maps.Keys(accounts)), groupsPerAsk) {
		resp, err := sysreq.JSON[prevoteResponse](ctx, e.System, subjectPrevote+id, prevoteRequest{groups})
		if errors.Is(err, nats.ErrNoResponders) {
			return askPassive(ctx, e.System, p.server, slices.Compact(slices.Sorted(maps.Values(accounts))))
		}
		if err != nil {
			return nil
		}
		maps.Copy(all, resp.Ballots)
	}
	return all
}
