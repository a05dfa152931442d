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
	// failed is called at a fatal error, before a kill can cut the shutdown short. nil for none.
	failed func()
	// routeRefused is set when another node refuses the password for routes. nil for none.
	routeRefused *atomic.Pointer[time.Time]
	// leaderless is called with a stream, as ACCOUNT/NAME, whose replica here lacks messages, while no
	// other replica leads. nil for none.
	leaderless func(stream string)
	// mayRebuild is asked before the server rebuilds a block that it cannot parse. nil for always.
	mayRebuild func(path string) bool
	// recovers is called for each stream whose metadata the starting server has read. nil for none.
	recovers func(account, stream string)
	// recovered is called for each stream that the starting server has read. nil for none.
	recovered func(account, stream string)
	// routesChanged is called when a route is about to open or close. nil for none.
	routesChanged func()
}

// Noticef implements the embedded server's Logger.
func (l *serverLog) Noticef(format string, v ...any) {
	l.log.Info(fmt.Sprintf(format, v...))
	if l.recovers != nil && format == streamRecovers {
		l.recovers(fmt.Sprint(v[0]), fmt.Sprint(v[1]))
	}
	if l.recovered != nil && strings.Contains(format, streamRecovered) {
		l.recovered(fmt.Sprint(v[1]), fmt.Sprint(v[2]))
	}
	if l.routesChanged != nil && (strings.Contains(format, routeOpens) || strings.Contains(format, routeCloses)) {
		l.routesChanged()
	}
}

// Parts of the lines that nats-server logs about routes, for which it has no other hook.
const (
	routeOpens  = "Route connection created"
	routeCloses = "%s connection closed: %s"
)

// streamRecovers is the line that nats-server logs before it opens a stream's store.
const streamRecovers = "  Starting restore for stream '%s > %s'"

// streamRecovered is part of the line that nats-server logs before a stream's Raft group starts.
const streamRecovered = "Restored %s messages for stream '%s > %s'"

// Warnf implements the embedded server's Logger.
func (l *serverLog) Warnf(format string, v ...any) {
	if strings.HasPrefix(format, certs.UnverifiedRoutes) {
		return // the warning is wrong: see certs.UnverifiedRoutes
	}
	l.log.Warn(fmt.Sprintf(format, v...))
	if l.mayRebuild != nil && strings.Contains(format, badRecord) && len(v) > 0 && !l.mayRebuild(fmt.Sprint(v[0])) {
		select {} // the process ends before this goroutine can cut the block off
	}
}

// badRecord is part of the line that nats-server logs before it rebuilds a block; the path follows.
const badRecord = "indexCacheBuf corrupt record state in %s"

// Errorf implements the embedded server's Logger.
func (l *serverLog) Errorf(format string, v ...any) {
	msg := fmt.Sprintf(format, v...)
	// Lines about a client have its name, and that may be any text.
	ofStore := strings.HasPrefix(format, "RAFT [") || strings.HasPrefix(format, "Filestore [")
	if ofStore && strings.Contains(msg, groupEnded) {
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
	if _, stream, ok := strings.Cut(msg, leaderlessError); ok && strings.HasPrefix(format, applyError) &&
		l.leaderless != nil {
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

// Debugf implements the embedded server's Logger. The server calls it only with the setting "debug".
func (l *serverLog) Debugf(format string, v ...any) {
	l.log.Info(fmt.Sprintf(format, v...), "debug", true)
}

// Tracef implements the embedded server's Logger.
func (l *serverLog) Tracef(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// Fatalf implements the embedded server's Logger.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.end(fmt.Sprintf(format, v...))
}

func (l *serverLog) end(msg string) {
	if l.failed != nil {
		l.failed()
	}
	l.log.Error(msg)
	select {
	case l.fatal <- fmt.Errorf("%w: %s", errServer, msg):
	default: // the first error is enough
	}
}
