package backup

import (
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestARestoredSourceSkipsNoNewMessage saves A when it is ahead of the saved O. It restores the streams in steps, and
// publishes to O after the first step. M mirrors O.
func TestARestoredSourceSkipsNoNewMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		origin string
		steps  [][]string
	}{
		"together":                {"M", [][]string{{"O", "M", "A"}}},
		"after its origin":        {"O", [][]string{{"O"}, {"A"}}},
		"with a mirror":           {"M", [][]string{{"O"}, {"M", "A"}}},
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
			publish := sync.OnceFunc(func() {
				sure(s.Publish(ctx, "O", []byte("new")))
				sure(s.Publish(ctx, "O", []byte("newest")))
			})
			l.file.Streams = append(l.file.Streams, later.file.Streams...) // as if one backup had saved A last
			for _, streams := range c.steps {
				sure(l.restore(Choice{Streams: streams}))
				publish()
			}
			servertest.WaitUntil(t, "A has caught up", func() bool { return slices.Contains(s.payloads("A"), "newest") })
			if got, want := s.payloads("A"), []string{"old", "only in A", "new", "newest"}; !slices.Equal(got, want) {
				t.Errorf("A has %q, want %q", got, want)
			}
		})
	}
}

func (s plainServer) payloads(stream string) (all []string) {
	for _, e := range s.messages(stream) {
		all = append(all, string(e.content[e.HeaderSize:]))
	}
	return all
}
