package mirror

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// fakeSite is a second site with one mirror.
type fakeSite struct {
	jetstream.JetStream
	info func() *jetstream.StreamInfo
}

type fakeStream struct {
	jetstream.Stream
	info *jetstream.StreamInfo
}

func (s fakeSite) Stream(context.Context, string) (jetstream.Stream, error) {
	return fakeStream{info: s.info()}, nil
}

func (s fakeStream) CachedInfo() *jetstream.StreamInfo { return s.info }

func TestCheckOriginLost(t *testing.T) {
	const never = -1
	for name, c := range map[string]struct {
		active func(elapsed time.Duration) time.Duration // since the mirror last heard from the first site
		lag    uint64
		want   error
	}{
		"connected":       {func(d time.Duration) time.Duration { return d % heartbeat }, 0, ErrConnected},
		"lost just now":   {func(d time.Duration) time.Duration { return d }, 0, nil},
		"lost and behind": {func(d time.Duration) time.Duration { return time.Hour + d }, 3, ErrBehind},
		"restarted since": {func(time.Duration) time.Duration { return never }, 0, nil},
		"new leader connects": {func(d time.Duration) time.Duration {
			if d < 3*time.Second {
				return never
			}
			return d % heartbeat
		}, 0, ErrConnected},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				site := fakeSite{info: func() *jetstream.StreamInfo {
					return &jetstream.StreamInfo{Config: jetstream.StreamConfig{Mirror: &jetstream.StreamSource{}},
						Mirror: &jetstream.StreamSourceInfo{Active: c.active(time.Since(start)), Lag: c.lag}}
				}}
				if err := CheckOriginLost(t.Context(), site, "ORDERS"); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}

func TestMirrorRemembersSources(t *testing.T) {
	config, err := configuration(jetstream.StreamConfig{Name: "ALL",
		Sources: []*jetstream.StreamSource{{Name: "EU"}, {Name: "US"}}})
	if err != nil {
		t.Fatal(err)
	}
	config.Mirror = &jetstream.StreamSource{Name: "ALL"}
	site := fakeSite{info: func() *jetstream.StreamInfo { return &jetstream.StreamInfo{Config: config} }}
	if got, err := OriginSources(t.Context(), site, "ALL"); err != nil || !slices.Equal(got, []string{"EU", "US"}) {
		t.Errorf("the sources are %q, %v", got, err)
	}
}
