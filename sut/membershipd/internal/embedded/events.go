package embedded

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// ErrFailed is wrapped by errors that the embedded server calls fatal.
var ErrFailed = errors.New("the embedded server failed")

// NewEvents returns the logger of a server. It calls fail for errors after which the process must stop: the server
// would run on without its listener, without JetStream, or without one Raft group.
func NewEvents(log *slog.Logger, set *workaround.Set, fail func(error)) *seam.Events {
	events := seam.NewEvents(log)
	stop := func(e seam.Event) { fail(fmt.Errorf("%w: %s", ErrFailed, e.Line)) }
	events.On(seam.Fatal, stop)
	events.On(seam.WriteFailed, func(e seam.Event) {
		if set.Use(workaround.WriteError) {
			stop(e)
		}
	})
	events.On(seam.DiskFull, func(e seam.Event) {
		// The stream's goroutine would go on to the next entry, find a gap, and delete the Raft log. The server's
		// shutdown comes too late to prevent that.
		if set.Use(workaround.LogDeleted) {
			stop(e)
			e.Abort()
		}
	})
	return events
}
