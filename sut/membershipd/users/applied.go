package users

import (
	"encoding/json"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// applyNotice tells other nodes what this one has applied, and what it knows to be written.
type applyNotice struct {
	Node    string           `json:"node"`
	Key     string           `json:"key"` // public key of the node's own identity
	Applied access.Revisions `json:"applied"`
	Written access.Revisions `json:"written"`
	Grants  bool             `json:"grants"` // see Cache.LacksApplicationGrants
}

// Announce tells the other nodes. It is only a hint: they also look for themselves.
func (p *Cache) Announce(nc *nats.Conn, written access.Revisions) {
	body, err := json.Marshal(applyNotice{Node: p.node, Key: p.key, Applied: p.OnDisk(), Written: written, Grants: true})
	if err == nil {
		_ = nc.Publish(subjectApplied, body)
	}
}

// appliedRevisions holds what the other nodes have announced.
type appliedRevisions struct {
	mu      sync.Mutex
	nodes   map[string]nodeApplied
	changed chan struct{}
	written func(access.Revisions) // called with the revisions that others know to be written
}

type nodeApplied struct {
	at       time.Time
	key      string
	progress [access.NumBuckets]progress
	older    bool
}

// progress is how far another node has applied one bucket. If the bucket was replaced or lost its end, that
// node may still announce a revision of the former content. So a revision counts only once this node has it too.
type progress struct {
	announced uint64
	awaited   uint64 // an earlier announcement, because under constant writes the latest may always be ahead
	confirmed uint64
}

func (p *progress) announce(revision uint64) {
	p.announced, p.awaited, p.confirmed = revision, min(p.awaited, revision), min(p.confirmed, revision)
}

// confirm returns the revision that counts, given the one that this node has.
func (p *progress) confirm(mine uint64) uint64 {
	switch {
	case p.announced <= mine:
		p.confirmed, p.awaited = p.announced, p.announced
	case p.awaited <= mine:
		p.confirmed, p.awaited = p.awaited, p.announced
	case p.confirmed > mine: // this node has read the bucket anew
		p.confirmed = 0
	}
	return p.confirmed
}

func newAppliedRevisions() *appliedRevisions {
	return &appliedRevisions{nodes: map[string]nodeApplied{}, changed: make(chan struct{})}
}

func (a *appliedRevisions) hear(self string, body []byte) {
	var n applyNotice
	if err := json.Unmarshal(body, &n); err != nil || n.Node == self || !streams.ValidName(n.Node) {
		return
	}
	a.mu.Lock()
	told := nodeApplied{at: time.Now(), key: n.Key, progress: a.nodes[n.Node].progress, older: !n.Grants}
	for b, revision := range n.Applied {
		told.progress[b].announce(revision)
	}
	a.nodes[n.Node] = told
	written := a.written
	a.mu.Unlock()
	a.wake()
	if written == nil {
		return
	}
	for b := range n.Written {
		n.Written[b] = max(n.Written[b], n.Applied[b])
	}
	written(n.Written)
}

// wake makes waiters check again.
func (a *appliedRevisions) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.changed)
	a.changed = make(chan struct{})
}

// isNode reports whether key is the identity of another node. Only nodes can announce keys here.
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

// onWritten sets the function to call.
func (a *appliedRevisions) onWritten(f func(access.Revisions)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.written = f
}

// behind lists which nodes have applied the revisions. nodes maps names to whether the node is up.
// wait means that a pending node is worth waiting for.
func (a *appliedRevisions) behind(nodes map[string]bool, want, mine access.Revisions) (done, pending []string,
	wait bool, changed <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for n, there := range nodes {
		told, ok := a.nodes[n]
		applied := a.confirm(n, mine)
		if ok && applied.Reached(want) {
			done = append(done, n)
			continue
		}
		pending = append(pending, n)
		wait = wait || there && (!ok || time.Since(told.at) <= announceFresh)
	}
	return done, pending, wait, a.changed
}

// confirm returns the revisions of a node that count. The caller holds the lock.
func (a *appliedRevisions) confirm(node string, mine access.Revisions) (applied access.Revisions) {
	told, ok := a.nodes[node]
	if !ok {
		return applied
	}
	for b := range applied {
		applied[b] = told.progress[b].confirm(mine[b])
	}
	a.nodes[node] = told
	return applied
}
