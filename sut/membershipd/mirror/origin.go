package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// Reasons not to promote a mirror.
var (
	ErrConnected = errors.New("the mirror still hears from the first site")
	ErrBehind    = errors.New("the mirror is behind")
)

const (
	// inFlight is how long messages may still arrive from a first site that was lost just before a check began.
	inFlight     = 2 * time.Second
	pollInterval = 200 * time.Millisecond
)

// CheckOriginLost returns nil if a mirror has heard nothing from the first site for five seconds, and does not know of
// messages that it lacks. Otherwise it returns [ErrConnected] or [ErrBehind].
//
// One look cannot tell a site that was lost a moment ago from a site that is between two heartbeats. CheckOriginLost
// therefore watches the mirror until either another heartbeat arrives or the silence is long enough.
func CheckOriginLost(ctx context.Context, js jetstream.JetStream, stream string) error {
	for start := time.Now(); ; {
		watched := time.Since(start)
		info, err := lookUp(ctx, js, stream)
		if err != nil {
			return err
		}
		state := info.Mirror
		if state == nil { // the stream leader has not set the mirror up yet
			state = &jetstream.StreamSourceInfo{Active: -1}
		}
		// A new stream leader has heard nothing yet, even if the first site is up.
		silent := state.Active >= silence || state.Active < 0 && watched >= silence
		switch {
		case heardWithin(state, watched-inFlight):
			return fmt.Errorf("%s was not promoted: %w", stream, ErrConnected)
		case silent && state.Lag > 0:
			return fmt.Errorf("%s was not promoted: %w by at least %s", stream, ErrBehind,
				english.Plural(int(state.Lag), "message", ""))
		case silent:
			return nil
		}
		if !await.Sleep(ctx, pollInterval) {
			return fmt.Errorf("watch the mirror %s: %w", stream, ctx.Err())
		}
	}
}

// heardWithin reports whether a mirror has received a message or a heartbeat within the last d. Active is negative if
// the stream leader has never received one.
func heardWithin(state *jetstream.StreamSourceInfo, d time.Duration) bool {
	return state.Active >= 0 && state.Active < d
}
