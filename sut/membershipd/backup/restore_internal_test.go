package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// restoreLab is a server with a backup of the streams A and B, which have three messages each.
type restoreLab struct {
	plainServer
	file *File
}

func newRestoreLab(t *testing.T) restoreLab {
	return newLab(t, "", func(s plainServer) {
		for range 3 {
			sure(s.Publish(t.Context(), "A", nil))
			sure(s.Publish(t.Context(), "B", []byte(strings.Repeat(rand.Text(), 100))))
		}
	}, jetstream.StreamConfig{Name: "A", Description: "mine"}, jetstream.StreamConfig{Name: "B"})
}

func (l restoreLab) deleteStreams() {
	for _, name := range l.names() {
		sure(0, l.DeleteStream(l.t.Context(), name))
	}
}

func (l restoreLab) choice(replace ...string) Choice {
	return Choice{Streams: []string{"A", "B"}, Replace: replace, Replaced: ReplacedPath(l.file.Path, time.Now())}
}

func (l restoreLab) restore(choice Choice) (changes []string, err error) {
	_, err = l.file.Restore(l.t.Context(), l.c, choice, nil, func(change string) { changes = append(changes, change) })
	return changes, err
}

// interruptB restores both streams, and interrupts the upload of B once A has acknowledged a new message.
func (l restoreLab) interruptB(choice Choice) error {
	ctx, interrupt := context.WithCancel(l.t.Context())
	defer interrupt()
	var once sync.Once
	ctx = WithStatus(ctx, func(s Status) {
		if s.Pass == "restoring" && s.Stream == "B" {
			once.Do(func() {
				servertest.WaitUntil(l.t, "A accepts a message", func() bool { return l.serves("A") })
				interrupt()
			})
		}
	})
	_, err := l.file.Restore(ctx, l.c, choice, nil, func(string) {})
	return err
}

// publishAll publishes until stop is called, which returns the payloads that were acknowledged.
func (s plainServer) publishAll(subject string) (stop func() []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var acked []string
	var wg sync.WaitGroup
	wg.Go(func() {
		for await.Sleep(ctx, time.Millisecond) {
			payload := rand.Text()
			if _, err := s.Publish(ctx, subject, []byte(payload), jetstream.WithRetryAttempts(0)); err == nil {
				acked = append(acked, payload)
			}
		}
	})
	return func() []string {
		cancel()
		wg.Wait()
		return acked
	}
}

// lost counts the payloads that the stream lacks.
func (s plainServer) lost(stream string, payloads []string) int {
	stored := map[string]bool{}
	if now, err := getStreamWithRetry(s.t.Context(), s.c, stream); err == nil {
		sure(0, fetchMessages(s.t.Context(), s.c, stream, 1, now.State.Last, func(e entry) error {
			stored[string(e.content[e.HeaderSize:])] = true
			return nil
		}))
	}
	return len(slices.DeleteFunc(slices.Clone(payloads), func(p string) bool { return stored[p] }))
}

func (s plainServer) settings(stream string) jetstream.StreamConfig {
	return sure(s.Stream(s.t.Context(), stream)).CachedInfo().Config
}

func TestFailedRestoreKeepsNewMessages(t *testing.T) {
	t.Parallel()
	l := newRestoreLab(t)
	settings := l.settings("A")
	l.deleteStreams()
	stopA, stopB := l.publishAll("A"), l.publishAll("B")
	err := l.interruptB(l.choice())
	if !strings.Contains(fmt.Sprint(err), "; restored: A; not restored: B;") {
		t.Errorf("the interrupted restore: %v", err)
	}
	if names := l.names(); !slices.Equal(names, []string{"A"}) {
		t.Fatalf("the streams are %q", names)
	}
	if now := l.settings("A"); !reflect.DeepEqual(now, settings) {
		t.Errorf("the settings are %+v", now)
	}
	sure(l.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "A"})) // an application starts

	changes, err := l.restore(l.choice())
	if err != nil || len(changes) != 1 || !strings.HasPrefix(changes[0], "+ stream B") {
		t.Errorf("the rerun: %q, %v", changes, err)
	}
	if a, b := l.lost("A", stopA()), l.lost("B", stopB()); a+b > 0 || !l.serves("B") {
		t.Errorf("A has lost %d messages and B %d, or B does not serve", a, b)
	}
	if files := sure(os.ReadDir(filepath.Dir(l.file.Path))); len(files) != 1 {
		t.Errorf("the restore has left %v", files)
	}
	if _, err := l.restore(l.choice()); err == nil {
		t.Error("a finished restore was continued")
	}
}

func TestFailedReplaceKeepsNewMessages(t *testing.T) {
	t.Parallel()
	l := newRestoreLab(t)
	settings := l.settings("B")
	stopB := l.publishAll("B")
	choice := l.choice("A", "B")
	if err := l.interruptB(choice); !strings.Contains(fmt.Sprint(err), "the previous stream B was put back") {
		t.Errorf("the interrupted restore: %v", err)
	}
	if n := l.lost("B", stopB()); n > 0 || !reflect.DeepEqual(l.settings("B"), settings) {
		t.Errorf("B has lost %d messages, and has the settings %+v", n, l.settings("B"))
	}
	again := l.choice("A", "B")
	if _, err := l.restore(again); err != nil || again.Replaced == choice.Replaced {
		t.Errorf("the rerun saves to %s: %v", again.Replaced, err)
	}
	if a, b := len(l.messages("A")), len(l.messages("B")); a != 4 || b != 3 {
		t.Errorf("A has %d messages and B %d, want 4 and 3", a, b)
	}
	if _, err := l.restore(l.choice("A", "B")); err != nil || len(l.messages("A")) != 3 {
		t.Errorf("a later --replace has not replaced A: %v", err)
	}
}

func TestRerunTrustsOnlyItsOwnStreams(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*restoreLab){
		"created again": func(l *restoreLab) {
			settings := l.settings("A")
			l.deleteStreams()
			sure(l.CreateStream(l.t.Context(), settings))
		},
		"another cluster": func(l *restoreLab) {
			l.plainServer = newRestoreLab(l.t).plainServer
			sure(0, l.DeleteStream(l.t.Context(), "B"))
		},
		"another backup": func(l *restoreLab) {
			other := newRestoreLab(l.t).file
			other.Path, l.file = l.file.Path, other
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newRestoreLab(t)
			l.deleteStreams()
			if l.interruptB(l.choice()) == nil {
				t.Fatal("the restore was not interrupted")
			}
			change(&l)
			if _, err := l.restore(l.choice()); !strings.Contains(fmt.Sprint(err), "these streams exist: A;") {
				t.Errorf("the rerun: %v", err)
			}
		})
	}
}

// TestRestoreAfterKill leaves what a run has done when it is killed just before it opens A.
func TestRestoreAfterKill(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int{"fenced": 3, "fence lifted": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, l := t.Context(), newRestoreLab(t)
			settings := l.settings("B")
			killed := l.file.newRestoration(l.c, l.choice("A", "B"), nil)
			sure(0, killed.survey(ctx, l.file.Streams))
			sure(0, killed.saveReplaced(ctx))
			defer killed.replacedBackup.Close() //nolint:errcheck // only read
			if saved := killed.replacedBackup.Streams[1].config; saved.Description != "" || saved.Subjects[0] != "B" {
				t.Errorf("B was saved with its fence: %+v", saved)
			}
			sure(0, killed.discardReplaced(ctx, "A"))
			sure(killed.uploadAndVerify(ctx, l.file.Streams[0], nil, func(string, int64) {}, func() {}))
			if l.serves("A") || l.serves("B") {
				t.Error("a fenced stream accepts messages")
			}
			_, _ = killed.publishes.close() // as the kill does
			if name == "fence lifted" {
				s := sure(getStreamWithRetry(ctx, l.c, "A"))
				sure(0, s.update(ctx, l.c, fields{"subjects": []string{fence.Restoring.Prefix() + "A", "A"}}))
				sure(l.Publish(ctx, "A", nil))
			}
			rerun := l.file.newRestoration(l.c, l.choice("A", "B"), nil)
			rerun.began = rerun.began.Add(-uploadAbandonTimeout)
			sure(0, rerun.survey(ctx, l.file.Streams))
			sure(0, errors.Join(rerun.plan(ctx), rerun.run(ctx)))
			if len(l.messages("A")) != want || !l.serves("A") || !reflect.DeepEqual(l.settings("B"), settings) {
				t.Errorf("A has %d messages, and B the settings %+v", len(l.messages("A")), l.settings("B"))
			}
		})
	}
}

// TestDisposalHasNoRace lets a client lift the fence and publish right after the first check.
func TestDisposalHasNoRace(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S", Subjects: []string{fence.MovePrefix + "S"}})
	err := streamDeletion{client: s.c, name: "S", check: func(*streamDetails) (savedExtent, error) {
		sure(s.UpdateStream(ctx, jetstream.StreamConfig{Name: "S"}))
		sure(s.Publish(ctx, "S", nil))
		return savedExtent{}, nil
	}}.run(ctx)
	if !errors.Is(err, errNotDeleted) || len(s.messages("S")) != 1 {
		t.Errorf("got %v", err)
	}
}

func TestDisposalOfEveryKindOfStream(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "O"})
	for name, c := range map[string]jetstream.StreamConfig{
		"schedules": {AllowMsgSchedules: true}, "counter": {AllowMsgCounter: true},
		"markers": {AllowMsgTTL: true, SubjectDeleteMarkerTTL: time.Second},
		"mirror":  {Mirror: &jetstream.StreamSource{Name: "O"}},
	} {
		c.Name = name
		sure(s.CreateStream(ctx, c))
		check := func(*streamDetails) (savedExtent, error) { return savedExtent{}, nil }
		err := streamDeletion{client: s.c, name: name, check: check}.run(ctx)
		if err != nil || len(s.names()) != 1 {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFailedMoveKeepsNewMessages interrupts a move after the copy has taken a message that is nowhere else.
func TestFailedMoveKeepsNewMessages(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"fence lifted", "fence lifted for a moment", "from a work queue"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			settings, subject := jetstream.StreamConfig{Name: "S", Subjects: []string{"S"}}, "S"
			if name == "from a work queue" {
				settings.Sources, subject = []*jetstream.StreamSource{{Name: "Q"}}, "Q"
			}
			a, b := startPlain(t, "", settings),
				startPlain(t, "", jetstream.StreamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy})
			_, err := Move{From: a.c, To: b.c, Step: func(_, what string) {
				if what != "copied" {
					return
				}
				fenced := b.settings("S")
				if subject == "S" {
					sure(b.UpdateStream(t.Context(), settings))
				}
				sure(b.Publish(t.Context(), subject, nil))
				b.reaches("S", 1)
				if name == "fence lifted for a moment" {
					sure(b.UpdateStream(t.Context(), fenced))
				}
				interrupt()
			}}.Run(ctx)
			if !errors.Is(err, errNotDeleted) || !slices.Contains(b.names(), "S") || !a.serves("S") {
				t.Errorf("the target has %q: %v", b.names(), err)
			}
		})
	}
}

func TestFailedMoveReplacesNothingInVain(t *testing.T) {
	t.Parallel()
	a, b := startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
	sure(Move{From: a.c, To: b.c}.Run(t.Context()))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, err := Move{From: b.c, To: a.c, Replace: true, Step: func(string, string) { interrupt() }}.Run(ctx)
	if err == nil || !slices.Equal(a.names(), []string{"S", guardName("S")}) {
		t.Errorf("the target has %q: %v", a.names(), err)
	}
}

func TestRestoreLongestDescription(t *testing.T) {
	t.Parallel()
	l := newLab(t, "", func(plainServer) {}, jetstream.StreamConfig{Name: "B"},
		jetstream.StreamConfig{Name: "A", Description: strings.Repeat("x", 4096), Metadata: map[string]string{"a": "b"}})
	settings := l.settings("A")
	for _, replace := range [][]string{{"A", "B"}, nil} {
		if _, err := l.restore(l.choice(replace...)); err != nil || !reflect.DeepEqual(l.settings("A"), settings) {
			t.Fatalf("with --replace %q: %v", replace, err)
		}
		l.deleteStreams()
	}
	killed := l.file.newRestoration(l.c, l.choice(), nil)
	sure(killed.uploadAndVerify(t.Context(), l.file.Streams[0], nil, func(string, int64) {}, func() {}))
	if sure(describe(t.Context(), l.c, "A")).stage() != fence.Restoring || l.serves("A") {
		t.Error("a rerun would not recognize the fenced copy")
	}
}

func TestJournalSatisfiesReplaceOnlyForTheSameCommand(t *testing.T) {
	t.Parallel()
	l := newRestoreLab(t)
	dir := l.file.Path + ".restoring"
	if err := l.interruptB(l.choice("A", "B")); !strings.Contains(fmt.Sprint(err), dir) {
		t.Errorf("the interrupted restore: %v", err)
	}
	var warnings string
	same := l.choice("B", "A")
	same.DryRun, same.Warn = true, func(effect string) { warnings += effect }
	if changes, err := l.restore(same); err != nil || len(changes) != 1 || !strings.Contains(warnings, dir) {
		t.Errorf("the same command: %q, %q, %v", changes, warnings, err)
	}
	for _, name := range []string{"B", "A"} {
		other := l.choice(name)
		other.Streams = other.Replace
		if _, err := l.restore(other); err != nil || len(l.messages(name)) != 3 {
			t.Errorf("another command has not replaced %s: %v", name, err)
		}
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the journal has outlived its streams")
	}
}

func TestRelatedStreams(t *testing.T) {
	t.Parallel()
	streams := map[string]config{"O": {Name: "O"}}
	for name, from := range map[string]string{"M1": "O", "M2": "O", "X": "M1", "Y": "X"} {
		streams[name] = config{Name: name, Mirror: &origin{Name: from}}
	}
	find := func(name string) (config, bool) { return streams[name], true }
	for pair, want := range map[[2]string]bool{
		{"M1", "O"}: true, {"O", "M1"}: true, {"Y", "M1"}: true, {"M1", "M2"}: false, {"Y", "M2"}: false,
	} {
		if got := streams[pair[0]].relatedTo(streams[pair[1]], find); got != want {
			t.Errorf("%q: got %t", pair, got)
		}
	}
}
