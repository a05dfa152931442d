package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// These tests move streams while clients keep using the source.

// moveWhile runs a move, and calls act once, when the move reports the given step.
func moveWhile(t *testing.T, m Move, step string, act func()) (Moved, error) {
	act = sync.OnceFunc(act)
	m.Step = func(_, what string) {
		if what == step {
			act()
		}
	}
	return m.Run(t.Context())
}

func (s plainServer) sequences(stream string) (all []uint64) {
	for _, e := range s.messages(stream) {
		all = append(all, e.Sequence)
	}
	return all
}

func TestMoveUndoesNoRemoval(t *testing.T) {
	t.Parallel()
	type stream = jetstream.Stream
	purge := func(options ...jetstream.StreamPurgeOpt) func(context.Context, stream) error {
		return func(ctx context.Context, s stream) error { return s.Purge(ctx, options...) }
	}
	purgeKey := purge(jetstream.WithPurgeSubject("S.1"))
	deleteThird := func(ctx context.Context, s stream) error { return s.DeleteMsg(ctx, 3) }
	for name, c := range map[string]struct {
		config jetstream.StreamConfig
		remove func(context.Context, stream) error
		want   []uint64
	}{
		"deletion":           {remove: deleteThird, want: []uint64{1, 2, 4}},
		"work queue":         {jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, deleteThird, []uint64{1, 2, 4}},
		"no purges":          {jetstream.StreamConfig{DenyPurge: true}, deleteThird, []uint64{1, 2, 4}},
		"purge":              {remove: purge()},
		"purge with max_age": {jetstream.StreamConfig{MaxAge: time.Hour}, purge(jetstream.WithPurgeKeep(1)), []uint64{4}},
		"key of a bucket":    {jetstream.StreamConfig{DenyDelete: true}, purgeKey, []uint64{1, 3}},
	} {
		for _, step := range []string{"verified", "committed"} {
			t.Run(name+" when "+step, func(t *testing.T) {
				t.Parallel()
				config := c.config
				config.Name, config.Subjects = "S", []string{"S.*"}
				ctx, a, b := t.Context(), startPlain(t, "", config), startEnforcing(t, "")
				for i := range 4 {
					sure(a.Publish(ctx, fmt.Sprint("S.", i%2), nil))
				}
				remove := func() { sure(0, c.remove(ctx, sure(a.Stream(ctx, "S")))) }
				reported := sure(moveWhile(t, Move{From: a.c, To: b.c}, step, remove)).Streams[0].Messages
				if got := b.sequences("S"); !slices.Equal(got, c.want) || int(reported) != len(got) {
					t.Errorf("the target has %v, want %v; the move reports %d messages", got, c.want, reported)
				}
			})
		}
	}
}

func TestRerunOfACommittedMoveRepeatsOnlyDeletions(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
		a.work("S")
		m := Move{From: a.c, To: b.c}
		killed := m.newRun()
		killed.dir = t.TempDir()
		sure(0, killed.plan(ctx))
		sure(0, eachTransfer(ctx, killed.toCopy, killed.fence, killed.pause, killed.read))
		if restarted {
			killed.toCopy[0].senderID = "EARLIER"
		}
		sure(0, eachTransfer(ctx, killed.toCopy, killed.write, killed.commit))
		sure(0, sure(a.Stream(ctx, "S")).DeleteMsg(ctx, 5))
		moved, err := m.Run(ctx)
		kept := slices.Contains(b.sequences("S"), 5)
		noted := strings.Contains(fmt.Sprint(moved.Notes), "stream S: 1 message was removed")
		if kept != restarted || errors.Is(err, errLeadersDiffer) != restarted || noted == restarted {
			t.Errorf("restarted: %t; the target has %v; got %q and %v", restarted, b.sequences("S"), moved.Notes, err)
		}
	}
}

func TestRerunKeepsACopyWithMessagesThatTheSourceMayHaveLost(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
		a.work("S")
		m := Move{From: a.c, To: b.c}
		killed := m.newRun()
		killed.dir = t.TempDir()
		sure(0, killed.plan(ctx))
		sure(0, eachTransfer(ctx, killed.toCopy, killed.fence, killed.pause, killed.read))
		if restarted {
			killed.toCopy[0].senderID = "EARLIER"
		}
		sure(0, eachTransfer(ctx, killed.toCopy, killed.write))
		sure(0, sure(a.Stream(ctx, "S")).DeleteMsg(ctx, 5))
		_, err := m.Run(ctx)
		if kept := slices.Contains(b.sequences("S"), 5); kept != restarted || (err != nil) != restarted {
			t.Errorf("restarted: %t; the target has %v; got %v", restarted, b.sequences("S"), err)
		}
	}
}

func TestRerunOfAFinishedMoveReportsDeletions(t *testing.T) {
	t.Parallel()
	limited := jetstream.StreamConfig{Name: "S", MaxAge: time.Hour, MaxMsgs: 6}
	ctx, a, b := t.Context(), startPlain(t, "", limited), startEnforcing(t, "")
	a.work("S")
	m := Move{From: a.c, To: b.c}
	sure(m.Run(ctx))
	sure(b.Publish(ctx, "S", nil))
	if notes := sure(m.Run(ctx)).Notes; len(notes) > 0 {
		t.Errorf("without a deletion: %q", notes)
	}
	sure(0, sure(a.Stream(ctx, "S")).DeleteMsg(ctx, 5))
	if notes := sure(m.Run(ctx)).Notes; !strings.Contains(fmt.Sprint(notes), "keeps 1 message that the source has lost") {
		t.Errorf("after a deletion: %q", notes)
	}
}

func TestRerunOfACommittedMoveReportsANewConsumer(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
	m := Move{From: a.c, To: b.c}
	killed := m.newRun()
	killed.dir = t.TempDir()
	sure(0, killed.plan(ctx))
	sure(0, eachTransfer(ctx, killed.toCopy, killed.fence, killed.pause, killed.read, killed.write, killed.commit))
	sure(a.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "late"}))
	if _, err := m.Run(ctx); !strings.Contains(fmt.Sprint(err), "a consumer was created") || !b.serves("S") {
		t.Errorf("got %v, or the target does not serve", err)
	}
}

func TestOnlyAStreamsOwnSchedulesCanBeCancelled(t *testing.T) {
	t.Parallel()
	fired := func(headers string) entry {
		e := entry{content: []byte("NATS/1.0\r\n" + server.JSScheduler + ": timer\r\n" + headers + "\r\n")}
		e.HeaderSize = int64(len(e.content))
		return e
	}
	s := &streamDetails{stamp: fence.Stamp{Stage: fence.Arriving}}
	s.extraConfig.AllowSchedules = true
	own, sourced := s.copiedScheduleOf(fired("")), s.copiedScheduleOf(fired(server.JSStreamSource+": T 1\r\n"))
	s.config.Mirror = &origin{Name: "T"}
	if mirrored := s.copiedScheduleOf(fired("")); own != "timer" || sourced != "" || mirrored != "" {
		t.Errorf("own: %q; sourced: %q; mirrored: %q", own, sourced, mirrored)
	}
}

func TestMoveUndoesNoConfigurationChange(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
	a.work("S")
	sure(moveWhile(t, Move{From: a.c, To: b.c}, "verified", func() { sure(0, a.DeleteConsumer(ctx, "S", "c")) }))
	if consumers := sure(consumerNames(ctx, b.c, "S")); len(consumers) > 0 {
		t.Errorf("the target has the deleted consumer %q", consumers)
	}

	sure(a.CreateStream(ctx, jetstream.StreamConfig{Name: "T"}))
	sure(moveWhile(t, Move{From: a.c, To: b.c}, "verified", func() {
		settings := a.settings("T")
		settings.MaxAge = time.Hour
		sure(a.UpdateStream(t.Context(), settings))
	}))
	if got := b.settings("T").MaxAge; got != time.Hour {
		t.Errorf("the target has max_age %v", got)
	}
}

func TestMoveReportsAChangeAfterTheCommit(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
	_, err := moveWhile(t, Move{From: a.c, To: b.c}, "committed", func() {
		sure(a.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "late"}))
	})
	if !strings.Contains(fmt.Sprint(err), "consumer late was created") || !b.serves("S") {
		t.Errorf("got %v, or the target does not serve", err)
	}
}

func TestMoveUndoesNoCancellation(t *testing.T) {
	t.Parallel()
	for name, firesAtTarget := range map[string]bool{"before it is due": false, "due during the move": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := jetstream.StreamConfig{Name: "S", Subjects: []string{"S.*"}, AllowMsgSchedules: true}
			ctx, a, b := t.Context(), startPlain(t, "", config), startEnforcing(t, "")
			due := time.Now().Add(clockSlack / 2).UTC().Format(time.RFC3339)
			sure(a.PublishMsg(ctx, &nats.Msg{Subject: "S.timer", Header: nats.Header{
				server.JSSchedulePattern: {"@at " + due}, server.JSScheduleTarget: {"S.fired"}}}))
			m := Move{From: a.c, To: b.c, Step: func(_, what string) {
				if what == "copied" {
					sure(0, sure(a.Stream(t.Context(), "S")).Purge(t.Context()))
				} else if what == "verified" && firesAtTarget {
					b.reaches("S", 2)
				}
			}}
			sure(m.Run(ctx))
			if got := b.sequences("S"); len(got) > 0 {
				t.Errorf("the target has %v", got)
			}
		})
	}
}

func TestMoveUndoesNoPurgeOfASourcedStream(t *testing.T) {
	t.Parallel()
	a := startPlain(t, "", jetstream.StreamConfig{Name: "Q", Retention: jetstream.InterestPolicy},
		jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{{Name: "Q"}}})
	ctx, b := t.Context(), startEnforcing(t, "")
	sure(a.CreateConsumer(ctx, "Q", jetstream.ConsumerConfig{Durable: "worker"}))
	feedHasAcked := func(seq uint64) func() bool {
		return func() bool {
			feeds := sure(findConsumers(ctx, a.c, "Q", (*consumerInfo).feedsStream))
			return len(feeds) == 1 && feeds[0].AckFloor.Stream == seq
		}
	}
	servertest.WaitUntil(t, "A reads Q", feedHasAcked(0))
	sure(a.Publish(ctx, "Q", nil))
	servertest.WaitUntil(t, "A has the message", feedHasAcked(1))
	sure(moveWhile(t, Move{From: a.c, To: b.c}, "verified", func() { sure(0, sure(a.Stream(ctx, "Q")).Purge(ctx)) }))
	if q, archived := b.sequences("Q"), b.sequences("A"); len(q) != 0 || len(archived) != 1 {
		t.Errorf("the target has %v in Q and %v in A", q, archived)
	}
}

func TestMoveKeepsTheJobsOfAConsumerThatLeavesTheSource(t *testing.T) {
	t.Parallel()
	config := jetstream.StreamConfig{Name: "Q", Retention: jetstream.InterestPolicy}
	ctx, a, b := t.Context(), startPlain(t, "", config), startEnforcing(t, "")
	sure(a.CreateConsumer(ctx, "Q", jetstream.ConsumerConfig{Durable: "worker"}))
	sure(a.Publish(ctx, "Q", nil))
	_, err := moveWhile(t, Move{From: a.c, To: b.c}, "committed", func() {
		sure(0, a.DeleteConsumer(t.Context(), "Q", "worker"))
		servertest.WaitUntil(t, "the source drops the job", func() bool { return len(a.sequences("Q")) == 0 })
	})
	if got := b.sequences("Q"); len(got) != 1 || !strings.Contains(fmt.Sprint(err), "consumer worker was deleted") {
		t.Errorf("the target has %v; the move returned %v", got, err)
	}
}

func TestGuardsFitTheSource(t *testing.T) {
	t.Parallel()
	const limited = "accounts {A {jetstream {max_streams: 3}, users [{user: u, password: p}]}}"
	a := startPlain(t, limited, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.s"}},
		jetstream.StreamConfig{Name: "W", Subjects: []string{"*.audit.*"}, NoAck: true})
	ctx, b := t.Context(), startEnforcing(t, "")
	_, err := Move{From: a.c, To: b.c, DryRun: true}.Run(ctx)
	if !strings.Contains(fmt.Sprint(err), "max_streams from 3 to 4") {
		t.Errorf("a move without room for the guards: %v", err)
	}
	sure(0, a.DeleteStream(ctx, "S"))
	sure(Move{From: a.c, To: b.c}.Run(ctx))
	if _, err := a.CreateConsumer(ctx, guardName("W"), jetstream.ConsumerConfig{}); err == nil {
		t.Error("a client has subscribed to the guard")
	}
}

func TestMoveTrustsNoOtherLeader(t *testing.T) {
	t.Parallel()
	fencedAt := time.Now()
	led := func(leader string, since time.Duration) *streamDetails {
		return &streamDetails{config: config{Replicas: 3}, stamp: fence.Stamp{Since: fencedAt},
			Cluster: &jetstream.ClusterInfo{Leader: leader, LeaderSince: new(fencedAt.Add(since))}}
	}
	copier, rerun := &transfer{spool: &spool{before: led("n1", time.Second)}}, &transfer{}
	if !copier.wasCopiedFrom(led("n1", time.Second), "") || !rerun.wasCopiedFrom(led("n1", -time.Minute), "") {
		t.Error("the leader that sent the copy is not trusted")
	}
	for _, later := range []*streamDetails{led("n2", time.Minute), led("n1", time.Minute)} {
		if copier.wasCopiedFrom(later, "") || rerun.wasCopiedFrom(later, "") {
			t.Errorf("%s is trusted after a later election", later.Cluster.Leader)
		}
	}
	unreplicated := &streamDetails{}
	for _, c := range []struct {
		sender, current string
		want            bool
	}{{"A", "A", true}, {"A", "B", false}, {"A", "", false}, {"", "A", false}, {"", "", false}} {
		for _, copied := range []*spool{nil, {before: unreplicated}} {
			if got := (&transfer{spool: copied, senderID: c.sender}).wasCopiedFrom(unreplicated, c.current); got != c.want {
				t.Errorf("sent by %q and now led by %q: trusted is %t", c.sender, c.current, got)
			}
		}
	}
}

func TestDeclaringAMovedStreamDoesNotReopenIt(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T, string, ...jetstream.StreamConfig) plainServer{
		"nats-server": startPlain, "membershipd": startEnforcing,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			declared := jetstream.StreamConfig{Name: "S"}
			ctx, a, b := t.Context(), start(t, "", declared), startPlain(t, "")
			declare := func() {
				if _, err := a.CreateOrUpdateStream(t.Context(), declared); err == nil || a.serves("S") {
					t.Error("the source accepts the declaration, or a publish")
				}
			}
			sure(moveWhile(t, Move{From: a.c, To: b.c}, "copied", declare))
			declare()

			sure(Move{From: b.c, To: a.c, Replace: true}.Run(ctx))
			if names := a.names(); !a.serves("S") || len(names) != 1 {
				t.Errorf("after the move back, the first cluster has %q, or does not serve", names)
			}
		})
	}
}

func TestMoveReportsPublishesWithoutAnAck(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
	_, err := moveWhile(t, Move{From: a.c, To: b.c}, "copied", func() {
		sure(0, a.Conn().Publish("S", nil))
		if _, err := a.Publish(ctx, "S", nil); err == nil { // this one is told, and so is not counted
			t.Error("the fenced stream accepts a publish")
		}
	})
	if !strings.Contains(fmt.Sprint(err), "(1 in stream S)") || !b.serves("S") {
		t.Errorf("the target does not serve, or the loss is not reported: %v", err)
	}
}

func TestAMovedConsumerCanBeCreatedAgain(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startEnforcing(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
	sure(a.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c",
		Metadata: map[string]string{access.CreatorKey: "shop"}}))
	sure(Move{From: a.c, To: b.c}.Run(ctx))
	if _, err := b.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c"}); err != nil {
		t.Error(err)
	}
}
