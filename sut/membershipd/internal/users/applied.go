package users

import (
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file tracks how far the other nodes have applied the access buckets. Each node broadcasts its revisions. After
// a change, the API waits for these announcements, so that it can tell the client on which nodes the change has taken
// effect.
//
// The access buckets are the KV buckets of users, roles, rooms and members. Every node follows them into its Cache,
// and access.Revisions holds one revision for each bucket. For example, after a write at revision 12 of the users
// bucket, a node is "done" once it has announced at least 12 for that bucket, and "pending" until then.

// applyNotice is a node's announcement of the revisions that it has applied, and of those that it knows were written.
type applyNotice struct {
	Node    string           `json:"node"`
	Key     string           `json:"key"` // public key of the node's internal identity
	Applied access.Revisions `json:"applied"`
	Written access.Revisions `json:"written"`
	Grants  bool             `json:"grants"` // the node can read roles that grant object stores and services

	Creators bool `json:"creators"` // the node records who creates a consumer; see consumer_requests.go
}

// Announce broadcasts the revisions that this node has saved to disk, and the revisions that it knows were written.
// Grants and Creators are always true in this release; older releases omit them. Delivery is best effort, because the
// other nodes also watch the buckets themselves.
func (p *Cache) Announce(nc *nats.Conn, written access.Revisions) {
	body, err := json.Marshal(applyNotice{Node: p.node, Key: p.key, Applied: p.OnDisk(), Written: written, Grants: true,
		Creators: true})
	if err == nil {
		_ = nc.Publish(subjectApplied, body)
	}
}

// appliedRevisions holds what the other nodes have announced.
type appliedRevisions struct {
	mu            sync.Mutex
	nodes         map[string]nodeApplied
	changed       chan struct{}          // closed and replaced by wake
	reportWritten func(access.Revisions) // called with the revisions that others know to be written
}

// nodeApplied is the state from another node's latest announcement.
type nodeApplied struct {
	announcedAt time.Time // when the announcement arrived
	key         string    // see applyNotice.Key
	progress    [access.NumBuckets]progress
	lacksGrants bool // the node's release cannot read roles that grant object stores and services

	ignoresCreators bool // the node's release does not record who creates a consumer
}

// progress tracks how far another node has applied one bucket.
//
// If the bucket was replaced or lost its latest entries, that node may still announce a high revision of the old
// contents, which would seem to cover every new write. An announced revision therefore counts only once this node has
// reached it too. Under constant writes, the latest announcement may always be ahead of this node, so an earlier one is
// kept as the next goal. For example, after each call of confirm:
//
//	announced  this node  awaited  confirmed
//	    7          5         7         0      7 may belong to the old contents
//	    9          7         9         7      this node has reached the awaited 7
//	    9          9         9         9
type progress struct {
	announced uint64 // the latest announcement
	awaited   uint64 // the announcement that this node must reach next
	confirmed uint64 // the latest announcement that this node was seen to reach
}

// announce records an announcement. A revision lower than before also lowers the awaited and confirmed revisions.
func (p *progress) announce(revision uint64) {
	p.announced = revision
	p.awaited = min(p.awaited, revision)
	p.confirmed = min(p.confirmed, revision)
}

// confirm returns the other node's confirmed revision, given this node's revision of the bucket.
func (p *progress) confirm(mine uint64) uint64 {
	switch {
	case p.announced <= mine: // this node has reached the latest announcement
		p.confirmed, p.awaited = p.announced, p.announced
	case p.awaited <= mine: // it has reached the earlier one, so await the latest next
		p.confirmed, p.awaited = p.awaited, p.announced
	case p.confirmed > mine: // this node's revision went back, because it reloaded the bucket
		p.confirmed = 0
	}
	return p.confirmed
}

func newAppliedRevisions() *appliedRevisions {
	return &appliedRevisions{nodes: map[string]nodeApplied{}, changed: make(chan struct{})}
}

// onAnnouncement processes an announcement. It ignores malformed ones, and those from this node.
func (a *appliedRevisions) onAnnouncement(self string, body []byte) {
	var notice applyNotice
	if err := json.Unmarshal(body, &notice); err != nil || notice.Node == self || !streams.ValidName(notice.Node) {
		return
	}
	a.mu.Lock()
	peer := nodeApplied{announcedAt: time.Now(), key: notice.Key, progress: a.nodes[notice.Node].progress,
		lacksGrants: !notice.Grants, ignoresCreators: !notice.Creators}
	for bucket, revision := range notice.Applied {
		peer.progress[bucket].announce(revision)
	}
	a.nodes[notice.Node] = peer
	reportWritten := a.reportWritten
	a.mu.Unlock()
	a.wake()
	if reportWritten == nil {
		return
	}
	// A revision that was applied must have been written.
	for bucket := range notice.Written {
		notice.Written[bucket] = max(notice.Written[bucket], notice.Applied[bucket])
	}
	reportWritten(notice.Written)
}

// wake makes the goroutines that wait on a.changed check again.
func (a *appliedRevisions) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.changed)
	a.changed = make(chan struct{})
}

// isNode reports whether another node has announced key as its identity. Only nodes can publish announcements.
func (a *appliedRevisions) isNode(key string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range a.nodes {
		if n.key != "" && n.key == key {
			return true
		}
	}
	return false
}

// anyIgnoresCreators reports whether a running node has a release that does not record who creates a consumer.
func (a *appliedRevisions) anyIgnoresCreators() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range a.nodes {
		if n.ignoresCreators && time.Since(n.announcedAt) <= maxAnnouncementAge {
			return true
		}
	}
	return false
}

// onWritten sets the function that is called for each announcement, with the revisions known to be written.
func (a *appliedRevisions) onWritten(f func(access.Revisions)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reportWritten = f
}

// splitByProgress divides nodes into those that have applied the want revisions (done) and the rest (pending). The
// nodes map says whether each node is up, and mine holds this node's revisions.
//
// The wait result reports whether a pending node is worth waiting for: it is up, and has announced either recently or
// not at all yet. The changed channel is closed when it is time to check again.
func (a *appliedRevisions) splitByProgress(nodes map[string]bool, want, mine access.Revisions) (done, pending []string,
	wait bool, changed <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for node, up := range nodes {
		peer, ok := a.nodes[node]
		applied := a.confirm(node, mine)
		if ok && applied.Reached(want) {
			done = append(done, node)
			continue
		}
		pending = append(pending, node)
		mayAnnounce := !ok || time.Since(peer.announcedAt) <= maxAnnouncementAge
		wait = wait || (up && mayAnnounce)
	}
	return done, pending, wait, a.changed
}

// confirm returns a node's confirmed revisions; see progress. The caller must hold a.mu.
func (a *appliedRevisions) confirm(node string, mine access.Revisions) (applied access.Revisions) {
	peer, ok := a.nodes[node]
	if !ok {
		return applied
	}
	for b := range applied {
		applied[b] = peer.progress[b].confirm(mine[b])
	}
	a.nodes[node] = peer
	return applied
}
