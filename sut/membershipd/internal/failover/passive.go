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

// passiveTimeout is longer than an idle leader's silence. It skips one heartbeat after a write.
const passiveTimeout = 2*seam.RaftHeartbeat + tickInterval

// askPassive reads the ballots of a node that takes no part in pre-votes: it runs an older release,
// or has fast failover switched off. It returns nil if the node does not answer.
func askPassive(ctx context.Context, sys *nats.Conn, serverID string, accounts []string) ballots {
	routez, err := sysreq.Routez(ctx, sys, serverID)
	if err != nil {
		return nil
	}
	all := ballots{}
	for _, account := range accounts {
		groups, err := sysreq.Raftz(ctx, sys, serverID, account)
		if err != nil {
			return nil
		}
		for name, g := range groups {
			all[name] = passiveBallot(g, routez.Routes)
		}
	}
	return all
}

func passiveBallot(g server.RaftzGroup, routes []*server.RouteInfo) ballot {
	b := ballot{Term: g.Term, Vote: g.Vote, Candidate: g.State == server.Candidate.String(), LastTerm: g.PTerm,
		LastIndex: g.PIndex, passive: true}
	leader := g.Peers[g.Leader]
	silence, _ := time.ParseDuration(leader.LastSeen) // if it is unknown, the routes decide
	routed := slices.ContainsFunc(routes, func(r *server.RouteInfo) bool { return r.RemoteName == leader.Name })
	if g.Leader == g.ID || routed && silence < passiveTimeout {
		b.Leader = g.Leader
	}
	return b
}
