package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/certs"
)

// errServer is wrapped by errors that the embedded server calls fatal.
var errServer = errors.New("the embedded server failed")

// serverLog forwards the embedded server's log to slog. Fatal errors must stop the process:
// nats-server only returns after Fatalf, and would run on without its listener or without
// JetStream.
type serverLog struct {
	log   *slog.Logger
	fatal chan<- error // buffered; only the first error counts
	// routeRefused is set when another node refuses the password for routes. nil for none.
	routeRefused *atomic.Pointer[time.Time]
	// leaderless is called with a stream, as ACCOUNT/NAME, whose replica here lacks messages, while no
	// other replica leads. nil for none.
	leaderless func(stream string)
}

// Noticef implements the embedded server's Logger.
func (l *serverLog) Noticef(format string, v ...any) { l.log.Info(fmt.Sprintf(format, v...)) }

// Warnf implements the embedded server's Logger.
func (l *serverLog) Warnf(format string, v ...any) {
	if strings.HasPrefix(format, certs.UnverifiedRoutes) {
		return // the warning is wrong: see certs.UnverifiedRoutes
	}
	l.log.Warn(fmt.Sprintf(format, v...))
}

// Errorf implements the embedded server's Logger.
func (l *serverLog) Errorf(format string, v ...any) {
	msg := fmt.Sprintf(format, v...)
	if strings.Contains(msg, groupEnded) {
		l.end(msg)
		return
	}
	if strings.HasPrefix(format, applyError) && strings.Contains(msg, diskFull) {
		l.end(msg)
		runtime.Goexit() // see applyError
	}
	if l.routeRefused != nil && strings.Contains(msg, routeError) && strings.Contains(msg, "Authorization Violation") {
		now := time.Now()
		l.routeRefused.Store(&now)
	}
	if _, stream, ok := strings.Cut(msg, leaderlessError); ok && l.leaderless != nil {
		l.leaderless(strings.Replace(strings.TrimSuffix(stream, "'"), " > ", "/", 1))
	}
	l.log.Error(msg)
}

// leaderlessError is part of the line that nats-server logs every five seconds; the stream follows.
const leaderlessError = "catchup aborted, no leader for stream '"

const (
	// routeError is part of the line that nats-server logs when another node closes a route.
	routeError = "Route Error"
	// routeRefusedFor is how long after the last refusal the health endpoint reports it. Routes are
	// tried again every second or so.
	routeRefusedFor = 10 * time.Second
)

// groupEnded is part of the line that nats-server logs when it stops a Raft group after a disk
// error. It would run on without that group.
const groupEnded = "Critical write error"

// applyError begins the line that a stream's goroutine logs when it cannot store an entry. After other
// disk errors that goroutine returns. After a full disk it goes on to the next entry, finds a gap, and
// deletes the stream's Raft log. The server's shutdown comes too late to prevent that, so Errorf ends
// the goroutine. Its deferred calls clean up.
const (
	applyError = "Error applying stream entries"
	diskFull   = "no space left" // nats-server looks for the same words
)

// Debugf implements the embedded server's Logger.
func (l *serverLog) Debugf(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// Tracef implements the embedded server's Logger.
func (l *serverLog) Tracef(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// Fatalf implements the embedded server's Logger.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.end(fmt.Sprintf(format, v...))
}

func (l *serverLog) end(msg string) {
	l.log.Error(msg)
	select {
	case l.fatal <- fmt.Errorf("%w: %s", errServer, msg):
	default: // the first error is enough
	}
}
