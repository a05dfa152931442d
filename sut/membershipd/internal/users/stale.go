package users

import (
	"maps"
	"net"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file stops serving users on a node that has had no contact with a majority for too long. Any of these users may
// have been disabled meanwhile.
//
// The node cannot tell whether it is cut off from a healthy majority, or whether there is no quorum anywhere. In the
// first case its clients should move to another node. In the second case they must not be refused everywhere, because a
// client gives up for good after a number of failed reconnects, by default within two minutes. So the node lets the
// clients find out:
//
//  1. It closes their connections without an error, and each client tries the other nodes that it knows.
//  2. A client that comes back has found no better node. The node parks it: the login succeeds, which resets the
//     client's count of failed reconnects, but the connection has no permissions.
//  3. After a while, the node closes the parked connection, and the client looks again.
//
// The node recognizes a returning client by its key and IP address. It drops all other logins of users, so that a new
// client goes on to a healthy node. Once the node is current again, it closes the parked connections. The clients then
// reconnect at the first attempt, and renew their subscriptions.

const (
	// returnWindow is the time that a client has to try the other nodes and come back. It is short, because a new
	// connection with the same key and address is parked too.
	returnWindow = 30 * time.Second

	// A connection stays parked for as long as the node had been stale at its login, within these limits. Frequent
	// rounds would use up the client's reconnect attempts for the other nodes.
	minParking, maxParking = 2 * time.Second, time.Minute
)

// origin identifies a client across its connections.
type origin struct{ key, address string }

func originOf(key string, c client) origin {
	address, _, _ := net.SplitHostPort(c.through.Client().String())
	return origin{key, address}
}

// A departure records that the node has closed a connection because it is stale.
type departure struct {
	rights rights // for the user's name and limits
	at     time.Time
}

type parkedConnection struct {
	session
	since time.Time
}

// parking holds the state of these rules.
type parking struct {
	staleSince time.Time // zero while the node is current; only Refresh uses it

	mu       sync.Mutex
	departed map[origin]departure
	parked   map[uint64]parkedConnection // by connection ID
	perUser  map[string]int              // number of parked connections
}

func newParking() *parking {
	return &parking{departed: map[origin]departure{}, parked: map[uint64]parkedConnection{},
		perUser: map[string]int{}}
}

// expectBack lets the client of a session that is about to be closed return within returnWindow.
func (k *parking) expectBack(s session) {
	if s.client.through == nil { // a leaf node never gives up
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.departed[originOf(s.key, s.client)] = departure{s.rights, time.Now()}
}

// lookup returns a grant without permissions if the client is expected back, and its user has room for a connection.
func (k *parking) lookup(key string, c client) (grant, bool) {
	if c.through == nil {
		return grant{}, false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	d, ok := k.departed[originOf(key, c)]
	if !ok || k.perUser[d.rights.name] >= d.rights.limits.Connections {
		return grant{}, false
	}
	var none access.Permissions
	return grant{account: streams.AccountBus, permissions: serverPermissions(none), rights: d.rights, parked: true,
		rules: firewall.Rules{MayPublish: none.MayPublish, MaySubscribe: none.MaySubscribe}}, true
}

// park registers a connection. It gets no session in the Cache, so no change of a record gives it permissions.
func (k *parking) park(cid uint64, s session) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.parked[cid] = parkedConnection{s, time.Now()}
	k.perUser[s.name]++
}

// takeDue removes and returns the open connections that have been parked for at least the given time. It also forgets
// closed connections, and the clients that have not come back.
func (k *parking) takeDue(after time.Duration, open func(cid uint64) bool) map[uint64]session {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.departed, func(_ origin, d departure) bool { return time.Since(d.at) > returnWindow })
	clear(k.perUser)
	due := map[uint64]session{}
	for cid, c := range k.parked {
		switch {
		case !open(cid):
			delete(k.parked, cid)
		case time.Since(c.since) >= after:
			delete(k.parked, cid)
			due[cid] = c.session
		default:
			k.perUser[c.name]++
		}
	}
	return due
}

// moveClientsIfStale applies the rules above. Only Refresh calls it.
func (p *Cache) moveClientsIfStale() {
	if !p.Stale() {
		p.parking.staleSince = time.Time{}
		for cid := range p.parking.takeDue(0, p.isOpen) {
			p.disconnect(cid)
		}
		return
	}
	if p.parking.staleSince.IsZero() {
		p.parking.staleSince = time.Now()
		if p.Age() >= 0 { // a starting node that has never heard a majority has not served anybody
			p.log.Warn("stop serving users: this node has had no contact with a majority for --auth-max-staleness, and "+
				"cannot know of revocations", "limit", p.maxStale)
		}
	}
	parkFor := min(max(time.Since(p.parking.staleSince)/2, minParking), maxParking)
	leaving := p.parking.takeDue(parkFor, p.isOpen)
	p.mu.Lock() // as for every change of a session's rights
	defer p.mu.Unlock()
	p.dropClosed(p.sessions.list())
	maps.Copy(leaving, p.sessions.list())
	for cid, s := range leaving {
		p.parking.expectBack(s)
		p.disconnect(cid)
	}
}
