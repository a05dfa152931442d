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

const (
	subjectReach = "unibus.internal.reach." // followed by a node id
	// brokenTicks is how many times in a row another node must hear a peer that this one has lost. Nodes do not
	// notice at the same instant that a peer dies or returns.
	brokenTicks = 4
	// handoverPause is the least time between two handovers of one group. Its successor may fail to win, and
	// nats-server may pass the group back while it moves a stream.
	handoverPause = 5 * time.Second
)

// Nodes of different releases exchange these: only add fields.
type (
	reachRequest struct {
		Groups []string `json:"groups,omitempty"`
	}
	reachResponse struct {
		Hears []string `json:"hears"`           // node ids
		Ready []string `json:"ready,omitempty"` // the groups of the request that the node could lead now
	}
)

// handover moves leaderships away from the ends of a broken link. Routes forward nothing, so the clients and
// replicas at one end cannot reach a leader at the other.
//
// A group only goes to a node that reaches all that its leader does, and more. So it cannot come back while the
// links stay as they are.
type handover struct {
	Config
	self     string // node id
	raft     *seam.Raft
	detector *detector

	better map[string]int       // by node id: for how many ticks it has reached more than this node
	passed map[string]time.Time // by group
}

func (h *handover) run(ctx context.Context) {
	for tick.WaitBetween(ctx, tickInterval) { // the detectors of all nodes have counted by then
		maps.DeleteFunc(h.passed, func(_ string, at time.Time) bool { return time.Since(at) > handoverPause })
		if nodes := h.betterNodes(ctx); len(nodes) > 0 {
			h.pass(h.successors(ctx, nodes))
		}
	}
}

// betterNodes returns the nodes that have reached more than this one for long enough. It asks nothing while this
// node hears all others.
func (h *handover) betterNodes(ctx context.Context) view {
	meta, v, before := seam.MetaNode(h.Server), h.detector.latest(), h.better
	h.better = map[string]int{}
	if meta == nil {
		return nil
	}
	members := h.raft.AwaitStatus(meta).Members
	lost := v.lost(h.self, members)
	if len(lost) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(v)) {
		reached := append(h.ask(ctx, id, v[id], nil).Hears, id)
		if reachesMore(reached, members, lost) {
			h.better[id] = before[id] + 1
		}
		if h.better[id] < brokenTicks {
			delete(v, id)
		}
	}
	return v
}

// reachesMore compares the nodes that another one reaches with the members that this one has lost.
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

// successors returns, for each group that this node leads, those of the nodes that are ready to.
func (h *handover) successors(ctx context.Context, nodes view) map[string][]string {
	var led []string
	for _, node := range h.raft.Groups() {
		if _, lately := h.passed[node.Group()]; node.Leader() && !lately {
			led = append(led, node.Group())
		}
	}
	ready := map[string][]string{}
	for groups := range slices.Chunk(led, groupsPerAsk) {
		for _, id := range slices.Sorted(maps.Keys(nodes)) {
			for _, group := range h.ask(ctx, id, nodes[id], groups).Ready {
				ready[group] = append(ready[group], id)
			}
		}
	}
	return ready
}

// pass spreads groups over their successors.
func (h *handover) pass(successors map[string][]string) {
	var transfers sync.WaitGroup
	defer transfers.Wait()
	turns, passed := make(chan struct{}, maxCampaigns), 0
	for _, group := range slices.Sorted(maps.Keys(successors)) {
		node := seam.RaftNode(h.Server, group)
		if node == nil || h.raft.AwaitStatus(node).Barred { // as while it receives a restore
			continue
		}
		successor := successors[group][passed%len(successors[group])]
		h.passed[group] = time.Now()
		passed++
		turns <- struct{}{}
		transfers.Go(func() {
			h.Leadership.StepDown(node, leadership.BrokenLink, successor)
			<-turns
		})
	}
}

// ask returns an empty response if the node gives none, as a passive or older one does.
func (h *handover) ask(ctx context.Context, id string, p peer, groups []string) reachResponse {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	resp, _ := sysreq.JSON[reachResponse](ctx, h.System, subjectReach+id, reachRequest{groups})
	return resp
}

func (h *handover) answer(req reachRequest) reachResponse {
	began, resp := time.Now(), reachResponse{Hears: h.detector.talking()}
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

func (h *handover) couldLead(s seam.RaftStatus) bool {
	keepsUp := s.State == server.Follower && s.LastTerm == s.Term && !s.Catching
	return keepsUp && !s.Barred && isMember(h.self, s)
}
