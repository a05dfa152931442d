package seam

import (
	"cmp"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
)

// Assigner reads and amends assignments. On the meta leader these include what it has only proposed.
type Assigner struct{ *JetStream }

// OpenAssigner returns nil if the meta group does not run.
func OpenAssigner(srv *server.Server) *Assigner {
	if j := OpenJetStream(srv); j != nil {
		return &Assigner{j}
	}
	return nil
}

// Streams returns the settings of an account's streams. Do not change them.
func (g *Assigner) Streams(account string) (all []*server.StreamConfig) {
	jsLock.of(g.js).RLock()
	defer jsLock.of(g.js).RUnlock()
	for sa := range proposedStreams(g.js, account) {
		all = append(all, *saConfig.of(sa))
	}
	return all
}

// Consumers returns the settings of a stream's consumers by name.
func (g *Assigner) Consumers(account, stream string) map[string]server.ConsumerConfig {
	jsLock.of(g.js).RLock()
	defer jsLock.of(g.js).RUnlock()
	all := map[string]server.ConsumerConfig{}
	for ca := range proposedConsumers(g.js, account, stream) {
		all[*caName.of(ca)] = *cmp.Or(*caConfig.of(ca), &server.ConsumerConfig{})
	}
	return all
}

// An Assignment is the meta group's record of a stream: its settings, its Raft group and its nodes.
// Its methods need the lock that [Assigner.With] holds. Its fields may be read later too.
type Assignment struct {
	Asset

	Config    *server.StreamConfig // do not change it
	Subject   string               // of the API request that made it
	Preferred string               // id of the first leader, which receives a restore; "" after a restart

	g  *Assigner
	sa *streamAssignment
}

// With calls f with a stream's assignment, if there is one. All assignments are locked meanwhile.
func (g *Assigner) With(account, stream string, f func(Assignment)) {
	jsLock.of(g.js).Lock()
	defer jsLock.of(g.js).Unlock()
	if sa := proposedStream(g.js, account, stream); sa != nil {
		f(Assignment{
			Asset:     sa.view(account, stream).detached(),
			Config:    *saConfig.of(sa),
			Subject:   *saSubject.of(sa),
			Preferred: *groupPreferred.of(*saGroup.of(sa)),
			g:         g,
			sa:        sa,
		})
	}
}

// Restores reports whether this server has yet to finish the restore of the stream, or to leave it to another.
func (a Assignment) Restores() bool { return *saRestore.of(a.sa) != nil }

// ForgetRestore keeps this server from asking other nodes to receive the restore again.
func (a Assignment) ForgetRestore() { *saRestore.of(a.sa) = nil }

// Node returns this server's member of the stream's Raft group, or nil.
func (a Assignment) Node() server.RaftNode { return *groupNode.of(*saGroup.of(a.sa)) }

// CatchUpSubject is where followers ask the leader for messages, in the system account.
func (a Assignment) CatchUpSubject() string { return *saCatchUp.of(a.sa) }

// LogDeleted reports whether this server has deleted its Raft log of the stream, and has no new one.
func (a Assignment) LogDeleted() bool { return a.Node() != nil && a.Node().IsDeleted() }

// ForgetStoppedGroup lets the next assignment start a replica whose Raft group has ended.
func (a Assignment) ForgetStoppedGroup() {
	if node := groupNode.of(*saGroup.of(a.sa)); *node != nil && (*node).State() == server.Closed {
		*node = nil
	}
}

// Propose assigns the stream again with these settings, or deletes it if they are nil. Nodes that lack
// their replica create it. No client gets an answer.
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
	cluster := *jsCluster.of(a.g.js)
	if err := meta.Propose(*clusterTerm.of(cluster), encode(sa)); err != nil {
		return err
	}
	trackStreamProposal(cluster, a.Account, sa, deletes)
	return nil
}

// ProposeConsumers assigns the named consumer again, or all of the stream's if name is "".
func (a Assignment) ProposeConsumers(meta server.RaftNode, name string) error {
	cluster := *jsCluster.of(a.g.js)
	var copies []*consumerAssignment
	for ca := range proposedConsumers(a.g.js, a.Account, a.Stream) {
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
		trackConsumerProposal(cluster, a.Account, a.Stream, ca, false)
	}
	return nil
}

// Detach takes the Raft group out of the applied assignment, and returns it or nil. Only then does the next
// assignment make the server apply the group's entries.
func (g *Assigner) Detach(a Asset) (node server.RaftNode) {
	jsLock.of(g.js).Lock()
	defer jsLock.of(g.js).Unlock()
	var group *raftGroup
	if sa := appliedStream(g.js, a.Account, a.Stream); sa != nil && a.Consumer == nil {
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

// DiscardPredecessor deletes this server's replica of a consumer, if no edit can lead from its settings
// to the assigned ones. An interest stream keeps its messages.
func (g *Assigner) DiscardPredecessor(m Machine, a Asset) error {
	account, err := g.srv.LookupAccount(a.Account)
	c := lookupConsumer(m.stream, a.ConsumerName)
	if err != nil || c == nil {
		return err
	}
	running := consumerConfig.under(consumerLock, c)
	refusal := checkConsumerEdit(account, &running, a.Consumer)
	if editable := refusal == nil || server.IsNatsErr(refusal, server.JSConsumerNameExistErr); editable {
		return nil
	}
	g.Detach(a)
	return errors.Join(consumerStore.under(consumerLock, c).Delete(), haltConsumer(c))
}

// StartWithStreamReplicas applies a copy of a consumer's assignment as if it had no num_replicas. Call it only
// from the goroutine that applies assignments, while the meta group replays its log.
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
