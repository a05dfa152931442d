package seam

import (
	"context"
	"log/slog"
	"runtime"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file turns some of the server's log lines into events. The server calls its logger synchronously, so a hook for
// an event runs at a known point in the server's code, and the server does not take its next step until the hook
// returns. log_patterns.go lists the lines, and log_match.go recognizes them.

// Kind identifies what an [Event] reports.
type Kind int

// The kinds of events. "Next" describes what the server's goroutine does after the hooks have returned.
const (
	noEvent Kind = iota

	RoutesListen      // the meta group is running, but has not heard from another node yet
	RoutesUnverified  // the routes' TLS settings skip the standard verification
	RouteChanges      // a route is about to open or close
	RouteAuthFailed   // another node has rejected the route password
	RouteDialFailed   // the first attempt to connect a route found the other node's port closed
	RouteClosedByPeer // the other node has closed a route during a write

	StreamOpening         // the starting server has read a stream's metadata, and opens its store next
	BatchResumes          // the starting server stores the rest of an atomic batch that a crash interrupted next
	StreamOpened          // the server has opened the stream's store, and starts its Raft group next
	StreamStarts          // the stream's Raft group is running, and this goroutine applies its log next
	StreamLeads           // this node has won a stream's election
	StreamFailed          // a replica did not start; the server deletes its Raft log next
	StreamAwaitsConsumers // an interest stream waits for its consumers, and applies its log next
	StreamLeaderless      // a replica needs to catch up but has no leader; repeats every five seconds

	RestoreBegins // the server begins to restore a stream from a backup
	RestoreEnds   // the restore is complete, and the server responds to the client next
	RestoreFailed

	ConsumerStarts   // the consumer's Raft group is running, and this goroutine applies its log next
	ConsumerLeads    // this node has won a consumer's election, and selects the starting sequence next
	ConsumerRemoving // the server removes its replica of the consumer next
	ConsumerFailed   // a replica did not start; the server deletes its Raft log next
	ConsumerRetried  // the server asks again for the assignment of a restored consumer
	ConsumerOrphaned // the server has skipped an assignment, because the stream does not exist

	OrphanSearch // the server holds the JetStream lock, and deletes the streams and consumers without an assignment next

	BadRecord   // a block has a corrupt record, and the server rebuilds the block's state next
	WriteFailed // a store or Raft group accepts no more writes; the server keeps running without it
	DiskFull    // a stream could not store an entry; the server disables JetStream next
	Fatal       // the server cannot continue, but does not stop by itself
)

// An Event is a recognized log line. Only the fields that the line mentions are set.
type Event struct {
	Kind                      Kind
	Account, Stream, Consumer string
	Group                     string // name of the Raft group
	Path                      string // path of a block's file
	Err                       error
	Line                      string // the formatted line; empty for debug lines
}

// Abort ends the server goroutine that logged the event, so that it does not take its next step. The goroutine's
// deferred calls run, but the remaining hooks do not. Only a hook may call it.
func (Event) Abort() { runtime.Goexit() }

// Block suspends the server goroutine that logged the event, with all its locks held, until the process exits.
func (Event) Block() { select {} }

// Events is the logger of one server. It forwards the server's log lines, and runs hooks for those that are events.
type Events struct {
	// AssignmentHooks runs functions around a consumer's assignment, by provoking ConsumerOrphaned lines: see
	// meta_entries.go.
	AssignmentHooks AssignmentHooks
	// Joining, if set, reports whether the other nodes may still be starting. Such a node has not opened its port yet,
	// or closes the route over which it asked whether it may start. The server logs both as errors, which we log as
	// information while Joining returns true. If a port stays closed, the server's later attempts are still logged as
	// errors.
	Joining func() bool

	log   *slog.Logger
	hooks map[Kind][]func(Event)
	debug bool // whether to log debug lines
}

// NewEvents returns a logger that writes the server's lines to log.
func NewEvents(log *slog.Logger) *Events { return &Events{log: log, hooks: map[Kind][]func(Event){}} }

// On registers a hook for a kind of event. Hooks run in the server goroutine that logs the line, in the order of
// registration. Register all hooks before calling [Events.Attach].
func (e *Events) On(kind Kind, hook func(Event)) { e.hooks[kind] = append(e.hooks[kind], hook) }

// quietDebug is a value for the server's debug flag. The server calls its logger's Debugf if the flag is not zero, but
// Raft groups format their debug lines only if it is positive. So -1 gives us the debug events without that cost.
const quietDebug = -1

// Attach makes e the server's logger. Debug lines always become events, but are logged only if debug is set.
func (e *Events) Attach(srv *server.Server, debug bool) error {
	if err := CheckLayout(); err != nil {
		return err
	}
	e.debug = debug
	const trace, traceSystem = false, false
	srv.SetLoggerV2(e, debug, trace, traceSystem)
	atomic.CompareAndSwapInt32(serverDebug.of(srv), 0, quietDebug)
	return nil
}

func (e *Events) runHooks(event Event) {
	for _, hook := range e.hooks[event.Kind] {
		hook(event)
	}
}

func (e *Events) logThenRunHooks(level slog.Level, event Event, line string) {
	e.log.Log(context.Background(), level, line)
	event.Line = line
	e.runHooks(event)
}

// Tracef implements server.Logger.
func (e *Events) Tracef(format string, v ...any) { e.log.Debug(renderLine(format, v)) }

// Debugf implements server.Logger.
func (e *Events) Debugf(format string, v ...any) {
	event := matchLine(atDebug, format, v)
	// A line that AssignmentHooks has provoked is neither logged nor passed to the hooks.
	if event.Kind == ConsumerOrphaned && e.AssignmentHooks.run(event.Stream) {
		return
	}
	if e.debug {
		e.log.Info(renderLine(format, v), "debug", true)
	}
	e.runHooks(event)
}

// Noticef implements server.Logger.
func (e *Events) Noticef(format string, v ...any) {
	e.logThenRunHooks(slog.LevelInfo, matchLine(atNotice, format, v), renderLine(format, v))
}

// Warnf implements server.Logger.
func (e *Events) Warnf(format string, v ...any) {
	// Drop the warning about unverified routes, which the daemon verifies itself: see certs.UnverifiedRoutes.
	if event := matchLine(atWarn, format, v); event.Kind != RoutesUnverified {
		e.logThenRunHooks(slog.LevelWarn, event, renderLine(format, v))
	}
}

// Errorf implements server.Logger.
func (e *Events) Errorf(format string, v ...any) {
	event := matchLine(atError, format, v)
	peerClosed := event.Kind == RouteDialFailed || event.Kind == RouteClosedByPeer
	if peerClosed && e.Joining != nil && e.Joining() {
		e.log.Info("another node is not up yet", "why", event.Err)
		e.runHooks(event)
		return
	}
	e.runHooksThenLog(event, renderLine(format, v))
}

// Fatalf implements server.Logger.
func (e *Events) Fatalf(format string, v ...any) {
	e.runHooksThenLog(Event{Kind: Fatal}, renderLine(format, v))
}

// runHooksThenLog runs the hooks before it logs an error, because the log may be on the disk that has failed.
func (e *Events) runHooksThenLog(event Event, line string) {
	defer e.log.Error(line) // deferred so that it also runs after Abort
	event.Line = line
	e.runHooks(event)
}
