package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// uploadPartly leaves the fenced copy of an upload that broke off after the message with the given
// sequence.
func (l restoreLab) uploadPartly(ctx context.Context, s Stream, last uint64) {
	s, _, err := l.file.newRestoration(l.c, Choice{}, nil).prepareUpload(ctx, s, nil)
	sure(0, err)
	var whole, part bytes.Buffer
	sure(0, s.writeSnapshot(&whole))
	sure(0, writeEntries(&part, func(add func(entry) error) error {
		for in := newEntryReader(&whole); ; {
			e := sure(in.next())
			if e.Sequence > last {
				return nil
			}
			sure(0, add(e))
		}
	}))
	if s.restore(ctx, l.c, &part, func(int64) {}) == nil {
		l.t.Fatal("the server has accepted a truncated snapshot")
	}
}

// rerun restores s like the next run after a kill, but does not wait for an upload to be abandoned.
func (l restoreLab) rerun(ctx context.Context, s Stream) error {
	r := l.file.newRestoration(l.c, Choice{Streams: []string{s.Name}}, nil)
	r.began = time.Now().Add(-uploadAbandonTimeout)
	sure(0, r.survey(ctx, []Stream{s}))
	sure(0, r.plan(ctx))
	return r.run(ctx)
}

// TestRerunAfterPartialUpload lets a partial copy drain messages under sequences that the backup
// has too.
func TestRerunAfterPartialUpload(t *testing.T) {
	t.Parallel()
	const saved, uploaded = 10, 4
	for _, mirror := range []bool{false, true} {
		for _, published := range []int{0, uploaded + 1} {
			t.Run(fmt.Sprint("mirror ", mirror, " published ", published), func(t *testing.T) {
				t.Parallel()
				ctx, q := t.Context(), jetstream.StreamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy}
				a, subject := jetstream.StreamConfig{Name: "A", Subjects: []string{"A"},
					Sources: []*jetstream.StreamSource{{Name: "Q"}}}, "A"
				if mirror {
					a, subject = jetstream.StreamConfig{Name: "A", Mirror: &jetstream.StreamSource{Name: "Q"}}, "Q"
				}
				l := newLab(t, "", func(s plainServer) {
					for range saved {
						sure(s.Publish(t.Context(), subject, nil))
					}
					s.reaches("A", saved)
				}, q, a)
				l.deleteStreams()
				sure(l.CreateStream(ctx, q))
				for i := range published {
					sure(l.Publish(ctx, "Q", fmt.Append(nil, "new ", i+1)))
				}
				s, newest := l.file.Streams[indexOf(l.file.Streams, "A")], []string{fmt.Sprint("new ", published)}
				l.uploadPartly(ctx, s, uploaded)
				if published == 0 {
					if err := l.rerun(ctx, s); err != nil || len(l.messages("A")) != saved {
						t.Errorf("a copy without new messages was not uploaded again: %v", err)
					}
					return
				}
				servertest.WaitUntil(t, "A drains Q", func() bool { return l.lost("A", newest) == 0 && l.lost("Q", newest) == 1 })
				err := l.rerun(ctx, s)
				if !strings.Contains(fmt.Sprint(err), errNotDeleted.Error()) || l.lost("A", newest) > 0 {
					t.Errorf("the rerun has not kept the only copy of a message: %v", err)
				}
			})
		}
	}
}

// TestMoveAfterPartialUpload kills a move whose upload has created the stream, but delivered no
// message. The copy then drains a work queue at the target.
func TestMoveAfterPartialUpload(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a := startPlain(t, "", jetstream.StreamConfig{Name: "S", Subjects: []string{"S"},
		Sources: []*jetstream.StreamSource{{Name: "Q"}}})
	b := startPlain(t, "", jetstream.StreamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy})
	a.work("S")
	move := Move{From: a.c, To: b.c}
	killed := move.newRun()
	killed.dir = t.TempDir()
	sure(0, killed.plan(ctx))
	sure(0, killed.fence(ctx, killed.toCopy[0]))
	sure(0, call(ctx, b.c, "STREAM.CREATE.S", sure(killed.streamConfig(killed.toCopy[0])), nil))
	sure(b.Publish(ctx, "Q", []byte("new")))
	b.reaches("S", 1)
	if _, err := move.Run(ctx); !errors.Is(err, errNotDeleted) || b.lost("S", []string{"new"}) > 0 {
		t.Errorf("the rerun has not kept the only copy of a message: %v", err)
	}
}
