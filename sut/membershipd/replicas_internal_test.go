//go:build long

package membershipd

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

const (
	healingNode, haltingNode = 1, 2
	replicasKey              = "a key for the stores of this test"
)

// TestReplicasAreComparedAndHealed changes stores behind the back of Raft, beside streams that are busy.
//
//workaround:test leaderless-catch-up stranded
func TestReplicasAreComparedAndHealed(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	c := newInProcess(t, func(c *Config) { c.ScrubInterval, c.Encryption.Key = time.Second, replicasKey })
	c.confs[haltingNode].OnCorruption = repair.PolicyHalt
	c.startAll()
	var cases, traffic sync.WaitGroup
	run := func(in *sync.WaitGroup, cfg jetstream.StreamConfig, test func(*comparedStream)) {
		in.Go(func() { t.Run(cfg.Name, func(t *testing.T) { test(newComparedStream(t, c, cfg)) }) })
	}
	busy, stop := context.WithCancel(t.Context())
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "aged", MaxAge: 200 * time.Millisecond},
		{Name: "ttl", AllowMsgTTL: true, Storage: jetstream.MemoryStorage},
		{Name: "bucket", MaxMsgsPerSubject: 1},
		{Name: "queue", Retention: jetstream.WorkQueuePolicy},
		{Name: "interest", Retention: jetstream.InterestPolicy},
	} {
		run(&traffic, cfg, func(s *comparedStream) { s.raisesNoAlarm(busy) })
	}
	run(&cases, jetstream.StreamConfig{Name: "gap", FirstSeq: 3, Compression: jetstream.S2Compression, AllowDirect: true},
		(*comparedStream).healsBusyLeader)
	run(&cases, jetstream.StreamConfig{Name: "subject", Storage: jetstream.MemoryStorage}, (*comparedStream).healsContents)
	run(&cases, jetstream.StreamConfig{Name: "extra"}, (*comparedStream).keepsWhatOnlyItHas)
	run(&cases, jetstream.StreamConfig{Name: "skipped"}, (*comparedStream).healsConsumer)
	run(&cases, jetstream.StreamConfig{Name: "fenced", AllowDirect: true}, (*comparedStream).fences)
	run(&cases, jetstream.StreamConfig{Name: "stranded"}, (*comparedStream).catchesUpWithoutLeader)
	run(&cases, jetstream.StreamConfig{Name: "donor"}, (*comparedStream).catchesUpFromFencedReplica)
	run(&cases, jetstream.StreamConfig{Name: "gone", Storage: jetstream.MemoryStorage},
		(*comparedStream).givesUpLostMemory)
	run(&cases, jetstream.StreamConfig{Name: "markers", SubjectDeleteMarkerTTL: time.Second},
		(*comparedStream).dropsLeftover)
	run(&cases, jetstream.StreamConfig{Name: "done", Retention: jetstream.WorkQueuePolicy},
		(*comparedStream).leaderDropsLeftover)
	run(&cases, jetstream.StreamConfig{Name: "forgotten"}, (*comparedStream).followerForgetsRemoved)
	cases.Wait()
	stop()
	traffic.Wait()
}

// TestAPassSurveysOnce counts the requests of the passes over a stream with many gaps. A survey costs as much as
// the stream is long.
func TestAPassSurveysOnce(t *testing.T) {
	const pagesInPass, spansInPage = 60, 1000
	c := startedCluster(t, func(c *Config) { c.ScrubInterval, c.ScrubRate = time.Second, 1<<40 })
	s := newComparedStream(t, c, jetstream.StreamConfig{Name: "gaps", Storage: jetstream.MemoryStorage})
	for range pagesInPass {
		for i := range 2 * spansInPage {
			s.must(s.js.Conn().Publish(fmt.Sprint("gaps.", i%2), nil))
		}
		s.fill(s.sent + 1)
	}
	s.request("PURGE", `{"filter":"gaps.0"}`)
	var surveys, pages atomic.Int64
	group := s.member(0, "").Node.Group()
	_, err := c.nodes[0].running.Load().System.Subscribe("unibus.compare.*", func(m *nats.Msg) {
		var q struct {
			Verb, Group string
			Brief       bool
		}
		switch err := json.Unmarshal(m.Data, &q); {
		case err != nil || q.Group != group:
		case q.Verb == "read":
			pages.Add(1)
		case q.Verb == "survey" && !q.Brief:
			surveys.Add(1)
		}
	})
	s.must(err)
	untilTrue(t, "the passes need a survey for less than one page in 25", func() bool { // quick checks survey too
		return pages.Load() > 4*pagesInPass && pages.Load() > 25*surveys.Load()
	})
}

// comparedStream has ten messages, and the consumer "c".
type comparedStream struct {
	*testing.T
	c        *inProcess
	js       jetstream.JetStream
	cfg      jetstream.StreamConfig
	stream   jetstream.Stream
	consumer jetstream.Consumer
	sent     int
	padding  int // of each message
}

func newComparedStream(t *testing.T, c *inProcess, cfg jetstream.StreamConfig) *comparedStream {
	cfg.Replicas, cfg.Subjects = 3, []string{cfg.Name + ".*"}
	js := servertest.JetStream(t, c.nodes[haltingNode].running.Load().Bus)
	s := &comparedStream{T: t, c: c, js: js, cfg: cfg}
	var err error
	s.stream, err = PatientJetStream{js}.CreateStream(t.Context(), cfg)
	s.must(err)
	s.consumer, err = PatientJetStream{js}.CreateConsumer(t.Context(), cfg.Name, jetstream.ConsumerConfig{Durable: "c"})
	s.must(err)
	for node := range c.nodes {
		s.member(node, "c")
	}
	servertest.RetryUntil(t, "ten messages are stored", func(ctx context.Context) bool {
		s.publish(ctx)
		return s.sent == 10
	})
	s.awaitEqual()
	return s
}

func (s *comparedStream) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *comparedStream) publish(ctx context.Context) {
	opts := []jetstream.PublishOpt{jetstream.WithMsgID(fmt.Sprint(s.sent))}
	if s.cfg.AllowMsgTTL && s.cfg.MaxMsgs == 0 {
		opts = append(opts, jetstream.WithMsgTTL(time.Second))
	}
	data := []byte("data" + strings.Repeat(" ", s.padding))
	if _, err := s.js.Publish(ctx, fmt.Sprint(s.cfg.Name, ".", s.sent%3), data, opts...); err == nil {
		s.sent++
	}
}

func (s *comparedStream) member(node int, consumer string) (m seam.Member) {
	js := seam.JetStreamOf(s.c.nodes[node].running.Load().server.NATS)
	untilTrue(s, "the replica runs", func() bool {
		for _, a := range js.Assets() {
			if a.Stream == s.cfg.Name && a.ConsumerName == consumer {
				m = js.Member(a)
			}
		}
		return m.Node != nil
	})
	return m
}

func (s *comparedStream) awaitEqual() {
	s.Helper()
	messages := func(node int) (all string) {
		load := s.member(node, "").Loader()
		for seq := range uint64(s.sent) + s.cfg.FirstSeq {
			if m, _ := load(seq + 1); m != nil {
				all += fmt.Sprintln(m.Seq, m.Subject, string(m.Header), string(m.Body), m.Time)
			}
		}
		return all
	}
	untilTrue(s, "the replicas are equal", func() bool {
		first := messages(0) // once: a replica may catch up between two looks
		return first == messages(1) && first == messages(2)
	})
}

func (s *comparedStream) lead(node int, consumer string) {
	wanted := s.member(node, consumer).Node
	untilTrue(s, "the node leads", func() bool {
		for other := range s.c.nodes {
			if n := s.member(other, consumer).Node; other != node && n.Leader() {
				_ = n.StepDown(wanted.ID())
			}
		}
		return wanted.Leader()
	})
}

func (s *comparedStream) remove(seq uint64, nodes ...int) {
	for _, node := range nodes {
		_, err := s.member(node, "").Store().RemoveMsg(seq)
		s.must(err)
	}
}

// deleteOn is remove as a part of the log: the other replicas have missed a deletion.
func (s *comparedStream) deleteOn(seq uint64, nodes ...int) {
	for _, node := range nodes {
		s.absences(node)
		applying := s.member(node, "").StreamReplica().IsolationLock()
		applying.Lock()
		s.remove(seq, node)
		applying.Unlock()
	}
}

func (s *comparedStream) absences(node int) (r *absence.Record) {
	untilTrue(s, "the replica is followed", func() bool {
		r = s.c.nodes[node].server.LogReplay.Absences(s.member(node, "").StreamReplica())
		return r != nil
	})
	return r
}

func (s *comparedStream) checkSoon() {
	s.cfg.Description += "an edit brings the next check forward"
	_, err := insist(s.Context(), func(ctx context.Context) (jetstream.Stream, error) {
		return s.js.UpdateStream(ctx, s.cfg)
	})
	s.must(err)
}

// in returns the line of a list that names the stream.
func (s *comparedStream) in(l health.List) string {
	if i := slices.IndexFunc(l.First, func(x string) bool { return strings.Contains(x, "BUS/"+s.cfg.Name) }); i >= 0 {
		return l.First[i]
	}
	return ""
}

func (s *comparedStream) status(node int) health.Replicas {
	return s.c.nodes[node].running.Load().comparer.Status()
}

func (s *comparedStream) healed() bool { return s.in(s.status(healingNode).Healed) != "" }

func (s *comparedStream) wantKept(seq uint64, subject string) {
	untilTrue(s, "the replica is healed", s.healed)
	s.awaitEqual()
	f, err := os.Open(filepath.Join(s.c.confs[healingNode].DataDir, s.in(s.status(healingNode).Kept)))
	s.must(err)
	defer f.Close() //nolint:errcheck // only read
	key, err := age.NewScryptIdentity(replicasKey)
	s.must(err)
	plain, err := age.Decrypt(f, key)
	s.must(err)
	var m server.StoredMsg
	lines := json.NewDecoder(plain)
	s.must(lines.Decode(&m))
	if m.Sequence != seq || m.Subject != subject || string(m.Data) != "data" || lines.More() {
		s.Errorf("kept %+v, and more: %t", m, lines.More())
	}
}

func (s *comparedStream) raisesNoAlarm(ctx context.Context) {
	worker, err := s.consumer.Consume(func(m jetstream.Msg) { _ = m.Ack() })
	s.must(err)
	defer worker.Stop()
	for await.Sleep(ctx, 30*time.Millisecond) {
		attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerWait) // outlasts the load
		s.publish(attempt)
		cancel()
		for node := range s.c.nodes {
			if alarm := s.in(s.status(node).Differ) + s.in(s.status(node).Healed); alarm != "" {
				s.Fatal(alarm)
			}
		}
	}
}

func (s *comparedStream) healsBusyLeader() {
	s.lead(healingNode, "")
	s.remove(5, healingNode)
	servertest.RetryUntil(s, "the replica is healed", func(ctx context.Context) bool {
		s.publish(ctx)
		return s.healed()
	})
	s.awaitEqual()
	s.lead(healingNode, "")
	s.lead(healingNode, "c")
	_, err := insist(s.Context(), func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return s.stream.GetMsg(ctx, 5)
	})
	if kept := s.in(s.status(healingNode).Kept); err != nil || kept != "" {
		s.Errorf("got %v, kept %q", err, kept)
	}
}

func (s *comparedStream) healsContents() {
	replica := s.member(healingNode, "")
	m, err := replica.Loader()(10)
	s.must(err)
	s.must(replica.Store().Truncate(9))
	s.must(replica.Store().StoreRawMsg("subject.x", m.Header, m.Body, 10, m.Time, 0, false))
	s.wantKept(10, "subject.x")
}

func (s *comparedStream) keepsWhatOnlyItHas() {
	s.deleteOn(5, haltingNode, 0)
	s.wantKept(5, "extra.1")
}

// dropsLeftover has a leader that lacks an expired message, and so never proposes its removal.
func (s *comparedStream) dropsLeftover() {
	s.lead(haltingNode, "")
	var ack *jetstream.PubAck
	servertest.RetryUntil(s, "a publish is acknowledged", func(ctx context.Context) bool {
		ack, _ = s.js.Publish(ctx, "markers.0", nil, jetstream.WithMsgTTL(time.Second))
		return ack != nil
	})
	_, _ = s.member(haltingNode, "").Store().RemoveMsg(ack.Sequence) // it may have expired
	s.sent = int(ack.Sequence)
	s.checkSoon()
	s.awaitEqual()
}

// leaderDropsLeftover has a job that its consumer is past, and that only one follower has removed.
func (s *comparedStream) leaderDropsLeftover() {
	s.lead(healingNode, "")
	for node := range s.c.nodes {
		for consumer := range s.member(node, "").Store().Consumers() {
			consumer.UpdateStarting(1)
		}
	}
	s.remove(1, haltingNode)
	s.checkSoon()
	s.awaitEqual()
}

// followerForgetsRemoved has a follower that still awaits the ack of a removed message, and of one that exists.
func (s *comparedStream) followerForgetsRemoved() {
	s.lead(haltingNode, "c")
	for node := range s.c.nodes {
		s.remove(1, node)
		state := &server.ConsumerState{Delivered: server.SequencePair{Consumer: 2, Stream: 2},
			Pending: map[uint64]*server.Pending{2: {Sequence: 2}}}
		if node == healingNode {
			state.Pending[1] = &server.Pending{Sequence: 1}
		}
		for consumer := range s.member(node, "").Store().Consumers() {
			s.must(consumer.ForceUpdate(state))
		}
	}
	s.checkSoon()
	untilTrue(s, "only the second message is pending", func() bool {
		state, _, err := s.member(healingNode, "c").ConsumerState()
		return err == nil && len(state.Pending) == 1 && state.Pending[2] != nil
	})
}

func (s *comparedStream) healsConsumer() {
	for consumer := range s.member(healingNode, "").Store().Consumers() {
		consumer.UpdateStarting(4)
	}
	s.checkSoon()
	untilTrue(s, "the replica is healed", s.healed)
	s.lead(healingNode, "c")
	servertest.RetryUntil(s, "the first message is delivered", func(ctx context.Context) bool {
		_, _ = s.consumer.Next(jetstream.FetchContext(ctx))
		state, _, err := s.member(healingNode, "c").ConsumerState()
		return err == nil && state.Pending[1] != nil
	})
}

func (s *comparedStream) fences() {
	s.lead(haltingNode, "")
	s.lead(haltingNode, "c")
	s.remove(5, haltingNode)
	untilTrue(s, "the node is unhealthy, and leads neither stream nor consumer", func() bool {
		view := s.c.nodes[haltingNode].evaluator.View()
		return !view.Ready && view.Serves && strings.Contains(s.in(view.Data.Behind), "from 5 to 5") &&
			!s.member(haltingNode, "").Node.Leader() && !s.member(haltingNode, "c").Node.Leader()
	})
	untilTrue(s, "the node says why it has stepped down", func() bool {
		return s.c.moves(haltingNode, "fence") >= 2 && s.c.loggedMove("fence", "step-down", "stream BUS/fenced") &&
			s.c.loggedMove("fence", "step-down", "consumer BUS/fenced/c")
	})
	answers := 0
	servertest.RetryUntil(s, "other replicas answer direct gets", func(ctx context.Context) bool {
		m, err := s.js.Conn().RequestWithContext(ctx, "$JS.API.DIRECT.GET.fenced", []byte(`{"seq":5}`))
		if err == nil && len(m.Data) == 0 {
			s.Fatalf("the fenced replica answers %v", m.Header)
		}
		if err == nil {
			answers++
		}
		return answers == 30
	})
}

// forgetLeader makes every replica forget the stream's leader, as a request for a vote does. It reports whether none of
// them knew a leader.
func (s *comparedStream) forgetLeader() (noneKnew bool) {
	noneKnew = true
	for node := range s.c.nodes {
		knowsLeader, err := seamtest.Field[atomic.Bool](reflect.ValueOf(s.member(node, "").Node).Elem(), "hasleader")
		s.must(err)
		if knowsLeader.Swap(false) {
			noneKnew = false
		}
	}
	return noneKnew
}

// strand ends the lead, and cuts each node's store back to a sequence. No node may campaign until all have caught up.
func (s *comparedStream) strand(last [3]uint64) {
	for node := range last {
		s.member(node, "").Node.SetObserver(true)
	}
	for node := range last {
		_ = s.member(node, "").Node.StepDown() // fails on a follower
	}
	// Replicas that know a leader compare themselves. A comparison during the cuts would find that a majority has lost
	// committed messages, and rightly wait for the operator.
	untilTrue(s, "no node knows a leader", s.forgetLeader)
	for node, seq := range last {
		raft := seam.RaftOf(s.c.nodes[node].running.Load().server.NATS)
		replica := s.member(node, "")
		_, err := raft.TakeSnapshot(replica)
		s.must(err)
		s.must(replica.Store().Truncate(seq))
	}
	for node := range last {
		s.member(node, "").Node.DrainAndReplaySnapshot()
	}
	untilTrue(s, "the replicas have caught up", func() bool {
		s.forgetLeader()
		for node := range last {
			last[node] = s.member(node, "").Store().State().LastSeq
		}
		return last == [3]uint64{10, 10, 10}
	})
	for node := range last {
		s.member(node, "").Node.SetObserver(false)
	}
	servertest.RetryUntil(s, "the stream takes a message", func(ctx context.Context) bool {
		s.publish(ctx)
		return s.sent == 11
	})
}

func (s *comparedStream) holds(msgs uint64) {
	s.awaitEqual()
	if state := s.member(healingNode, "").Store().State(); state.Msgs != msgs || state.LastSeq != 11 {
		s.Errorf("it has %d messages up to %d, want %d up to 11", state.Msgs, state.LastSeq, msgs)
	}
}

func (s *comparedStream) catchesUpWithoutLeader() {
	s.remove(5, 0, 1, 2)
	s.strand([3]uint64{7, 2, 10})
	s.holds(10)
}

// catchesUpFromFencedReplica leaves the latest messages only on a replica that differs in an older one. That replica
// cannot be resynced without a leader, and there is no leader until the others have caught up.
func (s *comparedStream) catchesUpFromFencedReplica() {
	s.remove(5, haltingNode)
	untilTrue(s, "the replica is fenced", s.member(haltingNode, "").Node.IsObserver)
	s.strand([3]uint64{7, 7, 10})
	s.awaitHeld(seqset.Range(1, 11), 0, healingNode)
}

func (s *comparedStream) givesUpLostMemory() {
	s.strand([3]uint64{7, 2, 4})
	s.holds(8)
}
