package seam

import (
	"cmp"
	"errors"
	"iter"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Assigner reads and amends assignments. On the meta leader these include what it has only proposed.
type Assigner struct {
	*JetStream

	term                 offset[uint64]
	config               offset[*server.StreamConfig]
	restore              offset[*server.StreamState]
	subject, name        offset[string]
	reply, consumerReply offset[string]
	preferred, catchUp   offset[string]
	node                 offset[server.RaftNode]
	consumerLock         offset[sync.RWMutex]
	consumerStore        offset[server.ConsumerStore]
}

// OpenAssigner returns nil if the meta group does not run.
func OpenAssigner(srv *server.Server) (*Assigner, error) {
	j, err := OpenJetStream(srv)
	if j == nil {
		return nil, err
	}
	var errs []error
	account := structure{reflect.TypeFor[server.Account](), &errs}.follow("js")
	cluster, consumer := account.follow("js").follow("cluster"), account.follow("streams").follow("consumers")
	sa := cluster.follow("streams")
	ca, group := sa.follow("consumers"), sa.follow("Group")
	return &Assigner{JetStream: j, term: find[uint64](cluster, "term"), config: find[*server.StreamConfig](sa, "Config"),
		restore: find[*server.StreamState](sa, "Restore"), subject: find[string](sa, "Subject"),
		name: find[string](ca, "Name"), reply: find[string](sa, "Reply"), consumerReply: find[string](ca, "Reply"),
		preferred: find[string](group, "Preferred"), node: find[server.RaftNode](group, "node"),
		consumerLock: find[sync.RWMutex](consumer, "mu"), consumerStore: find[server.ConsumerStore](consumer, "store"),
		catchUp: find[string](sa, "Sync"),
	}, errors.Join(errs...)
}

// Streams returns the settings of an account's streams. Do not change them.
func (g *Assigner) Streams(account string) (all []*server.StreamConfig) {
	g.at.lock.of(g.js).RLock()
	defer g.at.lock.of(g.js).RUnlock()
	for sa := range proposedStreams(g.js, account) {
		all = append(all, *g.config.of(sa))
	}
	return all
}

// Consumers returns the settings of a stream's consumers by name.
func (g *Assigner) Consumers(account, stream string) map[string]server.ConsumerConfig {
	g.at.lock.of(g.js).RLock()
	defer g.at.lock.of(g.js).RUnlock()
	all := map[string]server.ConsumerConfig{}
	for ca := range proposedConsumers(g.js, account, stream) {
		all[*g.name.of(ca)] = *cmp.Or(*g.at.consumerConfig.of(ca), &server.ConsumerConfig{})
	}
	return all
}

// Assignment is that of a stream.
type Assignment struct {
	Asset

	Config    *server.StreamConfig // do not change it
	Subject   string               // of the call that made it
	Preferred string               // id of the first leader, which receives a restore; "" after a restart

	g  *Assigner
	sa unsafe.Pointer
}

// With calls f under the lock of all assignments, if the stream has one. Only f may call its methods.
func (g *Assigner) With(account, stream string, f func(Assignment)) {
	g.at.lock.of(g.js).Lock()
	defer g.at.lock.of(g.js).Unlock()
	if sa := proposedStream(g.js, account, stream); sa != nil {
		f(Assignment{g.assigned(Asset{Account: account, Stream: stream}, g.at.stream, sa), *g.config.of(sa),
			*g.subject.of(sa), *g.preferred.of(*g.at.stream.group.of(sa)), g, sa})
	}
}

// ForgetRestore keeps this server from asking other nodes to receive the restore again.
func (a Assignment) ForgetRestore() { *a.g.restore.of(a.sa) = nil }

// Node returns this server's member of the stream's Raft group, or nil.
func (a Assignment) Node() server.RaftNode { return *a.g.node.of(*a.g.at.stream.group.of(a.sa)) }

// CatchUpSubject is where followers ask the leader for messages, in the system account.
func (a Assignment) CatchUpSubject() string { return *a.g.catchUp.of(a.sa) }

// LogDeleted reports whether this server has deleted its Raft log of the stream, and has no new one.
func (a Assignment) LogDeleted() bool { return a.Node() != nil && a.Node().IsDeleted() }

// ForgetStoppedGroup lets the next assignment start a replica whose Raft group has ended.
func (a Assignment) ForgetStoppedGroup() {
	if node := a.g.node.of(*a.g.at.stream.group.of(a.sa)); *node != nil && (*node).State() == server.Closed {
		*node = nil
	}
}

// Detach takes the Raft group out of the applied assignment, and returns it or nil. Only then does the next
// assignment make the server apply the group's entries.
func (g *Assigner) Detach(a Asset) (node server.RaftNode) {
	g.at.lock.of(g.js).Lock()
	defer g.at.lock.of(g.js).Unlock()
	at, applied := g.at.stream, appliedStream(g.js, a.Account, a.Stream)
	if a.Consumer != nil {
		at, applied = g.at.consumer, appliedConsumer(g.js, a.Account, a.Stream, a.ConsumerName)
	}
	if applied != nil {
		field := g.node.of(*at.group.of(applied))
		node, *field = *field, nil
	}
	return node
}

// Propose assigns the stream again with these settings, or deletes it if they are nil. Nodes that lack
// their replica create it. No client gets an answer.
func (a Assignment) Propose(meta server.RaftNode, config *server.StreamConfig) error {
	g, encode := a.g, encodeUpdateStreamAssignment
	if config == nil {
		encode = encodeDeleteStreamAssignment
	}
	cluster, sa := *g.at.cluster.of(g.js), copyStreamAssignment(a.sa)
	*g.config.of(sa), *g.restore.of(sa), *g.reply.of(sa) = cmp.Or(config, a.Config), nil, ""
	*g.preferred.of(*g.at.stream.group.of(sa)) = ""
	if err := meta.Propose(*g.term.of(cluster), encode(sa)); err != nil {
		return err
	}
	trackStreamProposal(cluster, a.Account, sa, config == nil)
	return nil
}

// ProposeConsumers assigns a consumer again, or all for "".
func (a Assignment) ProposeConsumers(meta server.RaftNode, name string) error {
	g, cluster := a.g, *a.g.at.cluster.of(a.g.js)
	var copies []unsafe.Pointer
	for ca := range proposedConsumers(g.js, a.Account, a.Stream) {
		if name == "" || name == *g.name.of(ca) {
			copies = append(copies, copyConsumerAssignment(ca))
		}
	}
	for _, ca := range copies {
		*g.consumerReply.of(ca), *g.preferred.of(*g.at.consumer.group.of(ca)) = "", ""
		if err := meta.Propose(*g.term.of(cluster), encodeAddConsumerAssignment(ca)); err != nil {
			return err
		}
		trackConsumerProposal(cluster, a.Account, a.Stream, ca, false)
	}
	return nil
}

// Unassigned reports whether the server has a replica that did not accept its assignment.
func (m Machine) Unassigned(consumer string) bool {
	if consumer == "" {
		return assignmentOfStream(m.stream) == nil
	}
	c := lookupConsumer(m.stream, consumer)
	return c != nil && assignmentOfConsumer(c) == nil
}

// DiscardPredecessor deletes this server's replica of a consumer, if no edit can lead from its settings
// to the assigned ones. An interest stream keeps its messages.
func (g *Assigner) DiscardPredecessor(m Machine, a Asset) error {
	account, err := g.srv.LookupAccount(a.Account)
	c := lookupConsumer(m.stream, a.ConsumerName)
	if err != nil || c == nil {
		return err
	}
	if err := checkConsumerEdit(account, new(configOfConsumer(c)), a.Consumer); err != nil &&
		!server.IsNatsErr(err, server.JSConsumerNameExistErr) {
		g.Detach(a)
		g.consumerLock.of(c).RLock()
		store := *g.consumerStore.of(c)
		g.consumerLock.of(c).RUnlock()
		return errors.Join(store.Delete(), haltConsumer(c))
	}
	return nil
}

// Discard deletes this server's replica.
func (m Machine) Discard() error { return haltStream(m.stream, true, false) }

// DiscardLog starts the replica again with an empty Raft log.
func (m Machine) DiscardLog(why error) { resetClusteredState(m.stream, nil, why) }

// AllowGroup lets a restored stream that has left its Raft group join another. The server never notes that
// it has stopped applying the first log.
func (m Machine) AllowGroup() {
	if !m.Unassigned("") && streamRuns(m.stream) && streamNode(m.stream) == nil {
		clearMonitorRunning(m.stream)
	}
}

// Group is like Node, but also returns a Raft group that does not take the writes yet.
func (m Machine) Group() server.RaftNode { return streamNode(m.stream) }

//go:linkname proposedStream github.com/nats-io/nats-server/v2/server.(*jetStream).streamAssignmentOrInflight
func proposedStream(js unsafe.Pointer, account, stream string) unsafe.Pointer

//go:linkname proposedStreams github.com/nats-io/nats-server/v2/server.(*jetStream).streamAssignmentsOrInflightSeq
func proposedStreams(js unsafe.Pointer, account string) iter.Seq[unsafe.Pointer]

//go:linkname proposedConsumers github.com/nats-io/nats-server/v2/server.(*jetStream).consumerAssignmentsOrInflightSeq
func proposedConsumers(js unsafe.Pointer, account, stream string) iter.Seq[unsafe.Pointer]

//go:linkname appliedStream github.com/nats-io/nats-server/v2/server.(*jetStream).streamAssignment
func appliedStream(js unsafe.Pointer, account, stream string) unsafe.Pointer

//go:linkname appliedConsumer github.com/nats-io/nats-server/v2/server.(*jetStream).consumerAssignment
func appliedConsumer(js unsafe.Pointer, account, stream, consumer string) unsafe.Pointer

//go:linkname copyStreamAssignment github.com/nats-io/nats-server/v2/server.(*streamAssignment).copyGroup
func copyStreamAssignment(sa unsafe.Pointer) unsafe.Pointer

//go:linkname copyConsumerAssignment github.com/nats-io/nats-server/v2/server.(*consumerAssignment).copyGroup
func copyConsumerAssignment(ca unsafe.Pointer) unsafe.Pointer

//go:linkname encodeUpdateStreamAssignment github.com/nats-io/nats-server/v2/server.encodeUpdateStreamAssignment
func encodeUpdateStreamAssignment(sa unsafe.Pointer) []byte

//go:linkname encodeDeleteStreamAssignment github.com/nats-io/nats-server/v2/server.encodeDeleteStreamAssignment
func encodeDeleteStreamAssignment(sa unsafe.Pointer) []byte

//go:linkname encodeAddConsumerAssignment github.com/nats-io/nats-server/v2/server.encodeAddConsumerAssignment
func encodeAddConsumerAssignment(ca unsafe.Pointer) []byte

//go:linkname trackStreamProposal github.com/nats-io/nats-server/v2/server.(*jetStreamCluster).trackInflightStreamProposal
func trackStreamProposal(cluster unsafe.Pointer, account string, sa unsafe.Pointer, deleted bool)

//go:linkname trackConsumerProposal github.com/nats-io/nats-server/v2/server.(*jetStreamCluster).trackInflightConsumerProposal
func trackConsumerProposal(cluster unsafe.Pointer, account, stream string, ca unsafe.Pointer, deleted bool)

//go:linkname assignmentOfStream github.com/nats-io/nats-server/v2/server.(*stream).streamAssignment
func assignmentOfStream(stream unsafe.Pointer) unsafe.Pointer

//go:linkname assignmentOfConsumer github.com/nats-io/nats-server/v2/server.(*consumer).consumerAssignment
func assignmentOfConsumer(consumer unsafe.Pointer) unsafe.Pointer

//go:linkname configOfConsumer github.com/nats-io/nats-server/v2/server.(*consumer).config
func configOfConsumer(consumer unsafe.Pointer) server.ConsumerConfig

//go:linkname checkConsumerEdit github.com/nats-io/nats-server/v2/server.(*Account).checkNewConsumerConfig
func checkConsumerEdit(account *server.Account, from, to *server.ConsumerConfig) error

//go:linkname haltConsumer github.com/nats-io/nats-server/v2/server.(*consumer).stop
func haltConsumer(consumer unsafe.Pointer) error

//go:linkname haltStream github.com/nats-io/nats-server/v2/server.(*stream).stop
func haltStream(stream unsafe.Pointer, remove, advisory bool) error

//go:linkname resetClusteredState github.com/nats-io/nats-server/v2/server.(*stream).resetClusteredState
func resetClusteredState(stream unsafe.Pointer, node server.RaftNode, why error) bool

//go:linkname clearMonitorRunning github.com/nats-io/nats-server/v2/server.(*stream).clearMonitorRunning
func clearMonitorRunning(stream unsafe.Pointer)
