package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// newLab starts a server with the streams, and backs them up after fill has run.
func newLab(t *testing.T, config string, fill func(plainServer), streams ...jetstream.StreamConfig) restoreLab {
	s := startEnforcing(t, config, streams...)
	fill(s)
	s.serveControlAPI()
	f := sure(Save(t.Context(), s.c, filepath.Join(t.TempDir(), "b.tar"), Request{AllStreams: true, Wait: 1}, nil))
	t.Cleanup(func() { _ = f.Close() })
	return restoreLab{s, f}
}

// serveControlAPI stands in for the control API of a single node without users.
func (s plainServer) serveControlAPI() {
	sure(s.Conn().Subscribe("unibus.>", func(m *nats.Msg) { _ = m.Respond([]byte(`{"cluster_size": 1}`)) }))
}

// newDrainLab backs up a stream A that has taken one message out of the stream Q.
func newDrainLab(t *testing.T, config string, retention jetstream.RetentionPolicy, mirror bool) restoreLab {
	a := jetstream.StreamConfig{Name: "A", Subjects: []string{"A"}, Sources: []*jetstream.StreamSource{{Name: "Q"}}}
	if mirror {
		a = jetstream.StreamConfig{Name: "A", Mirror: &jetstream.StreamSource{Name: "Q"}}
	}
	return newLab(t, config, func(s plainServer) {
		servertest.WaitUntil(t, "A reads Q", func() bool { return len(sure(listConsumerInfos(t.Context(), s.c, "Q"))) == 1 })
		sure(s.Publish(t.Context(), "Q", nil))
		s.reaches("A", 1)
	}, jetstream.StreamConfig{Name: "Q", Retention: retention}, a)
}

func (l restoreLab) replaceA() Choice {
	choice := l.choice("A")
	choice.Streams = choice.Replace
	return choice
}

// awaitCopying fails unless a new message of Q arrives in A.
func (l restoreLab) awaitCopying() {
	servertest.WaitUntil(l.t, "A copies Q", func() bool {
		sure(l.Publish(l.t.Context(), "Q", []byte("late")))
		return l.lost("A", []string{"late"}) == 0
	})
}

func TestReplaceStreamThatDrainsBusyOrigin(t *testing.T) {
	t.Parallel()
	for _, retention := range []jetstream.RetentionPolicy{jetstream.WorkQueuePolicy, jetstream.InterestPolicy} {
		for _, mirror := range []bool{false, true} {
			t.Run(fmt.Sprint(retention, " mirror ", mirror), func(t *testing.T) {
				t.Parallel()
				l := newDrainLab(t, "", retention, mirror)
				stop := l.publishAll("Q")
				l.reaches("A", 5)
				choice := l.replaceA()
				_, err := l.restore(choice)
				acked := stop()
				if err != nil || l.settings("A").Sealed {
					t.Fatalf("the restore: %v", err)
				}
				l.awaitCopying()
				if consumers := sure(consumerNames(t.Context(), l.c, "Q")); len(consumers) != 1 {
					t.Errorf("Q has the consumers %q", consumers)
				}
				saved := sure(Open(t.Context(), choice.Replaced))
				defer saved.Close() //nolint:errcheck // only read
				sure(0, readMessages(t.Context(), saved.Streams[0].snapshotReader(), func(e entry) error {
					acked = slices.DeleteFunc(acked, func(p string) bool { return p == string(e.content[e.HeaderSize:]) })
					return nil
				}))
				if n := l.lost("A", acked); n > 0 {
					t.Errorf("%d messages are neither in A nor in the saved file", n)
				}
			})
		}
	}
}

func TestInterruptedReplaceResumesDraining(t *testing.T) {
	t.Parallel()
	for _, pass := range []string{"saving", "restoring"} {
		t.Run(pass, func(t *testing.T) {
			t.Parallel()
			l := newDrainLab(t, "", jetstream.WorkQueuePolicy, false)
			stop := l.publishAll("Q")
			l.reaches("A", 5)
			// With a message removed, the saved stream records how far its source was.
			sure(0, sure(l.Stream(t.Context(), "A")).DeleteMsg(t.Context(), 1))
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			_, err := l.file.Restore(WithStatus(ctx, func(s Status) {
				if s.Pass == pass {
					interrupt()
				}
			}), l.c, l.replaceA(), nil, func(string) {})
			acked := stop()
			l.awaitCopying()
			if n := l.lost("A", acked); err == nil || n > 0 || !l.serves("A") {
				t.Errorf("A lacks %d messages, or does not serve: %v", n, err)
			}
		})
	}
}

func TestPausedSourceHasNotCaughtUp(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newDrainLab(t, "", jetstream.WorkQueuePolicy, false)
	a := sure(getStreamWithRetry(ctx, l.c, "A")).config
	servertest.WaitUntil(t, "A is paused", func() bool { return a.pauseDraining(ctx, l.c, a.Sources) })
	sure(0, sure(l.Stream(ctx, "A")).DeleteMsg(ctx, 1))
	sure(l.Publish(ctx, "Q", nil))
	if position := caughtUpPositions(ctx, l.c, "A", true)[a.Sources[0].key()]; position > 1 {
		t.Errorf("A is said to have copied %d messages", position)
	}
}

func TestReplaceRefusesWhatItCannotPause(t *testing.T) {
	t.Parallel()
	const noPause = `authorization {users: [
		{user: u, password: p, permissions: {publish: {deny: "$JS.API.CONSUMER.PAUSE.>"}}}]}`
	l := newDrainLab(t, noPause, jetstream.WorkQueuePolicy, false)
	stop := l.publishAll("Q")
	_, err := l.restore(l.replaceA())
	stop()
	if text := fmt.Sprint(err); !strings.HasPrefix(text, "nothing was changed") ||
		!strings.Contains(text, "stop the publishers of Q") || !l.serves("A") {
		t.Errorf("with a busy origin: %v", err)
	}
	l.awaitCopying()
	if _, err := l.restore(l.replaceA()); err != nil {
		t.Errorf("with a quiet origin: %v", err)
	}
}

// TestRerunKeepsDrainedMessages kills a run after its fenced copy has taken a new message out of Q.
func TestRerunKeepsDrainedMessages(t *testing.T) {
	t.Parallel()
	for _, mirror := range []bool{false, true} {
		t.Run(fmt.Sprint("mirror ", mirror), func(t *testing.T) {
			t.Parallel()
			ctx, l := t.Context(), newDrainLab(t, "", jetstream.WorkQueuePolicy, mirror)
			consumers := func() int { return len(sure(listConsumerInfos(ctx, l.c, "Q"))) }
			servertest.WaitUntil(t, "Q is empty", func() bool { return len(l.messages("Q")) == 0 })
			sure(0, l.DeleteStream(ctx, "A"))
			servertest.WaitUntil(t, "nothing reads Q", func() bool { return consumers() == 0 })
			sure(l.Publish(ctx, "Q", []byte("new")))
			choice, a := Choice{Streams: []string{"A"}}, l.file.Streams[indexOf(l.file.Streams, "A")]
			sure(l.file.newRestoration(l.c, choice, nil).uploadAndVerify(ctx, a, nil, func(string, int64) {}, func() {}))
			servertest.WaitUntil(t, "Q is empty", func() bool { return len(l.messages("Q")) == 0 })

			rerun := l.file.newRestoration(l.c, choice, nil)
			rerun.began = time.Now().Add(-uploadAbandonTimeout)
			sure(0, rerun.survey(ctx, []Stream{a}))
			sure(0, errors.Join(rerun.plan(ctx), rerun.run(ctx)))
			if l.lost("A", []string{"new"}) > 0 {
				t.Error("the rerun has deleted the only copy of a message")
			}
			l.awaitCopying()
		})
	}
}

// TestRestoreResumesSavedPause restores the file that --replace has saved while Q's consumer was paused.
func TestRestoreResumesSavedPause(t *testing.T) {
	t.Parallel()
	l := newDrainLab(t, "", jetstream.WorkQueuePolicy, false)
	choice := l.choice("A", "Q")
	choice.Streams = choice.Replace
	sure(l.restore(choice))
	l.awaitCopying()
	l.file = sure(Open(t.Context(), choice.Replaced))
	defer l.file.Close() //nolint:errcheck // only read
	l.deleteStreams()
	sure(l.restore(Choice{Streams: []string{"Q"}}))
	if slices.ContainsFunc(sure(listConsumerInfos(t.Context(), l.c, "Q")), (*consumerInfo).paused) {
		t.Error("a consumer of Q stays paused")
	}
}

// externalOrigin is the configuration of a server on which the account of the user u can source the
// streams of the user o. apis are the JetStream API subjects that the account of o exports.
func externalOrigin(apis string) string {
	return fmt.Sprintf(`accounts {
		O {jetstream: on, users: [{user: o, password: p}], exports: [
			{service: "$JS.API.%[1]s"}, {service: "$JS.FC.>"}, {stream: "deliver.>"}]}
		U {jetstream: on, users: [{user: u, password: p}], imports: [
			{service: {account: O, subject: "$JS.API.%[1]s"}, to: "other.API.%[1]s"},
			{service: {account: O, subject: "$JS.FC.>"}}, {stream: {account: O, subject: "deliver.>"}}]}}`, apis)
}

// TestReplaceWithExternalOrigin publishes to an origin in another account after the stream that
// sources it has been saved.
func TestReplaceWithExternalOrigin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		retention jetstream.RetentionPolicy
		apis      string
		kept      bool
	}{
		"work queue":        {jetstream.WorkQueuePolicy, ">", true},
		"hidden work queue": {jetstream.WorkQueuePolicy, "CONSUMER.>", true},
		"limits":            {jetstream.LimitsPolicy, ">", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			var other plainServer
			l := newLab(t, externalOrigin(c.apis), func(s plainServer) {
				other = s.login("o")
				sure(other.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q", Retention: c.retention}))
				sure(other.Publish(t.Context(), "Q", nil))
				sure(s.CreateStream(t.Context(), jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{
					{Name: "Q", External: &jetstream.ExternalStream{APIPrefix: "other.API", DeliverPrefix: "deliver"}}}}))
				s.reaches("A", 1)
			})
			r := l.file.newRestoration(l.c, l.replaceA(), nil)
			sure(0, r.survey(ctx, l.file.Streams))
			sure(0, r.pauseReplaced(ctx))
			sure(0, r.saveReplaced(ctx))
			defer r.replacedBackup.Close() //nolint:errcheck // only read
			sure(other.Publish(ctx, "Q", []byte("new")))
			l.reaches("A", 2)
			if c.kept {
				servertest.WaitUntil(t, "Q is empty", func() bool { return len(other.messages("Q")) == 0 })
			}
			err := r.discardReplaced(ctx, "A")
			if kept := l.lost("A", []string{"new"}) == 0; kept != c.kept || errors.Is(err, errNotDeleted) != c.kept {
				t.Errorf("A was kept: %t, want %t: %v", kept, c.kept, err)
			}
		})
	}
}
