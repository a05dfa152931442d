package seam

import (
	"context"
	"log/slog"
	"runtime"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// Kind says what has happened. The server waits in the call of its logger.
type Kind int

// The kinds of events.
const (
	noEvent Kind = iota

	RoutesListen     // the meta group runs, and has heard from no other node
	RoutesUnverified // the routes' TLS settings skip the standard verification
	RouteChanges     // a route is about to open or close
	RouteRefused     // another node has refused the password for routes
	RouteUnanswered  // the first attempt at a route has found the other node's port closed
	RouteHungUp      // the other node has closed a route during a write

	StreamOpens      // the starting server has read a stream's metadata, and opens its store next
	StreamOpened     // it has read the store, and starts the Raft group next
	StreamStarts     // its Raft group runs, and this goroutine applies the log next
	StreamLeads      // this node has won a stream's election
	StreamFailed     // a replica did not start; the server deletes its Raft log next
	StreamAwaits     // an interest stream waits for its consumers, and applies its log next
	StreamLeaderless // a replica lacks messages, and no other leads; repeats every five seconds

	RestoreBegins
	RestoreEnds // the client hears it next
	RestoreFailed

	ConsumerStarts
	ConsumerLeads    // it chooses its start next
	ConsumerLeaves   // the server removes its replica next
	ConsumerFailed   // a replica did not start; the server deletes its Raft log next
	ConsumerRetried  // the server asks again for the assignment of a restored consumer
	ConsumerOrphaned // the server has skipped an assignment, because the stream does not exist

	BadRecord   // the server rebuilds a block next
	WriteFailed // a store or a Raft group takes no more writes; the server runs on without it
	DiskFull    // a stream could not store an entry; the server gives JetStream up next
	Fatal       // the server cannot go on, but does not stop by itself
)

// An Event has the fields that its line names.
type Event struct {
	Kind                      Kind
	Account, Stream, Consumer string
	Group                     string // of Raft
	Path                      string // of a block
	Err                       error
	Line                      string // as it was logged; not for debug lines
}

// Abort ends the server's goroutine, so that it does not take its next step. Its deferred calls run.
// Later hooks miss the event.
func (Event) Abort() { runtime.Goexit() }

// Block holds the server's goroutine, with all its locks, until the process ends.
func (Event) Block() { select {} }

// Events is the logger of one server. It turns some lines into events, because the server has no other hooks.
type Events struct {
	Cues Cues
	// Joining, if set, reports that the other nodes may still be starting. They open their ports later, and close
	// the routes over which they asked whether they may start. The server calls both an error. It repeats that error
	// for a port that stays closed.
	Joining func() bool

	log   *slog.Logger
	hooks map[Kind][]func(Event)
	debug bool // debug lines belong in the log
}

// NewEvents writes the server's lines to log.
func NewEvents(log *slog.Logger) *Events { return &Events{log: log, hooks: map[Kind][]func(Event){}} }

// On adds a hook. Hooks run in the server's goroutine, in the order of these calls. Add all before [Events.Attach].
func (e *Events) On(kind Kind, hook func(Event)) { e.hooks[kind] = append(e.hooks[kind], hook) }

// quietDebug has the server call its logger's Debugf. Raft groups prepare their lines only above 0.
const quietDebug = -1

// Attach makes e the logger of a server. Debug lines become events in any case, and are logged if debug is set.
func (e *Events) Attach(srv *server.Server, debug bool) error {
	if err := Resolved(); err != nil {
		return err
	}
	e.debug = debug
	srv.SetLoggerV2(e, debug, false, false)
	atomic.CompareAndSwapInt32(serverDebug.of(srv), 0, quietDebug)
	return nil
}

func (e *Events) send(event Event) {
	for _, hook := range e.hooks[event.Kind] {
		hook(event)
	}
}

func (e *Events) logAndSend(level slog.Level, event Event, line string) {
	e.log.Log(context.Background(), level, line)
	event.Line = line
	e.send(event)
}

// Tracef implements server.Logger.
func (e *Events) Tracef(format string, v ...any) { e.log.Debug(renderLine(format, v)) }

// Debugf implements server.Logger.
func (e *Events) Debugf(format string, v ...any) {
	event := matchLine(atDebug, format, v)
	if event.Kind == ConsumerOrphaned && e.Cues.hear(event.Stream) {
		return
	}
	if e.debug {
		e.log.Info(renderLine(format, v), "debug", true)
	}
	e.send(event)
}

// Noticef implements server.Logger.
func (e *Events) Noticef(format string, v ...any) {
	e.logAndSend(slog.LevelInfo, matchLine(atNotice, format, v), renderLine(format, v))
}

// Warnf implements server.Logger.
func (e *Events) Warnf(format string, v ...any) {
	if event := matchLine(atWarn, format, v); event.Kind != RoutesUnverified { // see certs.UnverifiedRoutes
		e.logAndSend(slog.LevelWarn, event, renderLine(format, v))
	}
}

// Errorf implements server.Logger.
func (e *Events) Errorf(format string, v ...any) {
	event := matchLine(atError, format, v)
	peerClosed := event.Kind == RouteUnanswered || event.Kind == RouteHungUp
	if peerClosed && e.Joining != nil && e.Joining() {
		e.log.Info("another node is not up yet", "why", event.Err)
		e.send(event)
		return
	}
	e.sendAndLog(event, renderLine(format, v))
}

// Fatalf implements server.Logger.
func (e *Events) Fatalf(format string, v ...any) {
	e.sendAndLog(Event{Kind: Fatal}, renderLine(format, v))
}

// sendAndLog lets hooks note an error first: the log may be on the disk that has failed.
func (e *Events) sendAndLog(event Event, line string) {
	defer e.log.Error(line) // also after Abort
	event.Line = line
	e.send(event)
}
