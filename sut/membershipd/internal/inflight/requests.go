package inflight

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	objectSubjects = "$O."
	orphansPerAsk  = 4000 // they fit into the system account's 1 MB
)

// requests are the publishes that one replica has not answered. A reply subject identifies a publish.
type requests struct {
	replica  seam.Machine
	settling atomic.Bool

	mu         sync.Mutex
	node       server.RaftNode
	committed  uint64 // as the leader; a follower can commit its successor's copy of a publish before its own arrives
	open       map[string]request
	tenure     tenure
	generation int // counts the calls of age
}

type request struct {
	count      int    // a client may use one reply subject for several
	after      uint64 // no entry up to this index has it
	generation int
}

func newRequests(replica seam.Machine) *requests {
	r := &requests{replica: replica, open: map[string]request{}}
	replica.OnSends(r.answered)
	replica.OnArrivals(r.arrive)
	return r
}

// join takes the replica's member of its group. A stream that scales gets another one.
func (r *requests) join(node server.RaftNode) {
	r.mu.Lock()
	known := r.node == node
	if !known {
		r.node, r.committed, r.tenure = node, 0, tenure{}
		clear(r.open)
	}
	r.mu.Unlock()
	if !known {
		seam.OnLeaderCommits(node, r.commit)
	}
}

func (r *requests) commit(c seam.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tenure.term != c.Term {
		r.tenure = newTenure(c, r.generation)
	}
	r.committed = c.Index
	r.tenure.commit(c)
}

// repeatable reports whether a client waits for an ack, and may send this message again by itself. Clients repeat
// in any order, which would break a batch or garble an object.
func (r *requests) repeatable(m seam.Arrival) bool {
	if m.Reply() == "" || strings.HasPrefix(m.Subject, objectSubjects) {
		return false
	}
	return !m.InBatch() && !r.replica.Config().NoAck
}

func (r *requests) arrive(m seam.Arrival) {
	if !r.repeatable(m) {
		return
	}
	reply := m.Reply()
	r.mu.Lock()
	defer r.mu.Unlock()
	open, known := r.open[reply]
	if !known {
		open.after = r.committed
	}
	open.count, open.generation = open.count+1, r.generation
	r.open[reply] = open
}

func (r *requests) answered(reply string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch open := r.open[reply]; {
	case open.count == 1:
		delete(r.open, reply)
	case open.count > 1:
		open.count--
		r.open[reply] = open
	}
}

// An orphan is an open publish of a replica that no longer leads.
type orphan struct {
	Reply string `json:"reply"`
	After uint64 `json:"after"` // no entry up to this index has it
}

func (r *requests) orphaned() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.open) > 0 && r.node.State() == server.Follower
}

func (r *requests) orphans() (node server.RaftNode, left []orphan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for reply, open := range r.open {
		if len(left) == orphansPerAsk {
			break
		}
		left = append(left, orphan{reply, open.after})
	}
	return r.node, left
}

func (r *requests) forget(orphans []orphan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range orphans {
		delete(r.open, o.Reply)
	}
}

// release returns the reply subjects of the orphans that the leader of a term neither works on nor has committed.
// It returns each only once: two former leaders may have it, and a client may repeat it for each answer.
func (r *requests) release(term uint64, orphans []orphan) (replies []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tenure.term != term || r.node.State() != server.Leader {
		return nil
	}
	for _, o := range orphans {
		if _, open := r.open[o.Reply]; !open && r.tenure.lacks(o) {
			r.tenure.settle(o.Reply)
			replies = append(replies, o.Reply)
		}
	}
	return replies
}

// age forgets all that the previous call has already seen. So a tenure stops before it misses an open publish.
func (r *requests) age() {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.open, func(_ string, open request) bool { return open.generation < r.generation })
	if r.tenure.generation < r.generation {
		r.tenure.stop()
	}
	r.generation++
}
