package backup

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestSavedStreamsFitTogether lets a stream copy messages from its origin Q between their two instants. The copying
// stream's name sorts before or after the origin's.
func TestSavedStreamsFitTogether(t *testing.T) {
	t.Parallel()
	origin := &jetstream.StreamSource{Name: "Q"}
	for _, retention := range []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy} {
		for _, copying := range []jetstream.StreamConfig{
			{Name: "A", Mirror: origin}, {Name: "Z", Mirror: origin},
			{Name: "A", Sources: []*jetstream.StreamSource{origin}},
		} {
			t.Run(fmt.Sprint(retention, " to ", copying.Name, " mirror=", copying.Mirror != nil), func(t *testing.T) {
				t.Parallel()
				checkSavedStreamsFit(t, jetstream.StreamConfig{Name: "Q", Retention: retention}, copying)
			})
		}
	}
}

func checkSavedStreamsFit(t *testing.T, q, copying jetstream.StreamConfig) {
	t.Helper()
	ctx, s := t.Context(), startEnforcing(t, "", q, copying)
	s.serveControlAPI()
	var drained []origin
	if q.Retention != jetstream.LimitsPolicy {
		drained = []origin{{Name: "Q"}}
	}
	sure(s.Publish(ctx, "Q", []byte("copied")))
	s.reaches(copying.Name, 1)
	copier := config{Name: copying.Name}
	copier.pauseDraining(ctx, s.c, drained)
	sure(s.Publish(ctx, "Q", []byte("under way")))
	between := sync.OnceFunc(func() {
		sure(0, copier.resumeDraining(t.Context(), s.c, drained))
		sure(s.Publish(t.Context(), "Q", []byte("between")))
		s.reaches(copying.Name, 3)
	})
	l := restoreLab{s, sure(Save(ctx, s.c, filepath.Join(t.TempDir(), "b.tar"), Request{AllStreams: true},
		func(string, int64) { between() }))}
	defer l.file.Close() //nolint:errcheck // only read

	l.deleteStreams()
	sure(l.restore(Choice{Streams: []string{"Q", copying.Name}}))
	sure(l.Publish(ctx, "Q", []byte("new")))
	payloads := func(stream string) (all []string) {
		for _, e := range l.messages(stream) {
			all = append(all, string(e.content[e.HeaderSize:]))
		}
		return all
	}
	servertest.WaitUntil(t, "the new message is copied", func() bool {
		return slices.Contains(payloads(copying.Name), "new")
	})
	want := []string{"copied", "under way", "between", "new"}
	if got := payloads(copying.Name); !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", copying.Name, got, want)
	}
	if got := payloads("Q"); copying.Mirror != nil && drained == nil && !slices.Equal(got, want) {
		t.Errorf("the mirrored stream has %q, want %q", got, want)
	}
}

func TestAMirrorIsSavedFirstOnlyIfItCanCatchUp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		origin        jetstream.StreamConfig
		mirrorHistory int64
		first         string
	}{
		"no limits":      {first: "M"},
		"max_msgs":       {origin: jetstream.StreamConfig{MaxMsgs: 20}, first: "O"},
		"bucket":         {jetstream.StreamConfig{MaxMsgsPerSubject: 1}, 1, "M"},
		"longer history": {jetstream.StreamConfig{MaxMsgsPerSubject: 1}, 5, "O"},
	} {
		c.origin.Name = "O"
		before := savedAfter(map[string]jetstream.StreamConfig{"O": c.origin,
			"M": {Name: "M", Mirror: &jetstream.StreamSource{Name: "O"}, MaxMsgsPerSubject: c.mirrorHistory}})
		for _, names := range [][]string{{"M", "O"}, {"O", "M"}} {
			if got := inOrder(names, before); got[0] != c.first {
				t.Errorf("%s: the order is %q", name, got)
			}
		}
	}
}

func TestARestoredMirrorEndsWithItsOrigin(t *testing.T) {
	t.Parallel()
	streams := []Stream{{Name: "M", Last: 5, config: config{Mirror: &origin{Name: "O"}}}, {Name: "O", Last: 8}}
	if both, alone := eventualLast(streams, 0), eventualLast(streams[:1], 0); both != 8 || alone != math.MaxUint64 {
		t.Errorf("restored with its origin: %d; alone: %d", both, alone)
	}
}
