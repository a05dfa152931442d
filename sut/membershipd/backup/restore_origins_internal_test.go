package backup

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestARestoredSourceSkipsNoNewMessage saves A when it is ahead of the saved O. It restores the streams in steps, and
// publishes to O as soon as O is restored. M mirrors O.
func TestARestoredSourceSkipsNoNewMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		origin string
		steps  [][]string
	}{
		"together":                {"M", [][]string{{"O", "M", "A"}}},
		"after its origin":        {"O", [][]string{{"O"}, {"A"}}},
		"with a mirror":           {"M", [][]string{{"O"}, {"M", "A"}}},
		"before its origin":       {"M", [][]string{{"M", "A"}, {"O"}}},
		"after a restored mirror": {"M", [][]string{{"O"}, {"M"}, {"A"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := t.Context(), startEnforcing(t, "", jetstream.StreamConfig{Name: "O"},
				jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{Name: "O"}},
				jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{{Name: c.origin}}})
			s.serveControlAPI()
			save := func(streams ...string) *File {
				file := sure(Save(ctx, s.c, filepath.Join(t.TempDir(), "b.tar"), Request{Streams: streams}, nil))
				t.Cleanup(func() { sure(0, file.Close()) })
				return file
			}
			sure(s.Publish(ctx, "O", []byte("old")))
			s.reaches("A", 1)
			s.reaches("M", 1)
			l := restoreLab{s, save("O", "M")}
			sure(s.Publish(ctx, "O", []byte("only in A")))
			s.reaches("A", 2)
			later := restoreLab{s, save("A")}

			l.deleteStreams()
			l.file.Streams = append(l.file.Streams, later.file.Streams...) // as if one backup had saved A last
			for _, streams := range c.steps {
				sure(l.restore(Choice{Streams: streams}))
				if slices.Contains(streams, "O") {
					sure(s.Publish(ctx, "O", []byte("new")))
					sure(s.Publish(ctx, "O", []byte("newest")))
				}
			}
			servertest.WaitUntil(t, "A has caught up", func() bool { return slices.Contains(s.payloads("A"), "newest") })
			if got, want := s.payloads("A"), []string{"old", "only in A", "new", "newest"}; !slices.Equal(got, want) {
				t.Errorf("A has %q, want %q", got, want)
			}
		})
	}
}

func TestARestoredSourceSkipsNothingOfAnOriginThatWasRestoredTwice(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startEnforcing(t, "", jetstream.StreamConfig{Name: "O"},
		jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{{Name: "O"}}})
	s.serveControlAPI()
	save := func(stream string) restoreLab {
		file := sure(Save(ctx, s.c, filepath.Join(t.TempDir(), "b.tar"), Request{Streams: []string{stream}}, nil))
		t.Cleanup(func() { sure(0, file.Close()) })
		return restoreLab{s, file}
	}
	sure(s.Publish(ctx, "O", []byte("old")))
	savedO := save("O")
	sure(s.Publish(ctx, "O", []byte("only in A")))
	s.reaches("A", 2)
	savedA := save("A")
	sure(0, s.DeleteStream(ctx, "A"))
	sure(0, s.DeleteStream(ctx, "O"))
	sure(savedO.restore(Choice{Streams: []string{"O"}}))
	sure(s.Publish(ctx, "O", []byte("new")))
	sure(s.Publish(ctx, "O", []byte("newest")))
	savedO = save("O")
	sure(0, s.DeleteStream(ctx, "O"))
	sure(savedO.restore(Choice{Streams: []string{"O"}}))

	sure(savedA.restore(Choice{Streams: []string{"A"}}))
	servertest.WaitUntil(t, "A has caught up", func() bool { return slices.Contains(s.payloads("A"), "newest") })
	if got, want := s.payloads("A"), []string{"old", "only in A", "new", "newest"}; !slices.Equal(got, want) {
		t.Errorf("A has %q, want %q", got, want)
	}
}

func TestAMovedQueueRepeatsNoJobAfterARestore(t *testing.T) {
	t.Parallel()
	ctx, b := t.Context(), startEnforcing(t, "")
	a := startPlain(t, "", jetstream.StreamConfig{Name: "O"},
		jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{{Name: "O"}}})
	sure(a.Publish(ctx, "O", []byte("waiting")))
	a.reaches("A", 1)
	sure(Move{From: a.c, To: b.c}.Run(ctx))
	sure(b.Publish(ctx, "O", []byte("done")))
	b.reaches("A", 2)
	sure(0, sure(b.Stream(ctx, "A")).DeleteMsg(ctx, 2))
	b.serveControlAPI()
	for range 2 { // the first restore sets the time of A's last message back to before O's move
		l := restoreLab{b, sure(Save(ctx, b.c, filepath.Join(t.TempDir(), "b.tar"), Request{Streams: []string{"A"}}, nil))}
		sure(0, b.DeleteStream(ctx, "A"))
		sure(l.restore(Choice{Streams: []string{"A"}}))
		sure(0, l.file.Close())
	}
	sure(b.Publish(ctx, "O", []byte("new")))
	servertest.WaitUntil(t, "A has caught up", func() bool { return slices.Contains(b.payloads("A"), "new") })
	if got := b.payloads("A"); !slices.Equal(got, []string{"waiting", "new"}) {
		t.Errorf("A has %q", got)
	}
}

func (s plainServer) payloads(stream string) (all []string) {
	for _, e := range s.messages(stream) {
		all = append(all, string(e.content[e.HeaderSize:]))
	}
	return all
}
