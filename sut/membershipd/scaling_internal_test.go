//go:build long

package membershipd

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// These tests scale and move streams while the replica on n3 lacks a block: messages 10 to 18, or 1 to 9. Each
// consumer has acknowledged messages 1 to 3, and has messages 4 to 12 pending. So a consumer that trusts the bad
// replica loses redeliveries or first deliveries.
const (
	badNode                               = 2
	lastAcked, lastDelivered, lastMessage = 3, 12, 30
)

// A placementChange is a way to change which nodes have a stream's replicas.
type placementChange struct {
	name      string
	replicas  int // at the start: 2 for n1 and n3, or 3
	retention jetstream.RetentionPolicy
	losesHead bool // n3 loses the first block instead of the second
	keepsBad  bool // the stream ends with a replica on n3
	apply     func(*scaledStream)
}

var placementChanges = []placementChange{
	{name: "to-one", replicas: 3, apply: func(s *scaledStream) { s.scale(1) }},
	{name: "head-to-one", replicas: 3, losesHead: true, apply: func(s *scaledStream) { s.scale(1) }},
	{name: "head-to-two-kept", replicas: 3, losesHead: true, keepsBad: true, apply: func(s *scaledStream) { s.scale(2) }},
	{name: "to-two", replicas: 3, apply: func(s *scaledStream) { s.scale(2) }},
	{name: "to-two-kept", replicas: 3, keepsBad: true, apply: func(s *scaledStream) { s.scale(2) }},
	{name: "to-two-kept-evacuate", replicas: 3, apply: func(s *scaledStream) {
		s.scale(2)
		s.request("PEER.EVACUATE", `{"peer":"n3"}`)
	}},
	{name: "queue-to-one", replicas: 3, retention: jetstream.WorkQueuePolicy, apply: func(s *scaledStream) { s.scale(1) }},
	{name: "interest-to-two-kept", replicas: 3, retention: jetstream.InterestPolicy, keepsBad: true,
		apply: func(s *scaledStream) { s.scale(2) }},
	{name: "up", replicas: 2, keepsBad: true, apply: func(s *scaledStream) {
		s.dropPlacement()
		s.scale(3)
	}},
	{name: "consumers-up", replicas: 3, keepsBad: true, apply: (*scaledStream).replicateConsumers},
	{name: "tags", replicas: 2, apply: func(s *scaledStream) { s.moveTo("not-n3") }},
	{name: "tags-kept", replicas: 2, keepsBad: true, apply: func(s *scaledStream) { s.moveTo("not-n1") }},
	{name: "evacuate", replicas: 2, apply: func(s *scaledStream) {
		s.dropPlacement()
		s.request("PEER.EVACUATE", `{"peer":"n3"}`)
	}},
	{name: "remove", replicas: 2, apply: func(s *scaledStream) {
		s.dropPlacement()
		s.forgetsAcks = true // as on nats-server, a consumer whose only peer is removed starts again
		s.request("PEER.REMOVE", `{"peer":"n3"}`)
	}},
}

// TestAMoveEndsWhileAReplicaDiffers first runs n3 with --on-corruption halt, so that no resync can end a hold. Every
// change that drops the bad replica must finish even so. The other changes must finish once n3 may resync.
func TestAMoveEndsWhileAReplicaDiffers(t *testing.T) {
	t.Parallel()
	t.Run("probation", func(t *testing.T) {
		changePlacements(t, func(c *inProcess, all []*scaledStream) {
			c.stop(badNode)
			for _, s := range all {
				s.damage()
			}
			c.start(badNode)
		})
	})
	t.Run("fence", func(t *testing.T) {
		changePlacements(t, func(_ *inProcess, all []*scaledStream) {
			for _, s := range all {
				for seq := uint64(13); seq <= 18; seq++ { // a consumer would drop a pending message that is removed
					s.remove(seq, badNode)
				}
				s.checkSoon()
			}
		})
	})
}

func changePlacements(t *testing.T, damage func(*inProcess, []*scaledStream)) {
	c := taggedCluster(t, repair.PolicyHalt)
	var all []*scaledStream
	for _, change := range placementChanges {
		all = append(all, newScaledStream(t, c, change))
	}
	damage(c, all)
	for _, s := range all {
		s.awaitFence()
		s.read(s.onBadNode...)
		s.lead(0, "")
		s.apply(s)
	}
	for _, s := range all {
		if !s.keepsBad {
			s.awaitPlacement()
		}
	}
	for _, s := range all {
		s.read(s.elsewhere...)
	}
	for _, s := range all {
		if !s.keepsBad || s.name == "consumers-up" {
			s.awaitDeliveries()
		}
	}
	c.stop(badNode)
	c.confs[badNode].OnCorruption = c.confs[0].OnCorruption
	c.start(badNode)
	for _, s := range all {
		s.awaitPlacement()
		s.awaitDeliveries()
	}
	c.ready(0, 1, 2)
}

// TestAScaleDownWaitsForItsLastReplica lets a scale-down choose n3 as the only replica, and then restarts n3 without a
// block. The other replicas must stay until n3 has been resynced from them.
func TestAScaleDownWaitsForItsLastReplica(t *testing.T) {
	c := taggedCluster(t, DefaultConfig().OnCorruption)
	var all []*scaledStream
	for _, change := range []placementChange{
		{name: "log", replicas: 3, keepsBad: true},
		{name: "queue", replicas: 3, keepsBad: true, retention: jetstream.WorkQueuePolicy},
		{name: "head", replicas: 3, keepsBad: true, losesHead: true},
		{name: "interest", replicas: 3, keepsBad: true, losesHead: true, retention: jetstream.InterestPolicy},
	} {
		s := newScaledStream(t, c, change)
		s.stallScaleDownTo(badNode)
		all = append(all, s)
	}
	c.stop(badNode)
	for _, s := range all {
		s.damage()
	}
	c.start(badNode)
	for _, s := range all {
		s.read(s.onBadNode...)
	}
	for _, s := range all {
		s.awaitPlacement()
		s.read(s.elsewhere...)
		s.awaitDeliveries()
	}
	c.ready(0, 1, 2)
}

// TestAScaleDownWaitsForMessagesThatNoReplicaCanJudge has n3 lose the oldest messages of an interest stream, which is
// no provable loss. One consumer has already left the other nodes, so they cannot tell which messages are needed.
func TestAScaleDownWaitsForMessagesThatNoReplicaCanJudge(t *testing.T) {
	c := taggedCluster(t, DefaultConfig().OnCorruption)
	s := newScaledStream(t, c, placementChange{name: "interest", replicas: 3, keepsBad: true, losesHead: true,
		retention: jetstream.InterestPolicy})
	s.addConsumer("early", 0)
	s.stallScaleDownTo(badNode)
	untilTrue(t, "one consumer is on n3 only", func() bool { return len(s.assigned("early")) == 1 })
	c.stop(badNode)
	s.damage()
	c.start(badNode)
	s.awaitPlacement()
	s.read(s.elsewhere...)
	s.awaitDeliveries()
	c.ready(0, 1, 2)
}

// TestAScaleDownWaitsForAConsumerThatDiffers keeps only the node on which a consumer's own replica is wrong.
func TestAScaleDownWaitsForAConsumerThatDiffers(t *testing.T) {
	c := taggedCluster(t, DefaultConfig().OnCorruption)
	s := newScaledStream(t, c, placementChange{name: "log", replicas: 3, keepsBad: true})
	consumer := s.stallScaleDownTo(badNode)
	consumer.StreamReplica().Consumers().WithConsumer("c", func(l seam.Ledger) { l.AckLocally(5, 5) })
	suspect := fmt.Sprintf(`{"verb":"suspect","group":%q,"spans":%s}`, consumer.Node.Group(), s.encode(seqset.Range(5, 5)))
	servertest.RetryUntil(t, "n3 has found the difference", func(ctx context.Context) bool {
		_, _ = c.nodes[0].running.Load().System.RequestWithContext(ctx, "unibus.compare."+consumer.Node.ID(),
			[]byte(suspect))
		status := s.status(badNode)
		return s.in(status.Differ)+s.in(status.Healed) != ""
	})
	untilTrue(t, "n3 has resynced the consumer", func() bool { return s.in(s.status(badNode).Healed) != "" })
	consumer.Node.SetObserver(false)
	s.awaitPlacement()
	s.read(slices.Concat(s.onBadNode, s.elsewhere)...)
	s.awaitDeliveries()
}

// TestAQueueThatWaitsForAReplicaCanBeScaled has two replicas of a work queue lose the same jobs while the third is
// down. Their consumers then have no leader, which stalls a scale-down. The operator must still be able to give the
// jobs up.
func TestAQueueThatWaitsForAReplicaCanBeScaled(t *testing.T) {
	c := taggedCluster(t, DefaultConfig().OnCorruption)
	s := newScaledStream(t, c, placementChange{name: "jobs", replicas: 3, keepsBad: true,
		retention: jetstream.WorkQueuePolicy})
	c.stopAll()
	s.loseBlock(2, 1, 2)
	c.start(1)
	c.start(2)
	s.connect(2)
	s.connect(1)
	untilTrue(t, "the consumer waits for n1", func() bool {
		return strings.Contains(s.in(s.status(1).Differ), "consumers wait") && s.in(s.status(2).Differ) != ""
	})
	s.scale(2)
	untilTrue(t, "the scale-down has begun", s.member(1, "c").Migrating)
	s.must(s.resolve("n2"))
	s.awaitPlacement()
}

// taggedCluster gives each node a tag such as "not-n1" for each other node.
func taggedCluster(t *testing.T, onCorruptionOfBadNode string) *inProcess {
	return startedCluster(t, func(cfg *Config) {
		tags := slices.DeleteFunc([]string{"not-n1", "not-n2", "not-n3"}, func(tag string) bool {
			return tag == "not-"+cfg.Name
		})
		settings := putFile(t, cfg.DataDir+".conf", "server_tags: ["+strings.Join(tags, ", ")+"]", 0o600)
		if err := cfg.ReadSettings(settings, nil); err != nil {
			t.Fatal(err)
		}
		if cfg.Name == "n3" {
			cfg.OnCorruption = onCorruptionOfBadNode
		}
	})
}

// A scaledStream has the consumer "c" with the stream's replicas. With the retention limits, it also has a consumer
// with one replica on each of its nodes.
type scaledStream struct {
	*comparedStream
	placementChange

	onBadNode, elsewhere []string // consumers whose only replica is on n3, and all other consumers
	forgetsAcks          bool

	mu       sync.Mutex
	received map[string]seqset.Set // by consumer
}

func newScaledStream(t *testing.T, c *inProcess, change placementChange) *scaledStream {
	cfg := jetstream.StreamConfig{Name: change.name, Subjects: []string{change.name + ".*"}, Replicas: change.replicas,
		Retention: change.retention, MaxBytes: smallBlocks}
	if cfg.Replicas == 2 {
		cfg.Placement = &jetstream.Placement{Tags: []string{"not-n2"}}
	}
	s := &scaledStream{comparedStream: &comparedStream{T: t, c: c, cfg: cfg}, placementChange: change,
		received: map[string]seqset.Set{}}
	s.connect(0)
	s.create()
	s.addConsumer("c", 0)
	s.fill(lastMessage)
	s.elsewhere = []string{"c"}
	for nodes := map[string]bool{}; cfg.Retention == jetstream.LimitsPolicy && len(nodes) < cfg.Replicas; {
		name := fmt.Sprint("single", len(s.onBadNode)+len(s.elsewhere))
		s.addConsumer(name, 1)
		node := s.peers(name)[0]
		nodes[node] = true
		if node == store.PeerID("n3") {
			s.onBadNode = append(s.onBadNode, name)
		} else {
			s.elsewhere = append(s.elsewhere, name)
		}
	}
	for _, name := range slices.Concat(s.onBadNode, s.elsewhere) {
		s.deliverFirstMessages(name)
	}
	untilTrue(t, "n3 has all messages", func() bool { return s.held(badNode).Has(lastMessage) })
	return s
}

// create repeats the creation until a scale-down to two replicas would treat n3 as the test needs. Besides its leader,
// n1, the stream keeps the first of its peers, unless that one lags.
func (s *scaledStream) create() {
	untilTrue(s, "the stream's peers are in the right order", func() bool {
		_, err := PatientJetStream{s.js}.CreateStream(s.Context(), s.cfg)
		s.must(err)
		followers := slices.DeleteFunc(s.peers(""), func(id string) bool { return id == store.PeerID("n1") })
		if !strings.Contains(s.name, "to-two") || strings.Contains(s.name, "kept") == (followers[0] == store.PeerID("n3")) {
			return true
		}
		s.request("DELETE", "")
		untilTrue(s, "the stream is deleted", func() bool { return s.assigned("") == nil })
		return false
	})
}

// assigned returns the IDs of the nodes to which the stream or a consumer is assigned, as n2 knows them.
func (s *scaledStream) assigned(consumer string) []string {
	for _, a := range seam.JetStreamOf(s.c.nodes[1].running.Load().server.NATS).Assets() {
		if a.Stream == s.name && a.ConsumerName == consumer {
			return slices.Clone(a.Peers)
		}
	}
	return nil
}

// peers waits for the result of assigned.
func (s *scaledStream) peers(consumer string) (ids []string) {
	untilTrue(s, "the assignment is known", func() bool {
		ids = s.assigned(consumer)
		return ids != nil
	})
	return ids
}

func (s *scaledStream) addConsumer(name string, replicas int) {
	_, err := insist(s.Context(), func(ctx context.Context) (jetstream.Consumer, error) {
		return s.js.CreateOrUpdateConsumer(ctx, s.name,
			jetstream.ConsumerConfig{Durable: name, Replicas: replicas, AckWait: 2 * time.Second})
	})
	s.must(err)
}

func (s *scaledStream) deliverFirstMessages(name string) {
	servertest.RetryUntil(s, "the first messages are delivered", func(ctx context.Context) bool {
		consumer, err := s.js.Consumer(ctx, s.name, name)
		if err != nil {
			return false
		}
		info := consumer.CachedInfo()
		if info.Delivered.Stream >= lastDelivered && info.AckFloor.Stream == lastAcked {
			return true
		}
		batch, err := consumer.FetchNoWait(max(1, lastDelivered-int(info.Delivered.Stream)))
		s.must(err)
		for m := range batch.Messages() {
			if meta, err := m.Metadata(); err == nil && meta.Sequence.Stream <= lastAcked {
				_ = m.DoubleAck(ctx) // the next attempt checks the ack floor
			}
		}
		return false
	})
}

// lead makes a node the leader of the stream or of a replicated consumer.
func (s *scaledStream) lead(node int, consumer string) {
	wanted := s.member(node, consumer).Node
	untilTrue(s, "the node leads", func() bool {
		for _, other := range s.c.nodes {
			if n := seam.RaftNode(other.running.Load().server.NATS, wanted.Group()); n != nil && n != wanted {
				_ = n.StepDown(wanted.ID()) // fails unless it leads
			}
		}
		return wanted.Leader()
	})
	untilTrue(s, "no follower lags", func() bool {
		current := true
		for _, peer := range wanted.Peers() {
			current = current && peer.Current
		}
		return current
	})
}

// damage takes a block from n3, which must be stopped.
func (s *scaledStream) damage() {
	// A replica that has caught up from a snapshot does not begin with block 1.
	dir := filepath.Join(s.c.confs[badNode].DataDir, "jetstream/BUS/streams", s.name)
	blocks, err := store.Stream{Dir: dir}.BlockNumbers()
	s.must(err)
	if len(blocks) < 2 {
		s.Fatalf("n3 has only the blocks %v of %s", blocks, s.name)
	}
	if s.losesHead {
		s.loseBlock(int(blocks[0]), badNode)
	} else {
		s.loseBlock(int(blocks[1]), badNode)
	}
}

// awaitFence waits until n3 has found that its replica differs, and has paused its consumers. The list in the node's
// status is too short to tell. The pause can come later than the fence: if a slow node misses the first vote, that vote
// is a tie, which fences the replica but does not show that it is wrong.
func (s *scaledStream) awaitFence() {
	untilTrue(s, "n3 runs", func() bool { return s.c.nodes[badNode].running.Load() != nil })
	untilTrue(s, "n3 has fenced its replica of "+s.name, s.member(badNode, "").Node.IsObserver)
	for _, name := range s.onBadNode {
		untilTrue(s, "n3 has paused "+s.name+"/"+name, func() (paused bool) {
			s.member(badNode, "").StreamReplica().Consumers().WithConsumer(name, func(l seam.Ledger) { paused = l.Paused() })
			return paused
		})
	}
}

func (s *scaledStream) scale(replicas int) {
	s.cfg.Replicas = replicas
	s.checkSoon()
}

func (s *scaledStream) moveTo(tag string) {
	s.cfg.Placement = &jetstream.Placement{Tags: []string{tag}}
	s.checkSoon()
}

// dropPlacement moves nothing, but lets the next change use every node.
func (s *scaledStream) dropPlacement() {
	s.cfg.Placement = nil
	s.checkSoon()
}

func (s *scaledStream) replicateConsumers() {
	for _, name := range s.onBadNode {
		s.addConsumer(name, 3)
	}
}

// stallScaleDownTo begins a scale-down to one node, and keeps the consumer "c" from leading there. The scale-down
// waits until that node's member of the consumer, which is returned, stops being an observer or restarts.
func (s *scaledStream) stallScaleDownTo(node int) seam.Member {
	s.lead(0, "c")
	consumer := s.member(node, "c")
	consumer.Node.SetObserver(true)
	s.lead(node, "")
	s.scale(1)
	untilTrue(s, "the consumer has left one node", func() bool { return len(consumer.Node.VotingPeerNames()) == 2 })
	return consumer
}

func (s *scaledStream) encode(at seqset.Set) []byte {
	encoded, err := json.Marshal(at)
	s.must(err)
	return encoded
}

// read pulls and acknowledges the messages of these consumers until the test ends.
func (s *scaledStream) read(consumers ...string) {
	var readers sync.WaitGroup
	s.Cleanup(readers.Wait)
	for _, name := range consumers {
		readers.Go(func() {
			for await.Sleep(s.Context(), settlePoll) && !s.hasReceivedAll(name) {
				s.pull(name)
			}
		})
	}
}

func (s *scaledStream) pull(name string) {
	nc := s.js.Conn()
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return
	}
	defer inbox.Unsubscribe()   //nolint:errcheck // fails only on a closed connection
	const expires = time.Second // a consumer without a leader does not answer at all
	request := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, lastMessage, expires)
	if nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+s.name+"."+name, inbox.Subject, request) != nil {
		return
	}
	for {
		m, err := inbox.NextMsg(2 * expires)
		if err != nil {
			return
		}
		meta, err := m.Metadata()
		if err != nil {
			return // a status message has ended the pull
		}
		s.mu.Lock()
		s.received[name] = seqset.Union(s.received[name], seqset.Range(meta.Sequence.Stream, meta.Sequence.Stream))
		s.mu.Unlock()
		_ = m.Ack() // a lost ack only causes a redelivery
	}
}

func (s *scaledStream) receivedBy(consumer string) seqset.Set {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.received[consumer]
}

func (s *scaledStream) hasReceivedAll(consumer string) bool {
	return len(seqset.Range(lastAcked+1, lastMessage).Without(s.receivedBy(consumer))) == 0
}

// awaitDeliveries waits until each consumer has delivered all messages that it had not acknowledged, and no others.
func (s *scaledStream) awaitDeliveries() {
	for _, name := range slices.Concat(s.onBadNode, s.elsewhere) {
		complete := servertest.Eventually(func() bool { return s.hasReceivedAll(name) })
		got := s.receivedBy(name)
		if !complete || got[0].First <= lastAcked && !s.forgetsAcks {
			s.Fatalf("%s: consumer %s has delivered %v, want %d to %d", s.name, name, got, lastAcked+1, lastMessage)
		}
	}
}

// awaitPlacement waits until the stream has finished its scale or move, and each of its consumers has a leader.
func (s *scaledStream) awaitPlacement() {
	untilTrue(s, s.name+" has its new replicas", func() bool {
		peers := s.assigned("")
		hasBad := slices.Contains(peers, store.PeerID("n3"))
		return len(peers) == s.cfg.Replicas && (!hasBad || s.keepsBad)
	})
	for _, name := range slices.Concat(s.onBadNode, s.elsewhere) {
		servertest.RetryUntil(s, s.name+": consumer "+name+" has a leader", func(ctx context.Context) bool {
			consumer, err := s.js.Consumer(ctx, s.name, name)
			return err == nil && consumer.CachedInfo().Cluster.Leader != ""
		})
	}
}
