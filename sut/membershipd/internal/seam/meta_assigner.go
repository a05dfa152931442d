package seam

import (
	"cmp"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
)

// This file changes assignments: the meta group's decisions about which servers hold each stream and consumer. The
// server keeps one as a streamAssignment (sa) or a consumerAssignment (ca), which also points to the local Raft node.
// The Propose methods change an assignment for the whole cluster. All others change only this server.
//
// An expression such as *saGroup.of(sa) is a private field of the server (layout.go), and functions such as
// trackStreamProposal, which makes a proposal visible before it is applied, are the server's own (links.go).

// An Assigner reads and changes the meta group's assignments. On the meta leader, Streams, Consumers and WithAssignment
// also see assignments that are proposed but not yet applied.
type Assigner struct{ *JetStream }

// AssignerOf returns the server's Assigner, or nil if the meta group is not running.
func AssignerOf(srv *server.Server) *Assigner {
	if j := JetStreamOf(srv); j != nil {
		return &Assigner{j}
	}
	return nil
}

// Streams returns the configurations of an account's streams, which the caller must not modify.
func (g *Assigner) Streams(account string) (configs []*server.StreamConfig) {
	jsLock.of(g.js).RLock()
	defer jsLock.of(g.js).RUnlock()
	for sa := range proposedStreams(g.js, account) {
		configs = append(configs, *saConfig.of(sa))
	}
	return configs
}

// Consumers returns the configurations of a stream's consumers, by consumer name.
func (g *Assigner) Consumers(account, stream string) map[string]server.ConsumerConfig {
	jsLock.of(g.js).RLock()
	defer jsLock.of(g.js).RUnlock()
	configs := map[string]server.ConsumerConfig{}
	for ca := range proposedConsumers(g.js, account, stream) {
		configs[*caName.of(ca)] = *cmp.Or(*caConfig.of(ca), &server.ConsumerConfig{})
	}
	return configs
}

// An Assignment is the meta group's record of a stream: its configuration, its Raft group and its servers. Its methods
// may be called only inside the callback of [Assigner.WithAssignment]. Its fields remain valid afterwards.
type Assignment struct {
	Asset

	Config    *server.StreamConfig // must not be modified
	Subject   string               // subject of the API request that caused the assignment
	Preferred string               // peer ID of the first leader, which receives a restore; "" after a restart

	assigner *Assigner
	sa       *streamAssignment
}

// WithAssignment calls f with a stream's assignment, if there is one. It holds the JetStream lock, which guards all
// assignments, while f runs.
func (g *Assigner) WithAssignment(account, stream string, f func(Assignment)) {
	jsLock.of(g.js).Lock()
	defer jsLock.of(g.js).Unlock()
	if sa := proposedStream(g.js, account, stream); sa != nil {
		f(Assignment{
			Asset:     sa.asset(account, stream).clone(),
			Config:    *saConfig.of(sa),
			Subject:   *saSubject.of(sa),
			Preferred: *groupPreferred.of(*saGroup.of(sa)),
			assigner:  g,
			sa:        sa,
		})
	}
}

// RestorePending reports whether the assignment is still marked as a restore, which means that this server has yet to
// complete the restore or leave it to another server.
func (a Assignment) RestorePending() bool { return *saRestore.of(a.sa) != nil }

// ForgetRestore clears that mark, so that this server does not ask other servers to receive the restore again.
func (a Assignment) ForgetRestore() { *saRestore.of(a.sa) = nil }

// Node returns this server's node in the stream's Raft group, or nil.
func (a Assignment) Node() server.RaftNode { return *groupNode.of(*saGroup.of(a.sa)) }

// CatchUpSubject returns the subject, in the system account, on which followers ask the stream leader for messages.
func (a Assignment) CatchUpSubject() string { return *saCatchUp.of(a.sa) }

// LogDeleted reports whether this server has deleted the stream's Raft log and has not created a new one.
func (a Assignment) LogDeleted() bool { return a.Node() != nil && a.Node().IsDeleted() }

// ForgetStoppedGroup removes the Raft node from the assignment if that node has stopped, so that the next assignment
// can start the replica again.
func (a Assignment) ForgetStoppedGroup() {
	if node := groupNode.of(*saGroup.of(a.sa)); *node != nil && (*node).State() == server.Closed {
		*node = nil
	}
}

// Propose proposes the stream's assignment again with the given configuration, or the stream's deletion if config is
// nil. When an assignment is applied, servers that lack their replica create it. No client gets a response.
func (a Assignment) Propose(meta server.RaftNode, config *server.StreamConfig) error {
	deletes := config == nil
	encode := encodeUpdateStreamAssignment
	if deletes {
		encode = encodeDeleteStreamAssignment
	}
	sa := copyStreamAssignment(a.sa)
	*saConfig.of(sa) = cmp.Or(config, a.Config)
	*saRestore.of(sa) = nil                  // no node waits for a restore
	*saReply.of(sa) = ""                     // no client gets an answer
	*groupPreferred.of(*saGroup.of(sa)) = "" // any replica may lead
	cluster := *jsCluster.of(a.assigner.js)
	if err := meta.Propose(*clusterTerm.of(cluster), encode(sa)); err != nil {
		return err
	}
	trackStreamProposal(cluster, a.Account, sa, deletes)
	return nil
}

// ProposeConsumers proposes the named consumer's assignment again, or the assignments of all the stream's consumers if
// name is empty.
func (a Assignment) ProposeConsumers(meta server.RaftNode, name string) error {
	cluster := *jsCluster.of(a.assigner.js)
	var copies []*consumerAssignment
	for ca := range proposedConsumers(a.assigner.js, a.Account, a.Stream) {
		if name == "" || name == *caName.of(ca) {
			copies = append(copies, copyConsumerAssignment(ca))
		}
	}
	for _, ca := range copies {
		*caReply.of(ca) = ""                     // no client gets an answer
		*groupPreferred.of(*caGroup.of(ca)) = "" // any replica may lead
		if err := meta.Propose(*clusterTerm.of(cluster), encodeAddConsumerAssignment(ca)); err != nil {
			return err
		}
		const deleted = false
		trackConsumerProposal(cluster, a.Account, a.Stream, ca, deleted)
	}
	return nil
}

// DetachRaftNode removes the Raft node from an asset's applied assignment, and returns that node or nil. While an
// assignment still has its node, a later assignment does not make the server start applying the group's entries.
func (g *Assigner) DetachRaftNode(a Asset) (node server.RaftNode) {
	jsLock.of(g.js).Lock()
	defer jsLock.of(g.js).Unlock()
	var group *raftGroup
	if sa := appliedStream(g.js, a.Account, a.Stream); sa != nil && a.Consumer == nil { // a is a stream
		group = *saGroup.of(sa)
	} else if ca := appliedConsumer(g.js, a.Account, a.Stream, a.ConsumerName); ca != nil {
		group = *caGroup.of(ca)
	}
	if group != nil {
		field := groupNode.of(group)
		node, *field = *field, nil
	}
	return node
}

// DiscardPredecessor deletes this server's replica of a consumer if the assigned configuration is not a valid update of
// the running configuration, as when the replica belongs to an earlier consumer of that name. It does not remove any
// messages from an interest stream.
func (g *Assigner) DiscardPredecessor(streamReplica Machine, asset Asset) error {
	account, err := g.srv.LookupAccount(asset.Account)
	local := lookupConsumer(streamReplica.stream, asset.ConsumerName)
	if err != nil || local == nil {
		return err
	}
	running := consumerConfig.readLocked(consumerLock, local)
	updateErr := checkNewConsumerConfig(account, &running, asset.Consumer)
	if updatable := updateErr == nil || server.IsNatsErr(updateErr, server.JSConsumerNameExistErr); updatable {
		return nil
	}
	g.DetachRaftNode(asset)
	return errors.Join(consumerStore.readLocked(consumerLock, local).Delete(), stopConsumer(local))
}

// StartWithStreamReplicas applies a consumer's assignment again as if num_replicas were unset, so that the consumer
// inherits the stream's replica count, and then restores the assigned configuration. Call it only from the goroutine
// that applies assignments, while the meta group replays its log.
//
// A scale-down lowers the stream's num_replicas before the consumers'. A server that restarts in between would
// otherwise reject the consumers for having more replicas than their stream.
func (g *Assigner) StartWithStreamReplicas(a Asset) {
	lock := jsLock.of(g.js)
	lock.RLock()
	ca := appliedConsumer(g.js, a.Account, a.Stream, a.ConsumerName)
	if ca != nil {
		ca = copyConsumerAssignment(ca)
	}
	lock.RUnlock()
	if ca == nil {
		return
	}
	assigned := *caConfig.of(ca)
	inheriting := *assigned
	inheriting.Replicas = 0
	*caConfig.of(ca) = &inheriting
	applyConsumerAssignment(g.js, ca)
	lock.Lock()
	defer lock.Unlock()
	*caConfig.of(ca) = assigned // the server keeps the copy as its assignment
}
