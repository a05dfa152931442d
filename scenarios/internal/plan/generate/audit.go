package generate

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
)

const (
	// scanned is how many messages of a stream the audit reads at most. Its info lists the others.
	scanned = 150
	// queried is how many subjects of a stream the audit looks up.
	queried = 6
	// repeated is how many ids of messages the audit publishes again to a stream.
	repeated = 10
)

func (w *world) beginAudit(ctx context.Context) {
	await.Sleep(ctx, inFlight)
	w.env.Recorder.Mark("audit")
	w.gaveUp.Store(false)
}

// auditStreams reads back every stream that may exist.
func auditStreams(ctx context.Context, a *actor) error {
	for _, list := range []string{"STREAM.NAMES", "INFO"} {
		_ = a.insist(ctx, func() error { return a.api(ctx, list, nil) })
	}
	for _, name := range a.everyName() {
		a.auditStream(ctx, name)
	}
	return nil
}

func (a *actor) auditStream(ctx context.Context, name string) {
	var info jetstream.StreamInfo
	describe := func() (err error) {
		info, err = a.info(ctx, name, details{Deleted: true, Subjects: ">"})
		return err
	}
	if a.insist(ctx, describe) != nil {
		return
	}
	a.scan(ctx, name, info.State)
	subjects := slices.Sorted(maps.Keys(info.State.Subjects))
	for _, i := range a.rand.Perm(len(subjects))[:min(len(subjects), queried)] {
		_, _ = a.getPatiently(ctx, name, query{LastFor: subjects[i]})
	}
	s, known := a.stream(name)
	if s.StreamConfig = info.Config; known && s.plain() && !s.NoAck && !a.scripted {
		a.writeTo(ctx, s)
	}
	_ = a.insist(ctx, describe) // it shows that no marker or copy has displaced a message since the first
}

// writeTo publishes once, and then with each condition. A change of leader can leave the state behind
// these checks wrong, and during the faults no refusal proves that.
func (a *actor) writeTo(ctx context.Context, s stream) {
	write := func(subject string, header nats.Header) (ack jetstream.PubAck, err error) {
		err = a.insist(ctx, func() (err error) {
			ack, err = a.publish(ctx, &nats.Msg{Subject: subject, Header: header, Data: []byte(a.id())})
			return err
		})
		return ack, err
	}
	expecting := func(header string, seq uint64) nats.Header { return nats.Header{header: {strconv.FormatUint(seq, 10)}} }
	ack, err := write(a.subject(s), nil)
	if err != nil {
		return
	}
	_, _ = write(a.subject(s), expecting(jetstream.ExpectedLastSeqHeader, ack.Sequence))
	for range queried / 2 {
		subject := a.subject(s)
		last, _ := a.getPatiently(ctx, s.Name, query{LastFor: subject}) // 0 expects no message
		_, _ = write(subject, expecting(jetstream.ExpectedLastSubjSeqHeader, last))
	}
	for _, id := range s.ids {
		_, _ = write(a.subject(s), nats.Header{jetstream.MsgIDHeader: {id}})
	}
}

// scan reads from one message to the next until the stream ends. It skips the middle of a long one.
func (a *actor) scan(ctx context.Context, name string, state jetstream.StreamState) {
	const head = scanned / 3
	next := uint64(1)
	for n := 0; n <= 2*scanned; n++ { // schedules and sources may add messages for ever
		if n == head && state.Msgs > scanned {
			next = max(next, state.LastSeq-(scanned-head))
		}
		found, err := a.getPatiently(ctx, name, query{Seq: next, NextFor: ">"})
		if err != nil {
			return
		}
		next = found + 1
	}
}

func (a *actor) getPatiently(ctx context.Context, name string, q query) (seq uint64, err error) {
	err = a.insist(ctx, func() (err error) {
		seq, err = a.get(ctx, name, q)
		return err
	})
	return seq, err
}
