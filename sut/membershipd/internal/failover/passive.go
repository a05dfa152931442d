package failover

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
)

// This file lets a pre-vote include passive nodes, which do not answer pre-votes because they run an older
// release or have fast failover turned off. Their ballots are derived from nats-server's monitoring API.
//
// A pre-vote asks a Raft group's members whether an election could succeed. A ballot is one member's answer: its
// term, the end of its log, and the leader that it still hears, if any (prevote.go).

// passiveTimeout is how long a passive member may not have heard its leader and still count as following it. It
// exceeds two heartbeat intervals, because a healthy leader skips one heartbeat after a write.
const passiveTimeout = 2*seam.HeartbeatInterval + tickInterval

// askPassive returns a passive node's ballots for all groups of the given accounts, or nil if the node does not
// answer.
func askPassive(ctx context.Context, sys *nats.Conn, serverID string, accounts []string) ballots {
	routez, err := sysreq.Routez(ctx, sys, serverID)
	if err != nil {
		return nil
	}
	byGroup := ballots{}
	for _, account := range accounts {
		groups, err := sysreq.Raftz(ctx, sys, serverID, account)
		if err != nil {
			return nil
		}
		for name, g := range groups {
			byGroup[name] = passiveBallot(g, routez.Routes)
		}
	}
	return byGroup
}

// passiveBallot derives a ballot from a group's RAFTZ report and the reporting node's routes.
func passiveBallot(g server.RaftzGroup, routes []*server.RouteInfo) ballot {
	b := ballot{Term: g.Term, Vote: g.Vote, Candidate: g.State == server.Candidate.String(), LastTerm: g.PTerm,
		LastIndex: g.PIndex, passive: true}
	leader := g.Peers[g.Leader]
	silence, _ := time.ParseDuration(leader.LastSeen) // 0 if unknown, so that only the routes decide
	routed := slices.ContainsFunc(routes, func(r *server.RouteInfo) bool { return r.RemoteName == leader.Name })
	if g.Leader == g.ID || routed && silence < passiveTimeout {
		b.Leader = g.Leader
	}
	return b
}
