package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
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
		"key of a bucket":    {jetstream.StreamConfig{DenyDelete: true}, purge(jetstream.WithPurgeSubject("S.1")), []uint64{1, 3}},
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
				sure(moveWhile(t, Move{From: a.c, To: b.c}, step, func() { sure(0, c.remove(ctx, sure(a.Stream(ctx, "S")))) }))
				if got := b.sequences("S"); !slices.Equal(got, c.want) {
					t.Errorf("the target has %v, want %v", got, c.want)
				}
			})
		}
	}
}

func TestRerunOfACommittedMoveUndoesNoRemoval(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startEnforcing(t, "")
	a.work("S")
	m := Move{From: a.c, To: b.c}
	killed := m.newRun()
	killed.dir = t.TempDir()
	sure(0, killed.plan(ctx))
	sure(0, eachTransfer(ctx, killed.toCopy, killed.fence, killed.pause, killed.read, killed.write, killed.commit))
	sure(0, sure(a.Stream(ctx, "S")).DeleteMsg(ctx, 5))
	sure(m.Run(ctx))
	if got := b.sequences("S"); !slices.Equal(got, []uint64{1, 2, 3, 4, 6}) {
		t.Errorf("the target has %v", got)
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
		sure(a.UpdateStream(ctx, settings))
	}))
	if got := b.settings("T").MaxAge; got != time.Hour {
		t.Errorf("the target has max_age %v", got)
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
				if _, err := a.CreateOrUpdateStream(ctx, declared); err == nil || a.serves("S") {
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
