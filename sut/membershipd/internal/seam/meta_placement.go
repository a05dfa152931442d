package seam

import (
	"encoding/json"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the meta leader choose the server of a new consumer with one replica.
//
// nats-server draws that server at random, and a consumer's configuration has no placement. So the assignment is
// rewritten on its way into the meta group's proposal queue. Unlike the changes in meta_entries.go, this change reaches
// the Raft log, and all servers apply it, whichever release they run.

// A Placer overrides the placement of the consumers that this server assigns as the meta leader.
type Placer struct {
	js    *jetStream
	calls sync.Map // maps the reply subject of each request in ProceedOn to its *placement
}

type placement struct {
	account, peer string

	stream, consumer string // set once the assignment has been rewritten
}

// NewPlacer returns the Placer for a server's meta group. Create only one for each Raft node.
func (g *Assigner) NewPlacer(meta server.RaftNode) *Placer {
	p := &Placer{js: g.js}
	proposalQueue.onPush(*raftProposals.of(raftOf(meta)), func(proposal *proposedEntry, _ uint64) {
		if e := *proposalEntry.of(proposal); hasOp(e, opAssignConsumer) {
			p.rewrite(e)
		}
	})
	return p
}

// ProceedOn is like [Call.Proceed]. If the request creates a consumer with one replica, and peer has a replica of the
// stream, the consumer is assigned to peer. The handlers after the caller's must not defer the request.
func (p *Placer) ProceedOn(c *Call, peer string) {
	if c.reply == "" { // the reply subject identifies the assignment
		c.Proceed()
		return
	}
	place := &placement{account: c.Account.Name, peer: peer}
	p.calls.Store(c.reply, place)
	c.Proceed()
	p.calls.Delete(c.reply)

	// Until the entry is applied, the server remembers the assignment as it had drawn it. It would copy that assignment
	// into an update or a deletion, which would then miss the consumer.
	jsLock.of(p.js).Lock()
	defer jsLock.of(p.js).Unlock()
	if place.consumer == "" {
		return
	}
	if ca := proposedConsumer(p.js, place.account, place.stream, place.consumer); ca != nil {
		group := *caGroup.of(ca)
		*groupPeers.of(group) = []string{peer}
		*groupPreferred.of(group) = peer
	}
}

// rewrite changes the peer in a consumer's assignment, if the assignment comes from a request in ProceedOn. The
// server's handler for such a request holds the JetStream lock while it proposes.
func (p *Placer) rewrite(e *server.Entry) {
	var drawn struct {
		Reply, Stream, Name string
		Group               struct{ Peers []string }
	}
	if json.Unmarshal(e.Data[1:], &drawn) != nil || len(drawn.Group.Peers) != 1 {
		return
	}
	found, ok := p.calls.Load(drawn.Reply)
	if !ok {
		return
	}
	place := found.(*placement)
	if proposedConsumer(p.js, place.account, drawn.Stream, drawn.Name) != nil { // an update must not move the consumer
		return
	}
	sa := proposedStream(p.js, place.account, drawn.Stream)
	if sa == nil || !slices.Contains(*groupPeers.of(*saGroup.of(sa)), place.peer) {
		return
	}
	if assignment, err := assignTo(e.Data[1:], place.peer); err == nil {
		e.Data = append([]byte{opAssignConsumer}, assignment...)
		place.stream, place.consumer = drawn.Stream, drawn.Name
	}
}

// assignTo returns the JSON of an assignment with peer as its only server. It keeps all other fields.
func assignTo(assignment []byte, peer string) ([]byte, error) {
	var fields, group map[string]json.RawMessage
	if err := json.Unmarshal(assignment, &fields); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(fields["group"], &group); err != nil {
		return nil, err
	}
	group["peers"], _ = json.Marshal([]string{peer}) // these values can always be encoded
	group["preferred"], _ = json.Marshal(peer)
	fields["group"], _ = json.Marshal(group)
	return json.Marshal(fields)
}
