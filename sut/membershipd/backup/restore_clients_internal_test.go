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

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// These tests restore streams while clients keep using them.

// restoreWhile runs a restore, and calls act once, when the given pass begins.
func (l restoreLab) restoreWhile(choice Choice, pass string, act func()) error {
	act = sync.OnceFunc(act)
	_, err := l.file.Restore(WithStatus(l.t.Context(), func(s Status) {
		if s.Pass == pass {
			act()
		}
	}), l.c, choice, nil, func(string) {})
	return err
}

// keep calls act again and again, until stop is called.
func keep(ctx context.Context, act func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for await.Sleep(ctx, time.Millisecond) {
			act(ctx)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func TestReplaceWhileClientsPublishAndDeclare(t *testing.T) {
	t.Parallel()
	l := newRestoreLab(t)
	app := l.login("u")
	stopDeclaring := keep(t.Context(), func(ctx context.Context) {
		_, _ = app.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "A", Description: "mine"})
	})
	defer stopDeclaring()
	stop := app.publishAll("A")
	l.reaches("A", 10)
	choice := l.replaceA()
	_, err := l.restore(choice)
	acked := stop()
	if err != nil {
		t.Fatal(err)
	}
	saved := sure(Open(t.Context(), choice.Replaced))
	defer saved.Close() //nolint:errcheck // only read
	sure(0, readMessages(t.Context(), saved.Streams[0].snapshotReader(), func(e entry) error {
		acked = slices.DeleteFunc(acked, func(p string) bool { return p == string(e.content) })
		return nil
	}))
	if n := l.lost("A", acked); n > 0 || !l.serves("A") {
		t.Errorf("%d acknowledged messages are lost, or A does not serve", n)
	}
}

func TestClientsCannotTakeTheNameOfARestoredStream(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newRestoreLab(t)
	run := l.file.newRestoration(l.c, l.replaceA(), nil)
	run.streams = l.file.Streams
	declare := func(name string) error {
		_, err := l.CreateStream(ctx, jetstream.StreamConfig{Name: name})
		return err
	}
	l.deleteStreams()
	release := run.reserveNames(ctx)
	sure(0, servertest.Flush(l.c.Conn()))
	reserved, other := declare("A"), declare("OTHER")
	// The server must not even look at these requests, because the upload may create the stream before it does.
	_, update := l.UpdateStream(ctx, jetstream.StreamConfig{Name: "A"})
	_, consumer := l.CreateConsumer(ctx, "A", jetstream.ConsumerConfig{Durable: "c"})
	for _, err := range []error{update, consumer} {
		if !strings.Contains(fmt.Sprint(err), "has fenced it") {
			t.Errorf("a request for the reserved name got %v", err)
		}
	}
	release()
	if released := declare("A"); reserved == nil || other != nil || released != nil {
		t.Errorf("reserved: %v; another name: %v; released: %v", reserved, other, released)
	}
}

func TestClientsCannotChangeAnUnopenedCopy(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	l := newLab(t, "", func(s plainServer) { s.work("A") },
		jetstream.StreamConfig{Name: "A", Retention: jetstream.WorkQueuePolicy})
	want := l.sequences("A")
	l.deleteStreams()
	choice := Choice{Streams: []string{"A"}}
	sure(l.file.newRestoration(l.c, choice, nil).uploadAndVerify(ctx, l.file.Streams[0], nil, func(string, int64) {},
		func() {}))
	stream := sure(l.Stream(ctx, "A"))
	if stream.DeleteMsg(ctx, 4) == nil || stream.Purge(ctx) == nil || stream.DeleteConsumer(ctx, "c") == nil {
		t.Error("a client has changed the copy")
	}
	if !sure(stream.Consumer(ctx, "c")).CachedInfo().Paused {
		t.Error("the consumer delivers messages")
	}
	sure(0, l.rerun(ctx, l.file.Streams[0]))
	if got := l.sequences("A"); !slices.Equal(got, want) || !l.serves("A") {
		t.Errorf("A has %v, want %v, or does not serve", got, want)
	}
}

// TestRerunOpensAVerifiedCopy leaves what a run has done when it is killed after resuming the consumers.
func TestRerunOpensAVerifiedCopy(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	l := newLab(t, "", func(s plainServer) { s.work("A") },
		jetstream.StreamConfig{Name: "A", Retention: jetstream.WorkQueuePolicy})
	l.deleteStreams()
	choice, s := Choice{Streams: []string{"A"}}, l.file.Streams[0]
	killed := l.file.newRestoration(l.c, choice, nil)
	created := sure(killed.uploadAndVerify(ctx, s, nil, func(string, int64) {}, func() {}))
	verified := journalEntry{Stream: "A", Digest: s.digest, Created: created, Command: choice.commandDigest()}
	sure(killed.journal.add(verified))
	sure(0, resumeConsumers(ctx, l.c, "A"))
	sure(0, sure(servertest.Next(sure(l.Consumer(ctx, "A", "c")))).DoubleAck(ctx))
	want := l.sequences("A")
	sure(l.restore(choice))
	if got := l.sequences("A"); !slices.Equal(got, want) || !l.serves("A") {
		t.Errorf("A has %v, want %v, or does not serve", got, want)
	}
}

func TestReplaceReportsPublishesWithoutAnAck(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newRestoreLab(t)
	err := l.restoreWhile(l.replaceA(), "saving", func() {
		sure(0, l.Conn().Publish("A", nil))
		_, err := l.Publish(ctx, "A", nil, jetstream.WithRetryAttempts(0))
		if !errors.Is(err, jetstream.ErrNoStreamResponse) {
			t.Errorf("a publisher that waits for its ack gets %v", err)
		}
	})
	if !strings.Contains(fmt.Sprint(err), "(1 in stream A)") || !l.serves("A") {
		t.Errorf("A does not serve, or the loss is not reported: %v", err)
	}
	if _, err := l.restore(l.replaceA()); err != nil || len(l.messages("A")) != 4 {
		t.Errorf("a retry of the command has failed, or has replaced A again: %v", err)
	}
}

func TestRerunWithoutReplaceReopensTheOldStream(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newRestoreLab(t)
	var told string
	choice := l.replaceA()
	choice.Step = func(stream, what string) { told = stream + " " + what }
	killed := l.file.newRestoration(l.c, choice, nil)
	sure(0, killed.fenceReplaced(ctx, "A"))
	_, _ = killed.publishes.close()
	if !strings.Contains(told, "run it again") || l.serves("A") {
		t.Fatalf("A is not fenced, or the user was told %q", told)
	}
	if _, err := l.restore(Choice{Streams: []string{"A"}, DryRun: true}); err == nil || l.serves("A") {
		t.Errorf("a dry run has reopened A: %v", err)
	}
	if _, err := l.restore(Choice{Streams: []string{"A"}}); !strings.Contains(fmt.Sprint(err), "open again") ||
		!l.serves("A") {
		t.Errorf("A is not open again: %v", err)
	}
}

func TestReplaceNeedsAnEnforcedFence(t *testing.T) {
	t.Parallel()
	l := newRestoreLab(t)
	l.plainServer = startPlain(t, "", jetstream.StreamConfig{Name: "A"})
	l.serveControlAPI()
	if _, err := l.restore(l.replaceA()); !strings.Contains(fmt.Sprint(err), "upgrade the nodes") || !l.serves("A") {
		t.Errorf("got %v", err)
	}
}

func TestRestoreDeletesTheProbeOfAKilledRun(t *testing.T) {
	t.Parallel()
	ctx, l := t.Context(), newRestoreLab(t)
	l.deleteStreams()
	sure(l.CreateStream(ctx, jetstream.StreamConfig{Name: probePrefix + "X"}))
	sure(0, l.rerun(ctx, l.file.Streams[0]))
	if names := l.names(); !slices.Equal(names, []string{"A"}) {
		t.Errorf("the streams are %q", names)
	}
}

func TestRestoreCorruptsNoDependent(t *testing.T) {
	t.Parallel()
	origin := &jetstream.StreamSource{Name: "A"}
	mirror := jetstream.StreamConfig{Name: "B", Mirror: origin}
	source := jetstream.StreamConfig{Name: "B", Sources: []*jetstream.StreamSource{origin}}
	for name, c := range map[string]struct {
		dependent      jetstream.StreamConfig
		ahead, deleted bool // B has a message that the backup lacks; A no longer exists
		replace        []string
		refused        bool
	}{
		"mirror of a replaced stream":          {dependent: mirror, replace: []string{"A"}, refused: true},
		"mirror that is ahead":                 {dependent: mirror, ahead: true, deleted: true, refused: true},
		"mirror that is not ahead":             {dependent: mirror, deleted: true},
		"mirror that is restored too":          {dependent: mirror, ahead: true, replace: []string{"A", "B"}},
		"source of a deleted stream":           {dependent: source, deleted: true, refused: true},
		"sourcing stream that is restored too": {dependent: source, ahead: true, replace: []string{"A", "B"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			l := newLab(t, "", func(s plainServer) {
				sure(s.Publish(t.Context(), "A", []byte("early")))
				s.reaches("B", 1)
			}, jetstream.StreamConfig{Name: "A"}, c.dependent)
			if c.ahead {
				sure(l.Publish(ctx, "A", []byte("wrong")))
				l.reaches("B", 2)
			}
			choice := l.choice(c.replace...)
			if choice.Streams = c.replace; c.deleted {
				choice.Streams = []string{"A"}
				sure(0, l.DeleteStream(ctx, "A"))
			}
			_, err := l.restore(choice)
			if refused := strings.Contains(fmt.Sprint(err), "--stream B --replace B"); refused != c.refused ||
				!refused && err != nil {
				t.Fatalf("got %v", err)
			}
			if len(c.replace) == 2 {
				sure(l.Publish(ctx, "A", []byte("new")))
				l.reaches("B", 2)
				if l.lost("B", []string{"early", "new"}) > 0 {
					t.Error("B has skipped or repeated a message")
				}
			}
		})
	}
}

func TestRestoreCorruptsNoSecondSite(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	l := newLab(t, "", func(s plainServer) {
		sure(s.CreatePushConsumer(t.Context(), "A", jetstream.ConsumerConfig{Durable: "east",
			DeliverSubject: access.MirrorSubject("east", "A")}))
	}, jetstream.StreamConfig{Name: "A"})
	if _, err := l.restore(l.replaceA()); !strings.Contains(fmt.Sprint(err), "the site east mirrors stream A") {
		t.Errorf("a replacement: %v", err)
	}
	l.deleteStreams()
	var warnings string
	sure(l.restore(Choice{Streams: []string{"A"}, Warn: func(effect string) { warnings += effect }}))
	if consumers := sure(consumerNames(ctx, l.c, "A")); len(consumers) > 0 || !strings.Contains(warnings, "east") {
		t.Errorf("A has the consumers %q, and the warnings are %q", consumers, warnings)
	}
}
