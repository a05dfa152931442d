package backup

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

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
	servertest.WaitUntil(t, "the new message is copied", func() bool {
		return slices.Contains(l.payloads(copying.Name), "new")
	})
	want := []string{"copied", "under way", "between", "new"}
	if got := l.payloads(copying.Name); !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", copying.Name, got, want)
	}
	if got := l.payloads("Q"); copying.Mirror != nil && drained == nil && !slices.Equal(got, want) {
		t.Errorf("the mirrored stream has %q, want %q", got, want)
	}
}

func TestAMirrorIsSavedFirstOnlyIfItCanCatchUp(t *testing.T) {
	t.Parallel()
	type settings = jetstream.StreamConfig
	for name, c := range map[string]struct {
		origin, mirror settings
		first          string
	}{
		"no limits":      {first: "M"},
		"max_msgs":       {origin: settings{MaxMsgs: 20}, first: "O"},
		"same max_msgs":  {settings{MaxMsgs: 20}, settings{MaxMsgs: 20}, "M"},
		"discard new":    {origin: settings{MaxBytes: 1 << 20, Discard: jetstream.DiscardNew}, first: "M"},
		"short max_age":  {origin: settings{MaxAge: time.Minute}, first: "O"},
		"same max_age":   {settings{MaxAge: time.Minute}, settings{MaxAge: time.Minute}, "M"},
		"long max_age":   {origin: settings{MaxAge: longestSave}, first: "M"},
		"same history":   {settings{MaxMsgsPerSubject: 1}, settings{MaxMsgsPerSubject: 1}, "M"},
		"longer history": {settings{MaxMsgsPerSubject: 1}, settings{MaxMsgsPerSubject: 5}, "O"},
		"bucket archive": {settings{MaxMsgsPerSubject: 1}, settings{MirrorDirect: true}, "O"},
		"work queue":     {origin: settings{Retention: jetstream.WorkQueuePolicy}, first: "O"},
	} {
		c.origin.Name, c.mirror.Name = "O", "M"
		c.mirror.Mirror = &jetstream.StreamSource{Name: "O"}
		before := savedAfter(map[string]settings{"O": c.origin, "M": c.mirror})
		for _, names := range [][]string{{"M", "O"}, {"O", "M"}} {
			if got := inOrder(names, before); got[0] != c.first {
				t.Errorf("%s: the order is %q", name, got)
			}
		}
	}
}

func TestAStreamThatCopiesAMirrorIsSavedAfterTheMirrorsOrigin(t *testing.T) {
	t.Parallel()
	before := savedAfter(map[string]jetstream.StreamConfig{"O": {Name: "O", MaxMsgs: 20},
		"M": {Name: "M", MaxMsgs: 20, Mirror: &jetstream.StreamSource{Name: "O"}},
		"A": {Name: "A", Sources: []*jetstream.StreamSource{{Name: "M"}}}})
	if got := inOrder([]string{"A", "M", "O"}, before); !slices.Equal(got, []string{"M", "O", "A"}) {
		t.Errorf("the order is %q", got)
	}
}
