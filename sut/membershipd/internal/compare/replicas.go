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

// startTail is how many bytes at the end of a stream a node compares after its start. It may have applied
// them from a Raft log with other settings than its peers. The server compacts a log at 8 MiB.
const startTail = 16 << 20

// replica is a stream or a consumer on this node.
type replica struct {
	seam.Member
	asset   seam.Asset
	name    string
	stream  *replica // of a consumer
	healing atomic.Bool
	lineage lineage
	initial bool                // it was listed before the node was current
	config  server.StreamConfig // under Comparer.lister
	contents

	// Only its check uses these.
	nextHeal    time.Time
	healPause   time.Duration
	keptInDoubt bool
	aside       seqset.Set // what it has kept in doubt

	// Comparer.mu guards the rest.
	due, busy, checked  bool
	chosen, overruled   bool // by an operator; the second while its log has forked
	abandons            bool // an operator has given up its lost jobs
	replaced            bool // until it agrees; only its check writes this and lastHeal
	lastHeal            time.Time
	retry               time.Duration
	notBefore, periodic time.Time
	seen                progress // at the last periodic look
	sure                uint64   // the last sequence at the look before that
	unsureAfter         *uint64  // see contents.recent
	suspected           seqset.Set
	finding             *finding
	verified            readAhead
}

type progress struct{ index, messages, last uint64 }

func (r *replica) closed() bool { return r.Node.State() == server.Closed }

// doubt asks for a check, and for a comparison of the latest contents.
func (r *replica) doubt() {
	r.due, r.retry, r.notBefore = true, 0, time.Time{}
	if r.unsureAfter == nil {
		r.unsureAfter = new(r.sure)
	}
}

func (c *Comparer) all() (all []*replica) {
	c.update(func() { all = c.replicas })
	return all
}

func (c *Comparer) find(group string) (r *replica) {
	c.update(func() { r = c.byGroup[group] })
	if r == nil && !c.started.Load() { // the other node may be starting too
		c.list()
		c.update(func() { r = c.byGroup[group] })
	}
	return r
}

// list follows the assignments of the meta group.
func (c *Comparer) list() {
	c.lister.Lock()
	defer c.lister.Unlock()
	meta := c.js.Meta()
	if !meta.Running || meta.Processed == c.listed && !slices.ContainsFunc(c.all(), (*replica).closed) {
		return
	}
	c.listed = meta.Processed
	var all []*replica
	var config server.StreamConfig // one allocation for all
	byGroup, streams := map[string]*replica{}, map[[2]string]*replica{}
	for _, a := range c.js.Assets() {
		if len(a.Peers) < 2 || !slices.Contains(a.Peers, c.self) {
			continue
		}
		m := c.js.Member(a)
		key := [2]string{a.Account, a.Stream}
		if m.Node == nil || a.Consumer != nil && streams[key] == nil {
			c.listed = 0
			continue
		}
		r := c.byGroup[a.Group]
		if r == nil || r.Member != m || r.stream != streams[key] {
			r = newReplica(a, m, streams[key])
			r.initial = !c.wasCurrent.Load()
		}
		all, byGroup[a.Group] = append(all, r), r
		if a.Consumer == nil {
			streams[key] = r
		}
		if config = m.StreamConfig(); !reflect.DeepEqual(&config, &r.config) {
			r.config = config
			c.update(r.doubt)
		}
	}
	c.update(func() { c.replicas, c.byGroup = all, byGroup })
}

func newReplica(a seam.Asset, m seam.Member, stream *replica) *replica {
	r := &replica{Member: m, asset: a, stream: stream, name: escape(a.Name()), due: true}
	s := r.state()
	r.seen.last = s.LastSeq
	if s.Bytes > startTail {
		r.sure = s.LastSeq - min(s.LastSeq, s.Msgs/(s.Bytes/startTail))
	}
	return r
}

// look finds the replicas that need a check.
func (c *Comparer) look() {
	c.list()
	now := time.Now()
	for _, r := range c.all() {
		l := c.js.Log(r.Member)
		behind, periodic := !follows(l), false
		c.update(func() {
			if behind {
				r.doubt()
			}
			periodic = !r.due && !r.busy && now.After(r.periodic)
		})
		if periodic {
			s := r.state()
			p := progress{l.Processed, s.Msgs, s.LastSeq}
			c.update(func() {
				r.due = r.due || p != r.seen
				r.sure, r.seen, r.periodic = r.seen.last, p, now.Add(checkInterval)
			})
		}
	}
	c.fenceAll()
	if len(c.Diverged.Files()) > 0 {
		c.Diverged.Refresh()
	}
}

// takeDue returns the replicas whose check begins now. Those that have waited longest come first.
func (c *Comparer) takeDue() (due []*replica) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, r := range c.replicas {
		if r.due && !r.busy && !now.Before(r.notBefore) {
			due = append(due, r)
		}
	}
	slices.SortStableFunc(due, func(a, b *replica) int { return a.notBefore.Compare(b.notBefore) })
	due = due[:min(len(due), maxChecks-c.checks)]
	c.checks += len(due)
	for _, r := range due {
		r.due, r.busy = false, true
	}
	return due
}
