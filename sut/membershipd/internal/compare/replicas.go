package compare

import (
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file tracks the node's replicas, and decides when each is due for a check.

// startupTailBytes is how much of a stream's tail the content scan compares first after a start. The node may have
// applied those messages from its Raft log under a different configuration than its peers did. The server compacts a
// log at 8 MiB.
const startupTailBytes = 16 << 20

// A replica is this node's replica of a replicated stream or consumer.
type replica struct {
	seam.Member
	asset     seam.Asset
	name      string      // escaped, for logs and status output
	stream    *replica    // a consumer's stream; nil if this replica is itself a stream
	resyncing atomic.Bool // the contents are being replaced, so they must not be compared
	fork      forkState
	initial   bool                // it existed before the node first caught up
	config    server.StreamConfig // as last seen, to detect updates; guarded by Comparer.listMu
	scanState

	// Only the replica's check uses these fields, and at most one check runs at a time.
	nextResyncAt  time.Time // no resync is attempted earlier
	resyncBackoff time.Duration
	disputeSaved  bool       // quarantineDisputed has succeeded for the current finding
	quarantined   seqset.Set // the sequences that quarantineDisputed has saved

	// Comparer.mu guards the remaining fields.
	due        bool // a check should start at notBefore
	checking   bool // a check is running
	checked    bool // some check has reached a decision, or found no peer to compare with
	notBefore  time.Time
	retryDelay time.Duration

	nextPeriodicAt time.Time
	lastProgress   progress // at the latest periodic poll
	trustedSeq     uint64   // the last sequence as of the periodic poll before that; a rescan starts after it
	rescanAfter    *uint64  // if set, the recent cursor must scan the messages after this sequence
	verified       verifiedSpans

	suspected seqset.Set // sequences that the next check must read
	finding   *finding   // nil unless the replica is known to differ

	// The operator's decisions; see resolve.go.
	chosen            bool // this replica wins every vote
	overruled         bool // its log has forked, and another replica was chosen
	lostJobsAbandoned bool // stop waiting for the messages that lostJobs returns

	// Only the replica's check writes these two fields, so the check may read them without the lock.
	replaced     bool // it was resynced, and no check has confirmed the result yet
	lastResyncAt time.Time
}

// progress tells whether a replica has changed between two polls: its applied log index, message count and last
// sequence.
type progress struct{ index, messages, last uint64 }

func (r *replica) closed() bool { return r.Node.State() == server.Closed }

// requestCheck schedules an immediate check, and a content scan of the latest messages. The caller must hold
// Comparer.mu.
func (r *replica) requestCheck() {
	r.due = true
	r.retryDelay = 0
	r.notBefore = time.Time{}
	if r.rescanAfter == nil {
		r.rescanAfter = new(r.trustedSeq)
	}
}

func (c *Comparer) allReplicas() (replicas []*replica) {
	c.withLock(func() { replicas = c.replicas })
	return replicas
}

// find returns the local replica of a Raft group, or nil.
func (c *Comparer) find(group string) (r *replica) {
	c.withLock(func() { r = c.byGroup[group] })
	// During startup, a peer's request can arrive before a poll has found the replica.
	if r == nil && !c.startupDone.Load() {
		c.refreshReplicas()
		c.withLock(func() { r = c.byGroup[group] })
	}
	return r
}

// refreshReplicas updates c.replicas from the meta group's assignments, and requests a check of each replica whose
// stream configuration has changed.
func (c *Comparer) refreshReplicas() {
	c.listMu.Lock()
	defer c.listMu.Unlock()
	meta := c.js.Meta()
	if !meta.Running || meta.Processed == c.listedIndex && !slices.ContainsFunc(c.allReplicas(), (*replica).closed) {
		return
	}
	c.listedIndex = meta.Processed
	var replicas []*replica
	var config server.StreamConfig // declared outside the loop, so that it is allocated only once
	byGroup := map[string]*replica{}
	streams := map[[2]string]*replica{}
	for _, a := range c.js.Assets() {
		if len(a.Peers) < 2 || !slices.Contains(a.Peers, c.self) {
			continue
		}
		m := c.js.Member(a)
		key := [2]string{a.Account, a.Stream}
		if m.Node == nil || a.Consumer != nil && streams[key] == nil {
			c.listedIndex = 0 // it has not started yet, so refresh again next time
			continue
		}
		r := c.byGroup[a.Group]
		if r == nil || r.Member != m || r.stream != streams[key] {
			r = newReplica(a, m, streams[key])
			r.initial = !c.wasCurrent.Load()
		}
		replicas = append(replicas, r)
		byGroup[a.Group] = r
		if a.Consumer == nil {
			streams[key] = r
		}
		if config = m.StreamConfig(); !reflect.DeepEqual(&config, &r.config) {
			r.config = config
			c.withLock(r.requestCheck)
		}
	}
	c.withLock(func() { c.replicas, c.byGroup = replicas, byGroup })
}

func newReplica(a seam.Asset, m seam.Member, stream *replica) *replica {
	r := &replica{Member: m, asset: a, stream: stream, name: escape(a.Name()), due: true}
	s := r.state()
	r.lastProgress.last = s.LastSeq
	// Estimate where the tail begins from the average message size.
	if s.Bytes > startupTailBytes {
		r.trustedSeq = s.LastSeq - min(s.LastSeq, s.Msgs/(s.Bytes/startupTailBytes))
	}
	return r
}

// poll marks replicas as due if they are behind, or have changed since their last periodic check. It also renews the
// fences, and notices quarantine files that the operator has removed.
func (c *Comparer) poll() {
	c.refreshReplicas()
	now := time.Now()
	for _, r := range c.allReplicas() {
		l := c.js.Log(r.Member)
		behind := !isCaughtUp(l)
		periodicDue := false
		c.withLock(func() {
			if behind {
				r.requestCheck()
			}
			periodicDue = !r.due && !r.checking && now.After(r.nextPeriodicAt)
		})
		if periodicDue {
			s := r.state()
			p := progress{l.Processed, s.Msgs, s.LastSeq}
			c.withLock(func() {
				r.due = r.due || p != r.lastProgress
				r.trustedSeq = r.lastProgress.last
				r.lastProgress = p
				r.nextPeriodicAt = now.Add(checkInterval)
			})
		}
	}
	c.updateFences()
	if len(c.Diverged.Files()) > 0 {
		c.Diverged.Refresh()
	}
}

// takeDue returns the replicas whose check should start now, and marks them as being checked. It respects
// maxParallelChecks, and prefers the replicas that have waited longest.
func (c *Comparer) takeDue() (due []*replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, r := range c.replicas {
		if r.due && !r.checking && !now.Before(r.notBefore) {
			due = append(due, r)
		}
	}
	slices.SortStableFunc(due, func(a, b *replica) int { return a.notBefore.Compare(b.notBefore) })
	due = due[:min(len(due), maxParallelChecks-c.runningChecks)]
	c.runningChecks += len(due)
	for _, r := range due {
		r.due = false
		r.checking = true
	}
	return due
}
