package generate

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// payload is unique in the run.
func (a *actor) payload() []byte {
	switch {
	case a.on("bulk") && a.oneIn(6):
		return padded(a.id(), among(a, 70_000, 140_000, 300_000))
	case a.on(churn):
		// Blocks fill only in bursts. membershipd compacts a replicated store whenever it starts a block, so steady
		// large messages would leave a crash no time to find an emptied block.
		return []byte(a.id())
	case a.on("blocks"):
		return padded(a.id(), among(a, 0, 3000, 6000, 11000))
	case a.on("max_bytes"), a.on("max_msg_size"), a.on("compression"):
		return padded(a.id(), among(a, 0, 0, 100, 600))
	}
	return []byte(a.id())
}

// message is a new one for a stream.
func (a *actor) message(s stream) *nats.Msg {
	return &nats.Msg{Subject: a.subject(s), Header: nats.Header{}, Data: a.payload()}
}

func (a *actor) publish(ctx context.Context, m *nats.Msg) (jetstream.PubAck, error) {
	return a.acknowledged(a.request(ctx, m))
}

// acknowledged learns from the answer to a publish.
func (a *actor) acknowledged(answer *nats.Msg) (jetstream.PubAck, error) {
	ack, err := decode[jetstream.PubAck](answer)
	a.learn(ack.Stream, func(s *stream) { s.last = max(s.last, ack.Sequence) })
	return ack, err
}

func publishFeatures() []Feature {
	return []Feature{
		{Name: "msg_id", Doc: "messages have ids; clients repeat them, above all after a timeout", Weight: 3},
		{Name: "expected", Doc: "publishes expect a stream or a last sequence", Weight: 2},
		// Rare, because one mismatch stops a replicated stream of v2.15.3. Such a run shows nothing else.
		{Name: "expected_msg_id", Doc: "publishes expect the id of the last message", Weight: 0.1,
			Needs: []string{"msg_id"}},
		{Name: "expected_subject", Doc: "publishes expect the last sequence of a subject", Weight: 2},
		// Rare, because v2.15.3 overlooks the messages in flight that match a wildcard.
		{Name: "expected_filter", Doc: "publishes expect the last sequence of another subject or a filter", Since: v211,
			Weight: 0.4, Needs: []string{"expected_subject"}},
		{Name: "bursts", Doc: "clients publish many messages without waiting for acknowledgements", Weight: 3},
		{Name: "no_ack", Doc: "clients publish without a reply subject, also to a stream that never acknowledges"},
		// Rare, because it is slow. Flow control, and batches over several Raft entries, need megabytes.
		{Name: "bulk", Doc: "some messages have up to 300 kB", Weight: 0.6},
		{Name: "trace", Doc: "servers trace the way of some messages", Since: v211},
		{Name: "many_subjects", Doc: "streams have hundreds of subjects, and not six"},
	}
}

func publishOperations() []operation {
	return []operation{
		{name: "publish", weight: 50, do: onStream(stream.plain, (*actor).publishOne)},
		{name: "burst", feature: "bursts", weight: 4, do: onStream(stream.plain, (*actor).burst)},
		{name: "compare and set", feature: "expected_subject", weight: 15,
			do: onStream(stream.plain, (*actor).compareAndSet)},
		{name: "publish without reply", feature: "no_ack", weight: 10, do: onStream(
			func(s stream) bool { return s.plain() || s.NoAck },
			func(a *actor, ctx context.Context, s stream) { a.send(ctx, a.withHeaders(s)) })},
	}
}

// withHeaders is a new message that uses some features of the run and the stream.
func (a *actor) withHeaders(s stream) *nats.Msg {
	m := a.message(s)
	if a.uses("msg_id") {
		id := a.recentID(among[uint64](a, 0, 0, 0, 0, 1, 3, 20))
		m.Header.Set(jetstream.MsgIDHeader, id)
		a.learn(s.Name, func(s *stream) { s.ids = append([]string{id}, s.ids[:min(len(s.ids), repeated-1)]...) })
	}
	if s.AllowRollup && a.on("rollup") && a.oneIn(8) {
		m.Header.Set(jetstream.MsgRollup, among(a, "sub", "sub", "sub", "all"))
	}
	if s.AllowMsgTTL && a.oneIn(2) || a.on("msg_ttl") && a.oneIn(20) {
		longest := "never"
		if s.MaxAge > 0 && !a.oneIn(20) { // v2.15.3 lets those expire at its next start
			longest = "1h"
		}
		m.Header.Set(jetstream.MsgTTLHeader, among(a, "1s", "1s", "2", "5s", "1h", longest))
	}
	if a.on("trace") && a.oneIn(8) {
		m.Header.Set("Nats-Trace-Dest", "trace")
	}
	if a.on("expected") {
		switch a.rand.IntN(10) {
		case 0, 1:
			m.Header.Set(jetstream.ExpectedLastSeqHeader, strconv.FormatUint(s.last, 10))
		case 2:
			m.Header.Set(jetstream.ExpectedStreamHeader, among(a, s.Name, s.Name, "OTHER"))
		}
	}
	if a.on("expected_msg_id") && a.oneIn(10) {
		m.Header.Set(jetstream.ExpectedLastMsgIDHeader, a.recentID(1))
	}
	return m
}

// recentID is the id that the newest message got, or one so many messages before it.
func (w *world) recentID(back uint64) string {
	newest := w.serial.Load()
	return "m" + strconv.FormatUint(newest-min(back, newest), 10)
}

func (a *actor) publishOne(ctx context.Context, s stream) { a.publishAgain(ctx, a.withHeaders(s)) }

// publishAgain repeats a message with an id until it is acknowledged. Each attempt has its own
// payload, so that the record shows which one was stored.
func (a *actor) publishAgain(ctx context.Context, m *nats.Msg) {
	const attempts = 3
	for range attempts {
		_, err := a.publish(ctx, m)
		id := m.Header.Get(jetstream.MsgIDHeader)
		if err == nil || id == "" || ctx.Err() != nil {
			return
		}
		if m = (&nats.Msg{Subject: m.Subject, Header: m.Header, Data: a.payload()}); !transient(err) {
			m.Header = nats.Header{jetstream.MsgIDHeader: {id}} // a refusal must not use up the id
		}
	}
}

func (a *actor) burst(ctx context.Context, s stream) {
	messages := make([]*nats.Msg, among(a, 2, 3, 5, 10, 20))
	for i := range messages {
		messages[i] = a.withHeaders(s)
		s.last++
	}
	a.publishAll(ctx, messages)
}

func (a *actor) publishAll(ctx context.Context, messages []*nats.Msg) {
	for _, answer := range a.pipeline(ctx, messages) {
		_, _ = a.acknowledged(answer) // it is in the record
	}
}

// compareAndSet reads the last message of a subject, and publishes on condition that it still is.
func (a *actor) compareAndSet(ctx context.Context, s stream) {
	m := a.withHeaders(s)
	subject := m.Subject
	if a.on("expected_filter") && a.oneIn(2) {
		subject = a.filter(s)
		m.Header.Set(jetstream.ExpectedLastSubjSeqSubjHeader, subject)
	}
	last, _ := a.get(ctx, s.Name, query{LastFor: subject}) // 0 expects no message
	m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(last, 10))
	a.publishAgain(ctx, m)
}
