package failover

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file moves leaderships away from the two ends of a broken link.
//
// Routes do not forward messages. If the link between nodes A and B fails, clients and replicas on A cannot
// reach a leader on B, although B still has a quorum with C. So A and B both hand their groups over to C, which
// reaches both.
//
// A group moves only to a node that reaches every node that its leader reaches, and at least one more. So the
// group cannot move back while the links stay as they are.
//
// A node reaches a peer if its failure detector hears from that peer, and otherwise has lost it (detector.go). A
// peerView lists peers that this node reaches.

const (
	subjectReach = "unibus.internal.reach." // followed by a node ID
	// brokenTicks is for how many consecutive ticks another node must reach a peer that this node has lost,
	// before the link counts as broken. Nodes do not all notice at the same instant that a peer has died or
	// returned.
	brokenTicks = 4
	// handoverCooldown is the minimum time between two handovers of one group. The successor may fail to win,
	// and nats-server may pass the group back while it moves a stream.
	handoverCooldown = 5 * time.Second
)

// Nodes of different releases exchange these messages, so fields may only be added.
type (
	reachRequest struct {
		Groups []string `json:"groups,omitempty"`
	}
	reachResponse struct {
		Hears []string `json:"hears"`           // IDs of the nodes that the responder reaches and does not expect to lose
		Ready []string `json:"ready,omitempty"` // the requested groups that the responder could lead now
	}
)

// A handover transfers this node's leaderships to better connected nodes, and answers other nodes that want to
// do so.
type handover struct {
	Config
	self     string // this node's ID
	raft     *seam.Raft
	detector *detector

	betterForTicks map[string]int       // by node ID: consecutive ticks in which it reached more than this node
	handedOverAt   map[string]time.Time // by group
}

func (h *handover) run(ctx context.Context) {
	for tick.WaitHalfway(ctx, tickInterval) { // between ticks, when all nodes' detectors are up to date
		maps.DeleteFunc(h.handedOverAt, func(_ string, at time.Time) bool { return time.Since(at) > handoverCooldown })
		if nodes := h.betterNodes(ctx); len(nodes) > 0 {
			h.transfer(h.successors(ctx, nodes))
		}
	}
}

// betterNodes returns the peers that have been better connected than this node for brokenTicks. It sends no
// requests while this node has lost no peer.
func (h *handover) betterNodes(ctx context.Context) peerView {
	meta := seam.MetaNode(h.Server)
	reachable := h.detector.cachedView()
	before := h.betterForTicks
	h.betterForTicks = map[string]int{}
	if meta == nil {
		return nil
	}
	members := h.raft.AwaitStatus(meta).Members // the meta group's members are the nodes of the cluster
	lost := reachable.lostMembers(h.self, members)
	if len(lost) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(reachable)) {
		reached := append(h.ask(ctx, id, reachable[id], nil).Hears, id) // ask about no groups; a node reaches itself
		if reachesMore(reached, members, lost) {
			h.betterForTicks[id] = before[id] + 1
		}
		if h.betterForTicks[id] < brokenTicks {
			delete(reachable, id)
		}
	}
	return reachable
}

// reachesMore reports whether another node reaches every member that this node reaches, and at least one more.
// reached lists the nodes that the other node reaches, and lost lists the members that this node has lost.
func reachesMore(reached, members, lost []string) (more bool) {
	for _, id := range members {
		theirs, ours := slices.Contains(reached, id), !slices.Contains(lost, id)
		if ours && !theirs {
			return false
		}
		more = more || theirs != ours
	}
	return more
}

// successors returns, for each group that this node leads and has not handed over recently, the nodes that are
// ready to lead it.
func (h *handover) successors(ctx context.Context, nodes peerView) map[string][]string {
	var led []string
	for _, node := range h.raft.Groups() {
		if _, recently := h.handedOverAt[node.Group()]; node.Leader() && !recently {
			led = append(led, node.Group())
		}
	}
	ready := map[string][]string{}
	for groups := range slices.Chunk(led, maxGroupsPerRequest) {
		for _, id := range slices.Sorted(maps.Keys(nodes)) {
			for _, group := range h.ask(ctx, id, nodes[id], groups).Ready {
				ready[group] = append(ready[group], id)
			}
		}
	}
	return ready
}

// transfer hands each group over to one of its successors, round-robin, and waits for the transfers.
func (h *handover) transfer(successors map[string][]string) {
	var transfers sync.WaitGroup
	defer transfers.Wait()
	slots := make(chan struct{}, maxCampaigns) // each transfer starts an election, with syncs on every member
	count := 0
	for _, group := range slices.Sorted(maps.Keys(successors)) {
		node := seam.RaftNode(h.Server, group)
		if node == nil || h.raft.AwaitStatus(node).CampaignBlocked { // an observer, joining or paused, as in a restore
			continue
		}
		successor := successors[group][count%len(successors[group])]
		h.handedOverAt[group] = time.Now()
		count++
		slots <- struct{}{}
		transfers.Go(func() {
			h.Leadership.StepDown(node, leadership.BrokenLink, successor)
			<-slots
		})
	}
}

// ask sends a reachRequest to a peer. It returns an empty response if the peer does not reply, as is the case
// for a node with an older release or with fast failover turned off.
func (h *handover) ask(ctx context.Context, id string, p peer, groups []string) reachResponse {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	resp, _ := sysreq.JSON[reachResponse](ctx, h.SysConn, subjectReach+id, reachRequest{Groups: groups})
	return resp
}

// handleReach handles another node's reachRequest.
func (h *handover) handleReach(req reachRequest) reachResponse {
	began := time.Now()
	resp := reachResponse{Hears: h.detector.recentlyHeard()}
	for _, group := range req.Groups {
		if time.Since(began) > tickInterval { // the other node asks again for the rest
			break
		}
		if node := seam.RaftNode(h.Server, group); node != nil && h.couldLead(h.raft.AwaitStatus(node)) {
			resp.Ready = append(resp.Ready, group)
		}
	}
	return resp
}

// couldLead reports whether this node could take over a group now: it follows the current leader with an entry of the
// current term, is not in a catch-up, and may campaign.
func (h *handover) couldLead(s seam.RaftStatus) bool {
	keepsUp := s.State == server.Follower && s.LastTerm == s.Term && !s.CatchingUp
	return keepsUp && !s.CampaignBlocked && isMember(h.self, s)
}
