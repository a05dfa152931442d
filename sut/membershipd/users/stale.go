package users

import (
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/firewall"
)

// This file stops serving users on a node that has had no contact with a majority for too long. Any of these users may
// have been disabled meanwhile.
//
// The node takes all permissions from the open connections, but leaves them open. A client gives up for good after a
// number of failed reconnects, by default within two minutes, so closing its connection would make the outage outlast
// the loss of the quorum. Once the node is current again, it closes the connections. The clients then reconnect at the
// first attempt, and renew their subscriptions.

// suspendSessionsIfStale applies that rule. Only Refresh calls it.
func (p *Cache) suspendSessionsIfStale() {
	p.mu.Lock() // as for every change of a session's rights
	defer p.mu.Unlock()
	if !p.Stale() {
		for cid := range p.suspendedSessions {
			p.disconnect(cid)
		}
		p.suspendedSessions = nil
		return
	}
	if p.Age() < 0 && len(p.sessions.list()) == 0 {
		return // a starting node that has never heard a majority has admitted nobody
	}
	if p.suspendedSessions == nil {
		p.suspendedSessions = map[uint64]bool{}
		p.log.Warn("stop serving users: this node has had no contact with a majority for --auth-max-staleness, and "+
			"cannot know of revocations", "limit", p.maxStale)
	}
	for cid, s := range p.sessions.list() {
		// Without its session, no later change of a record gives the connection permissions again.
		p.sessions.remove(cid)
		p.suspendedSessions[cid] = true
		if s.client.leaf || s.client.change(noPermissions(s.rights)) != nil { // a leaf node never gives up
			p.disconnect(cid)
		}
	}
}

func noPermissions(r rights) grant {
	var none access.Permissions
	return grant{permissions: serverPermissions(none), rights: r,
		rules: firewall.Rules{MayPublish: none.MayPublish, MaySubscribe: none.MaySubscribe}}
}
