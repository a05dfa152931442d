package embedded

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// The daemon learns of the embedded server's failures from its log. seam.Events recognizes certain log lines, and
// calls hooks on the goroutine that logged them. workaround.Set.CountIfOn reports whether the operator has left a
// workaround on, and counts an action if so.

// ErrFailed is wrapped by the errors that report a fatal failure of the embedded server.
var ErrFailed = errors.New("the embedded server failed")

// NewEvents returns the logger for an embedded server. It calls fail when the server logs an error after which the
// process must stop. Left alone, the server would keep running without its listener, without JetStream, or without one
// of its Raft groups.
func NewEvents(log *slog.Logger, set *workaround.Set, fail func(error)) *seam.Events {
	events := seam.NewEvents(log)
	stop := func(e seam.Event) { fail(fmt.Errorf("%w: %s", ErrFailed, e.Line)) }
	events.On(seam.Fatal, stop)
	events.On(seam.WriteFailed, func(e seam.Event) {
		if set.CountIfOn(workaround.WriteError) {
			stop(e)
		}
	})
	events.On(seam.DiskFull, func(e seam.Event) {
		// Abort the stream's goroutine. It would otherwise continue with the next entry, find a gap, and delete the
		// Raft log. Shutting the server down is too slow to prevent that.
		if set.CountIfOn(workaround.LogDeleted) {
			stop(e)
			e.Abort()
		}
	})
	return events
}
