// Package snapshot serves STREAM.SNAPSHOT requests in place of nats-server, so that a snapshot is exactly the stream as
// it was at one instant.
//
// nats-server notes the stream's last sequence, and then reads the live store up to that sequence. If a client
// overwrites a key in the meantime, the old value may be gone before the server gets to it, and the new value lies
// beyond the end. The snapshot then has no value for that key. The same happens with rollups and objects.
//
// This package instead takes a view of the stream between two writes, and keeps the view's messages readable until
// they are sent. Writers wait only while the view is taken. A snapshot goes through these steps:
//
//	request.go     validate the request
//	consumers.go   collect the consumers' states, before the view, so that no consumer has acknowledged a message
//	               that the snapshot lacks
//	pins.go        take the view, and pin the files that hold its messages
//	archive.go     encode the view
//	sender.go      send it in chunks, with flow control
//
// The protocol, the archive and the advisories are those of nats-server (jsStreamSnapshotRequest and stream_backup.go),
// so any client works. The response has one additional field, source_positions.
package snapshot

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// Config describes the node that serves snapshots.
type Config struct {
	Server *server.Server
	Conns  map[string]*nats.Conn // for each account with streams, a connection that receives the flow control acks
	Keys   store.Keys
	Volume func() space.Volume // measures the store's disk
	Log    *slog.Logger
}

var (
	errNodeStops   = errors.New("the node is stopping")
	errStreamStops = errors.New("the stream was stopped or deleted")
	errNotLeader   = errors.New("the stream's leader has changed")
)

type service struct {
	Config

	workarounds *workaround.Set
	storeDir    string
	domain      string
	strict      bool // unknown fields make a request invalid

	mu      sync.Mutex // keeps a snapshot from starting after the wait for running has begun
	running sync.WaitGroup
}

// Start serves snapshots until ctx ends. tasks is done when the last snapshot has released its files. JetStream must
// be running. The handler passes no request on, so call Start before any other use of [seam.Intercept] for snapshots.
func Start(ctx context.Context, tasks *sync.WaitGroup, cfg Config) error {
	workarounds := workaround.FromContext(ctx)
	if !workarounds.On(workaround.SnapshotView) {
		return nil
	}
	js := cfg.Server.JetStreamConfig()
	if js == nil {
		return server.NewJSNotEnabledError()
	}
	s := &service{Config: cfg, workarounds: workarounds, storeDir: js.StoreDir, domain: js.Domain, strict: js.Strict}
	tasks.Go(func() {
		<-ctx.Done()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running.Wait()
	})
	return seam.Intercept(cfg.Server, server.JSApiStreamSnapshot, func(call *seam.Call) { s.handle(ctx, call) })
}

func (s *service) handle(ctx context.Context, call *seam.Call) {
	// Do not pass the request on: this node could become the leader before the server repeats the check.
	if !call.AnswersFor(call.Stream()) {
		return
	}
	stream, request, refusal := s.validate(call)
	if refusal != nil {
		call.RefuseSnapshot(refusal)
		return
	}
	job := &job{service: s, call: call, stream: stream, request: request}
	if !s.spawn(ctx, func() { job.run(ctx) }) {
		call.RefuseSnapshot(server.NewJSStreamSnapshotError(errNodeStops))
	}
}

// spawn runs f in the background, unless ctx has ended.
func (s *service) spawn(ctx context.Context, f func()) bool {
	if ctx.Err() != nil { // the lock may be held until the last snapshot has ended
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

// A job is one snapshot.
type job struct {
	*service

	call    *seam.Call
	stream  seam.Machine
	request server.JSApiStreamSnapshotRequest
}

// response is nats-server's response with one more field.
type response struct {
	server.JSApiStreamSnapshotResponse

	SourcePositions []*uint64 `json:"source_positions,omitempty"` // see [seam.View]
}

func (j *job) run(ctx context.Context) {
	account, name := j.call.Account.Name, j.call.Stream()
	log, start := j.Log.With("account", account, "stream", name), time.Now().UTC()
	log.Info("starting a snapshot")
	j.workarounds.Count(workaround.SnapshotView)

	consumers, consumersErr := j.consumers()
	pins := newPins(j.stream, filepath.Join(j.storeDir, account), j.Keys.NewBlockReader(account, name), log)
	defer pins.release()
	view, err := pins.takeView()
	if err == nil && !j.call.AnswersFor(j.call.Stream()) {
		err = errNotLeader // a follower may be in the middle of a catch-up, with only some of the messages
	}
	if err != nil {
		log.Warn("cannot take a snapshot", "error", err)
		j.call.RefuseSnapshot(server.NewJSStreamSnapshotError(err, server.Unless(err)))
		return
	}
	j.respond(view)
	j.advise(server.JSAdvisoryStreamSnapshotCreatePre+"."+name, encode(server.JSSnapshotCreateAdvisory{
		TypedEvent: newEvent(server.JSSnapshotCreatedAdvisoryType), Stream: name, State: view.State,
		Client: j.call.Sender(), Domain: j.domain}))

	stopWatching := pins.watchDisk(ctx, j.Volume)
	err = j.send(ctx, func(out *sender) error {
		if consumersErr != nil {
			return consumersErr // nats-server reports this in the final status, not in the response
		}
		return writeArchive(out, view, consumers, pins)
	})
	stopWatching()

	completed := server.JSSnapshotCompleteAdvisory{TypedEvent: newEvent(server.JSSnapshotCompleteAdvisoryType),
		Stream: name, Start: start, End: time.Now().UTC(), Client: j.call.Sender(), Domain: j.domain}
	if err != nil {
		completed.Error = err.Error()
		log.Warn("a snapshot has failed", "after", time.Since(start), "error", err)
	} else {
		log.Info("completed a snapshot", "bytes", view.State.Bytes, "took", time.Since(start))
	}
	j.advise(server.JSAdvisoryStreamSnapshotCompletePre+"."+name, encode(completed))
}

func (j *job) respond(view seam.View) {
	body := encode(response{SourcePositions: view.SourcePositions,
		JSApiStreamSnapshotResponse: server.JSApiStreamSnapshotResponse{
			ApiResponse: server.ApiResponse{Type: server.JSApiStreamSnapshotResponseType},
			Config:      &view.Config, State: &view.State}})
	j.call.Respond(body)
	j.advise(server.JSAuditAdvisory, encode(server.JSAPIAudit{TypedEvent: newEvent(server.JSAPIAuditType),
		Server: j.Server.Name(), Client: j.call.Sender(), Subject: j.call.Subject, Request: string(j.call.Body),
		Response: string(body), Domain: j.domain}))
}

func (j *job) advise(subject string, advisory []byte) {
	_ = j.call.Advise(subject, advisory) // fails only if the server is stopping
}

func newEvent(kind string) server.TypedEvent {
	return server.TypedEvent{Type: kind, ID: nuid.Next(), Time: time.Now().UTC()}
}

// encode returns the JSON of a value that nats-server itself encodes, which cannot fail.
func encode[T any](value T) []byte {
	encoded, _ := json.Marshal(value)
	return encoded
}
