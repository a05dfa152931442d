// Package space keeps the disks of a cluster from filling up.
//
// A write that fails for lack of space stops its node, and a Raft follower cannot refuse a write. Writes must
// therefore be refused earlier, by the leader that accepts them. Every node broadcasts a report with its free space
// and the writes that it has accepted, and every node's [Budget] estimates from those reports what is left on each
// disk. The estimate is based on the file system's free space, so it covers all streams, Raft logs and other programs'
// files.
//
// A node that runs short "steps out" if the cluster can do without it: it stops its server, so that its full disk does
// not block writes, and waits until it has room to catch up (see [ReturnGate]). If the node is needed, it keeps
// running, and the leaders refuse the writes that would reach it.
//
// Each disk has a reserve for writes that cannot be refused (see [Volume.Reserve]). The thresholds are multiples of
// it:
//
//	at least 5/4   ample: the node counts towards a quorum with room, and may return after stepping out
//	below 1        short: the node is unhealthy, and takes new data only if a quorum has ample space
//	below 2/3      a node that is needed takes no new data at all
//	below 1/2      exhausted: the node steps out; if it is needed, it takes only writes that cannot be refused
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
	Store       string // the JetStream directory
	Volume      func() Volume
	ClusterSize func() int
}

// Server holds the callbacks through which a Budget queries the running node.
type Server struct {
	NoDescriptors  func() bool     // the node has no file descriptors for another replica
	FewDescriptors func() bool     // NoDescriptors may be true; unlike NoDescriptors, this takes no server lock
	CaughtUp       func() bool     // the node knows all streams, and none of its replicas is behind
	Streams        func() []Stream // all streams in the cluster
}

// A Budget decides, on one node, which writes fit on the cluster's disks.
type Budget struct {
	cfg           Config
	server        Server
	reportNow     tick.Signal // wakes Run for an early report
	shortage      atomic.Pointer[string]
	noDescriptors atomic.Bool // NoDescriptors in this node's last report

	mu               sync.Mutex
	disks            []*disk       // one for each node that has reported recently, including this node
	recentlyAccepted pendingWrites // recent writes that this node accepted, for any disk
	unreportedTotal  int64         // bytes that this node accepted since its last report, for any disk
}

// New returns a Budget. It refuses nothing until Run is called.
func New(cfg Config, server Server) *Budget {
	return &Budget{cfg: cfg, server: server, reportNow: tick.NewSignal()}
}

// Nodes lists the nodes that have a replica of a stream. nil means that they are unknown, and matches every node.
type Nodes []string

func (n Nodes) has(node string) bool { return n == nil || slices.Contains(n, node) }

// Take accounts for a write that needs the given bytes on each of the given nodes, or returns an error if the write
// must be refused. It does not wait for the disk or the network.
func (b *Budget) Take(p Purpose, bytes int64, nodes Nodes) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, d := range b.disks {
		// The floor is the free space that must remain: the reserve for new data, and half of it for maintenance.
		if !nodes.has(d.Node) || d.leavesFree(d.minFreeAfter(p), bytes) {
			continue
		}
		// The write takes this disk below its floor. That is tolerable if the node can step out or is still above the
		// overdraft level (2/3 of the reserve), provided that a quorum has ample space.
		mayOverdraw := d.CanStepOut || d.leavesFree(d.noNewDataLevel(), bytes)
		if !mayOverdraw || !b.quorumHasRoom(bytes, nodes) {
			return fmt.Errorf("the disk of %s is too full for this write: %d MiB are free, %d MiB are reserved, and other "+
				"writes may be under way; delete data, or enlarge the disk", d.Node, d.Free>>20, d.Reserve()>>20)
		}
	}
	b.unreportedTotal += bytes
	for _, d := range b.disks {
		if !nodes.has(d.Node) {
			continue
		}
		d.unreported += bytes
		if d.worthReporting(d.unreported) {
			b.ReportNow() // report early, so that the other leaders learn of these writes
		}
	}
	return nil
}

// quorumHasRoom reports whether a majority of the nodes would still have ample space after a write. The caller must
// hold b.mu.
func (b *Budget) quorumHasRoom(bytes int64, nodes Nodes) bool {
	replicas, withAmpleSpace := len(nodes), 0
	if nodes == nil {
		replicas = b.cfg.ClusterSize()
	}
	for _, d := range b.disks {
		if nodes.has(d.Node) && d.leavesFree(d.ampleLevel(), bytes) {
			withAmpleSpace++
		}
	}
	return withAmpleSpace > replicas/2
}

// TakeReplica is Take for a new stream or consumer, which also needs file descriptors on each node.
func (b *Budget) TakeReplica(p Purpose, bytes int64, on Nodes) error {
	for _, r := range b.reports() {
		if r.NoDescriptors && on.has(r.Node) {
			return fmt.Errorf("%s is near its limit of open files; delete streams or consumers, or raise the limit", r.Node)
		}
	}
	return b.Take(p, bytes, on)
}

// TakeRecord is Take for a control plane record. Each node stores a record up to six times: in the bucket, in the
// audit trail, in the Raft logs of both, and up to twice in its local copy of the users.
func (b *Budget) TakeRecord(bytes int, isNew bool) error {
	const copies = 6
	if isNew {
		return b.Take(PurposeAdd, copies*int64(bytes), nil /* every node */)
	}
	return b.Take(PurposeMaintain, copies*int64(bytes), nil /* every node */)
}

// A Log estimates the recent growth of one stream's Raft log. The zero value is ready to use. A Log is not safe for
// concurrent use.
type Log struct {
	burstStartedAt time.Time // start of the current burst, which lasts for inFlightWindow
	grown          int64     // bytes counted for the log in this burst
}

// TakeMessage is Take for a message, which is written to the Raft log and then to a message block. The server compacts
// the log as it grows, so only the first few MiB of a burst are counted twice.
func (b *Budget) TakeMessage(p Purpose, bytes int64, on Nodes, log *Log) error {
	const compactedAt = 8 << 20 // the log size at which nats-server compacts
	if time.Since(log.burstStartedAt) > inFlightWindow {
		*log = Log{burstStartedAt: time.Now()}
	}
	logGrowth := min(bytes, compactedAt-log.grown)
	if err := b.Take(p, bytes+logGrowth, on); err != nil {
		return err
	}
	log.grown += logGrowth
	return nil
}
