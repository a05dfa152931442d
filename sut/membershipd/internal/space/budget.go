// Package space keeps the disks of a cluster from filling up. A write that finds no space ends its node, and a follower
// cannot refuse one. So each node tells the others how much it has left. A node that runs short steps out if the others
// can do without it. Otherwise the leaders refuse the writes that would reach it.
//
//	free space, in reserves
//	5/4   ample: the node counts towards a quorum with room, and returns if it was out
//	1     short: it is unhealthy, and takes new data only beside a quorum with room
//	2/3   if it is needed, it takes no new data at all
//	1/2   it steps out; if it is needed, it takes only the writes that cannot be refused
//
// The budget goes by the file system. It therefore counts all streams, Raft logs and files of other programs.
package space

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// Config describes this node.
type Config struct {
	Node        string
	Store       string // the folder of JetStream
	Volume      func() Volume
	ClusterSize func() int
}

// Server is what a Budget asks the running node.
type Server struct {
	NoFiles  func() bool     // it has no descriptors for another replica
	FewFiles func() bool     // NoFiles may be true; it takes no lock of the server
	Current  func() bool     // it knows all streams, and none of its replicas is behind
	Streams  func() []Stream // of all nodes
}

// Budget decides on one node.
type Budget struct {
	cfg       Config
	server    Server
	kicks     tick.Signal
	complaint atomic.Pointer[string]
	noFiles   atomic.Bool // in the last report

	mu         sync.Mutex
	disks      []*disk // of the running nodes, and of this one
	accepted   takings // by this node, for any disk
	unreported int64
}

// New returns a budget that refuses nothing until it runs.
func New(cfg Config, server Server) *Budget {
	return &Budget{cfg: cfg, server: server, kicks: tick.NewSignal()}
}

// Nodes names those with a replica of a stream. Where they are not known, nil stands for all.
type Nodes []string

func (n Nodes) has(node string) bool { return n == nil || slices.Contains(n, node) }

// Take counts a write that needs so many bytes on each of its nodes, or says why it is refused. It does not block.
func (b *Budget) Take(p Purpose, bytes int64, on Nodes) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range b.disks {
		if !on.has(d.Node) || d.keeps(d.floor(p), bytes) {
			continue
		}
		yields := d.Spare || d.keeps(d.overdraft(), bytes)
		if !yields || !b.quorumHasRoom(bytes, on) {
			return fmt.Errorf("the disk of %s is too full for this write: %d MiB are free, %d MiB are reserved, and other "+
				"writes may be under way; delete data, or enlarge the disk", d.Node, d.Free>>20, d.Reserve()>>20)
		}
	}
	b.unreported += bytes
	for _, d := range b.disks {
		if !on.has(d.Node) {
			continue
		}
		d.unreported += bytes
		if d.feels(d.unreported) {
			b.Kick()
		}
	}
	return nil
}

// quorumHasRoom needs the lock.
func (b *Budget) quorumHasRoom(bytes int64, on Nodes) bool {
	replicas, roomy := len(on), 0
	if on == nil {
		replicas = b.cfg.ClusterSize()
	}
	for _, d := range b.disks {
		if on.has(d.Node) && d.keeps(d.ample(), bytes) {
			roomy++
		}
	}
	return roomy > replicas/2
}

// TakeReplica is Take for a new stream or consumer, which also needs descriptors.
func (b *Budget) TakeReplica(p Purpose, bytes int64, on Nodes) error {
	for _, r := range b.reports() {
		if r.NoFiles && on.has(r.Node) {
			return fmt.Errorf("%s is near its limit of open files; delete streams or consumers, or raise the limit", r.Node)
		}
	}
	return b.Take(p, bytes, on)
}

// TakeRecord is Take for a record of the control plane. A node has it in the bucket, the audit trail, their Raft logs,
// and up to twice in its copy of the users.
func (b *Budget) TakeRecord(bytes int, isNew bool) error {
	const copies = 6
	if isNew {
		return b.Take(Add, copies*int64(bytes), nil)
	}
	return b.Take(Maintain, copies*int64(bytes), nil)
}

// A Log estimates how the Raft log of one stream grows. The zero value is ready, for one goroutine at a time.
type Log struct {
	since time.Time
	grown int64
}

// TakeMessage is Take for a message, which goes into a Raft log and then into a block. The log does not keep a whole
// burst, so only the first part of one counts twice.
func (b *Budget) TakeMessage(p Purpose, bytes int64, on Nodes, log *Log) error {
	const compactedAt = 8 << 20 // by nats-server
	if time.Since(log.since) > inFlight {
		*log = Log{since: time.Now()}
	}
	grows := min(bytes, compactedAt-log.grown)
	if err := b.Take(p, bytes+grows, on); err != nil {
		return err
	}
	log.grown += grows
	return nil
}
