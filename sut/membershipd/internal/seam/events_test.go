package seam_test

import (
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestOnlyAStartingPeerIsNoError(t *testing.T) {
	t.Parallel()
	const dial, route = "Error trying to connect to route (attempt %v): %v", "192.0.2.1:5 - rid:9 - "
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for _, c := range []struct {
		format       string
		args         []any
		whileJoining string
	}{
		{dial, []any{1, refused}, "INFO"},
		{dial, []any{30, refused}, "ERROR"},
		{dial, []any{1, os.ErrDeadlineExceeded}, "ERROR"},
		{dial, []any{1, &net.DNSError{IsNotFound: true}}, "ERROR"},
		{route + "Error flushing: %v", []any{syscall.EPIPE}, "INFO"},
		{route + "Error flushing: %v", []any{syscall.ENOBUFS}, "ERROR"},
		{route + "Route Error %s", []any{"'Authorization Violation'"}, "ERROR"},
	} {
		for joining, want := range map[bool]string{true: c.whileJoining, false: "ERROR"} {
			var log strings.Builder
			events := seam.NewEvents(slog.New(slog.NewTextHandler(&log, nil)))
			events.Joining = func() bool { return joining }
			events.Errorf(c.format, c.args...)
			if !strings.Contains(log.String(), "level="+want) {
				t.Errorf("joining %t: want %s, got %s", joining, want, &log)
			}
		}
	}
}
