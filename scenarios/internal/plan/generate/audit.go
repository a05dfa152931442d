package generate

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file audits streams after the faults have ended. The audit checks nothing by itself. It makes the reads and
// writes that put each stream's final state into the history, where the checker finds it.
//
// The actor is a test client that records every request and reply. Its retry method repeats a request after a timeout
// or a temporary rejection. Errors that remain are ignored here, because they are in the history too.

const (
	// auditMessages is about how many messages the audit reads from a stream. For the others, the stream info shows
	// which sequences exist.
	auditMessages = 150
	// auditSubjects is the number of subjects per stream whose last message the audit looks up.
	auditSubjects = 6
	// auditMsgIDs is the number of recent message IDs per stream that the audit publishes again.
	auditMsgIDs = 10
)

// beginAudit waits for requests in flight, marks the start of the audit in the history, and restores full retries.
func (w *world) beginAudit(ctx context.Context) {
	await.Sleep(ctx, inFlightWait)
	w.env.Recorder.Mark("audit")
	w.retriesExhausted.Store(false)
}

// auditStreams reads back every stream that may exist.
func auditStreams(ctx context.Context, a *actor) error {
	for _, list := range []string{"STREAM.NAMES", "INFO"} {
		// These record which streams exist, and the account's usage.
		_ = a.retry(ctx, func() error { return a.api(ctx, list, nil) })
	}
	for _, name := range a.allStreamNames() {
		a.auditStream(ctx, name)
	}
	return nil
}

func (a *actor) auditStream(ctx context.Context, name string) {
	var info jetstream.StreamInfo
	describe := func() (err error) {
		info, err = a.streamInfo(ctx, name, streamInfoRequest{Deleted: true, Subjects: ">"})
		return err
	}
	if a.retry(ctx, describe) != nil {
		return
	}
	a.scan(ctx, name, info.State)
	subjects := slices.Sorted(maps.Keys(info.State.Subjects))
	for _, i := range a.rand.Perm(len(subjects))[:min(len(subjects), auditSubjects)] {
		_, _ = a.getWithRetry(ctx, name, msgGetRequest{LastFor: subjects[i]})
	}
	s, known := a.cachedStream(name)
	s.StreamConfig = info.Config
	// A script must cause only its own writes, so its audit publishes nothing here.
	acksPublishes := known && s.takesPlainPublishes() && !s.NoAck
	if acksPublishes && !a.scripted {
		a.auditWrites(ctx, s)
	}
	_ = a.retry(ctx, describe) // shows whether a delete marker or a sourced message displaced a message meanwhile
}

// auditWrites publishes a plain message, then messages with expected sequences and with recently used message IDs. A
// leader change can corrupt the state behind the server's checks of these headers, and a rejection during the faults
// would not prove that.
func (a *actor) auditWrites(ctx context.Context, s stream) {
	write := func(subject string, header nats.Header) (ack jetstream.PubAck, err error) {
		err = a.retry(ctx, func() (err error) {
			ack, err = a.publish(ctx, &nats.Msg{Subject: subject, Header: header, Data: []byte(a.uniqueID())})
			return err
		})
		return ack, err
	}
	expecting := func(header string, seq uint64) nats.Header { return nats.Header{header: {strconv.FormatUint(seq, 10)}} }
	ack, err := write(a.randomSubject(s), nil)
	if err != nil {
		return
	}
	_, _ = write(a.randomSubject(s), expecting(jetstream.ExpectedLastSeqHeader, ack.Sequence))
	for range auditSubjects / 2 {
		subject := a.randomSubject(s)
		last, _ := a.getWithRetry(ctx, s.Name, msgGetRequest{LastFor: subject}) // 0 expects no message
		_, _ = write(subject, expecting(jetstream.ExpectedLastSubjSeqHeader, last))
	}
	for _, id := range s.msgIDs { // duplicates, unless the duplicate window has passed
		_, _ = write(a.randomSubject(s), nats.Header{jetstream.MsgIDHeader: {id}})
	}
}

// scan reads a stream's messages in order. In a long stream it skips the middle.
func (a *actor) scan(ctx context.Context, name string, state jetstream.StreamState) {
	const head = auditMessages / 3
	next := uint64(1)
	for n := 0; n <= 2*auditMessages; n++ { // schedules and sources may add messages for ever
		// After the first third of the reads, jump ahead so that the others cover the end of the stream.
		if n == head && state.Msgs > auditMessages {
			next = max(next, state.LastSeq-(auditMessages-head))
		}
		found, err := a.getWithRetry(ctx, name, msgGetRequest{Seq: next, NextFor: ">"})
		if err != nil {
			return
		}
		next = found + 1
	}
}

func (a *actor) getWithRetry(ctx context.Context, name string, q msgGetRequest) (seq uint64, err error) {
	err = a.retry(ctx, func() (err error) {
		seq, err = a.get(ctx, name, q)
		return err
	})
	return seq, err
}
