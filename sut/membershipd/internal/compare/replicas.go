package compare

import (
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file tracks the node's replicas, and decides when each is due for a check.
//
// A check compares one replica with its peers on the other nodes (check.go). It becomes due after a start, a
// catch-up or a configuration update, and periodically if the replica has changed. A confirmed difference is a finding.
// The replicas vote on it, and a replica that loses is resynced: its contents are replaced from its peers.
//
// A check looks mainly at which sequences exist. The content scan compares the messages themselves (scan.go). After a
// start, a catch-up or a configuration update, it goes over the latest messages again, which is called a rescan.
//
// The replicas to track come from the meta group's assignments (seam.Asset). Each is paired with its running instance
// in this node's nats-server (seam.Member).

// startupTailBytes is how much of a stream's tail the content scan compares first after a start. The node may have
// applied those messages from its Raft log under a different configuration than its peers did. The server compacts a
// log at 8 MiB (compactSizeMin in its monitorStream), and this is twice that size.
const startupTailBytes = 16 << 20

// A replica is this node's replica of a replicated stream or consumer.
type replica struct {
	seam.Member
	asset            seam.Asset
	name             string              // escaped, for logs and status output
	stream           *replica            // a consumer's stream; nil if this replica is itself a stream
	resyncing        atomic.Bool         // the contents are being replaced, so they must not be compared
	fork             forkState           // whether its Raft log has diverged from the leader's in committed entries
	existedAtStartup bool                // it existed before the node first caught up
	config           server.StreamConfig // as last seen, to detect updates; guarded by Comparer.refreshMu
	scanState

	// Only the replica's check uses these fields, and at most one check runs at a time.
	nextResyncAt    time.Time // no resync is attempted earlier
	resyncBackoff   time.Duration
	disputeSaved    bool       // the disputed messages of the current finding are saved in quarantine files
	quarantinedSeqs seqset.Set // the sequences that are saved in quarantine files

	// Comparer.mu guards the remaining fields. A check starts once due is set and notBefore has passed.
	due        bool
	notBefore  time.Time
	retryDelay time.Duration // the current backoff after incomplete checks
	checking   bool          // a check is running
	checked    bool          // some check has reached a decision, or found no peer to compare with

	// Every checkInterval, poll samples the replica's progress, and sets due if it has changed.
	nextSampleAt time.Time
	lastSample   progress

	// A rescan goes back two samples. If they had the last sequences 100 and 150, rescanBaseSeq is 100, and a
	// configuration update now makes the content scan compare the messages from 101 on.
	rescanBaseSeq uint64
	rescanAfter   *uint64       // rescanBaseSeq when a rescan was requested; nil if no request is waiting
	verified      verifiedSpans // sequences ahead of the scan cursors whose blocks are already verified

	suspectSeqs seqset.Set // sequences that the next check must read
	finding     *finding   // nil unless the replica is known to differ

	verification *verification // the latest one for a scale-down, or nil; see scaledown.go

	// The operator's decisions; see resolve.go.
	chosenByOperator  bool // this replica wins every vote
	forkOverruled     bool // its log has forked, and another replica was chosen
	lostJobsAbandoned bool // stop waiting for unacked messages that only an absent replica may have

	// Only the replica's check writes these two fields, so the check may read them without the lock.
	resyncUnconfirmed bool // it was resynced, and no check has confirmed the result yet
	lastResyncAt      time.Time
}

// progress tells whether a replica has changed between two samples.
type progress struct{ appliedIndex, messages, lastSeq uint64 }

func (r *replica) isStream() bool   { return r.stream == nil }
func (r *replica) isConsumer() bool { return r.stream != nil }

// onProbation reports whether the stream of r is held back until it has been compared; see package probation.
func (c *Comparer) onProbation(r *replica) bool { return c.Probation.Holds(r.StreamReplica()) }

// absenceRecord returns the record of why the stream of r lacks messages. The record may be nil.
func (c *Comparer) absenceRecord(r *replica) *absence.Record {
	return c.AbsenceRecordOf(r.StreamReplica())
}

func (r *replica) closed() bool { return r.Node.State() == server.Closed }

// requestCheck schedules an immediate check, and a content scan of the latest messages. The caller must hold
// Comparer.mu.
func (r *replica) requestCheck() {
	r.due = true
	r.retryDelay = 0
	r.notBefore = time.Time{}
	if r.rescanAfter == nil {
		r.rescanAfter = new(r.rescanBaseSeq)
	}
}

func (c *Comparer) allReplicas() (replicas []*replica) {
	c.withLock(func() { replicas = c.replicas })
	return replicas
}

// replicaByGroup returns the local replica of a Raft group, or nil.
func (c *Comparer) replicaByGroup(group string) (r *replica) {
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
	c.refreshMu.Lock()
	defer c.refreshMu.Unlock()
	meta := c.js.Meta()
	if !meta.Running {
		return
	}
	// The list is still valid if no assignment has changed and no Raft node has been closed.
	if meta.Processed == c.refreshedAtIndex && !slices.ContainsFunc(c.allReplicas(), (*replica).closed) {
		return
	}
	c.refreshedAtIndex = meta.Processed
	var replicas []*replica
	var config server.StreamConfig // declared outside the loop, so that it is allocated only once
	byGroup := map[string]*replica{}
	type streamKey struct{ account, name string }
	streams := map[streamKey]*replica{}
	for _, asset := range c.js.Assets() {
		if len(asset.Peers) < 2 || !slices.Contains(asset.Peers, c.self) {
			continue // nothing to compare with, or not on this node
		}
		member := c.js.Member(asset)
		key := streamKey{account: asset.Account, name: asset.Stream}
		// Assets lists streams before consumers, so a consumer's stream is in streams if it is running.
		awaitsStream := asset.Consumer != nil && streams[key] == nil
		if member.Node == nil || awaitsStream {
			c.refreshedAtIndex = 0 // it has not started yet, so refresh again next time
			continue
		}
		r := c.byGroup[asset.Group]
		// Keep the existing state, unless the server has recreated the replica or the consumer's stream.
		if r == nil || r.Member != member || r.stream != streams[key] {
			r = newReplica(asset, member, streams[key])
			r.existedAtStartup = !c.hasCaughtUp.Load()
		}
		replicas = append(replicas, r)
		byGroup[asset.Group] = r
		if asset.Consumer == nil {
			streams[key] = r
		}
		if config = member.StreamConfig(); !reflect.DeepEqual(&config, &r.config) {
			r.config = config
			c.withLock(r.requestCheck)
		}
	}
	c.withLock(func() { c.replicas, c.byGroup = replicas, byGroup })
}

func newReplica(a seam.Asset, m seam.Member, stream *replica) *replica {
	r := &replica{Member: m, asset: a, stream: stream, name: a.Name(), due: true}
	s := r.state()
	r.lastSample.lastSeq = s.LastSeq
	// Estimate where the tail begins from the average message size.
	if s.Bytes > startupTailBytes {
		tailMsgs := s.Msgs / (s.Bytes / startupTailBytes)
		r.rescanBaseSeq = s.LastSeq - min(s.LastSeq, tailMsgs)
	}
	return r
}

// poll marks replicas as due if they are behind, or have changed since their last periodic check. It also renews the
// fences, which keep replicas that differ from leading, and notices quarantine files that the operator has removed.
func (c *Comparer) poll() {
	c.refreshReplicas()
	now := time.Now()
	for _, r := range c.allReplicas() {
		raftLog := c.js.Log(r.Member)
		behind := !isCaughtUp(raftLog)
		sampleDue := false
		c.withLock(func() {
			if behind {
				r.requestCheck()
			}
			sampleDue = !r.due && !r.checking && now.After(r.nextSampleAt)
		})
		if sampleDue {
			s := r.state()
			p := progress{appliedIndex: raftLog.Processed, messages: s.Msgs, lastSeq: s.LastSeq}
			c.withLock(func() {
				r.due = r.due || p != r.lastSample
				r.rescanBaseSeq = r.lastSample.lastSeq
				r.lastSample = p
				r.nextSampleAt = now.Add(checkInterval)
			})
		}
	}
	c.updateFences()
	if len(c.QuarantineDir.Files()) > 0 {
		c.QuarantineDir.Refresh()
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
