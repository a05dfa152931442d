package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/logtext"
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

// routeRefusedFor is how long after the last refusal the health endpoint reports it. Routes are
// tried again every second or so.
const routeRefusedFor = 10 * time.Second

// Noticef implements the embedded server's Logger.
func (l *serverLog) Noticef(format string, v ...any) {
	l.log.Info(logtext.Render(format, v))
	switch e := logtext.Match(logtext.Notice, format, v); {
	case e.Kind == logtext.StreamOpens && l.recovers != nil:
		l.recovers(e.Account, e.Stream)
	case e.Kind == logtext.StreamOpened && l.recovered != nil:
		l.recovered(e.Account, e.Stream)
	case e.Kind == logtext.RouteChanges && l.routesChanged != nil:
		l.routesChanged()
	}
}

// Warnf implements the embedded server's Logger.
func (l *serverLog) Warnf(format string, v ...any) {
	e := logtext.Match(logtext.Warn, format, v)
	if e.Kind == logtext.RoutesUnverified {
		return // the warning is wrong: see certs.UnverifiedRoutes
	}
	l.log.Warn(logtext.Render(format, v))
	if e.Kind == logtext.BadRecord && l.mayRebuild != nil && !l.mayRebuild(e.Path) {
		select {} // the process ends before this goroutine can cut the block off
	}
}

// Errorf implements the embedded server's Logger.
func (l *serverLog) Errorf(format string, v ...any) {
	msg := logtext.Render(format, v)
	switch e := logtext.Match(logtext.Error, format, v); {
	case e.Kind == logtext.WriteFailed:
		l.end(msg)
		return
	case e.Kind == logtext.DiskFull:
		// After other disk errors a stream's goroutine returns. After a full disk it goes on to the next entry,
		// finds a gap, and deletes the stream's Raft log. The server's shutdown comes too late to prevent that, so
		// the goroutine ends here. Its deferred calls clean up.
		l.end(msg)
		runtime.Goexit()
	case e.Kind == logtext.RouteRefused && l.routeRefused != nil:
		now := time.Now()
		l.routeRefused.Store(&now)
	case e.Kind == logtext.StreamLeaderless && l.leaderless != nil:
		l.leaderless(e.Account + "/" + e.Stream)
	}
	l.log.Error(msg)
}

// Debugf implements the embedded server's Logger. The server calls it only with the setting "debug".
func (l *serverLog) Debugf(format string, v ...any) {
	l.log.Info(logtext.Render(format, v), "debug", true)
}

// Tracef implements the embedded server's Logger.
func (l *serverLog) Tracef(format string, v ...any) { l.log.Debug(logtext.Render(format, v)) }

// Fatalf implements the embedded server's Logger.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.end(logtext.Render(format, v))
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
