package generate

import (
	"context"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file has the random operations that publish to a stream. An actor is a test client that records every request
// and reply in the history, which is checked after the run, so most errors are ignored here.
//
// A run enables only a few features. a.featureEnabled reports whether the run has a feature, and a.sometimesUse applies
// an enabled feature three times in four. A stream value is the actors' cached view of a stream, so an expected
// sequence taken from it may be stale, and the server may rightly reject the publish.

// payload returns a payload that is unique in the run. Its size depends on the enabled features. Here and below,
// repeating an argument of oneOf makes it more likely.
func (a *actor) payload() []byte {
	switch {
	case a.featureEnabled("bulk") && a.oneIn(6):
		return padded(a.uniqueID(), oneOf(a, 70_000, 140_000, 300_000))
	case a.featureEnabled(churn):
		// The feature churn overwrites a hot subject in bursts, in order to empty blocks (the store's message files).
		// Other messages stay small: membershipd compacts a replicated store whenever it starts a block, so steady
		// large messages would leave a crash no time to find an emptied block.
		return []byte(a.uniqueID())
	case a.featureEnabled("blocks"): // large enough to fill several blocks
		return padded(a.uniqueID(), oneOf(a, 0, 3000, 6000, 11000))
	case a.featureEnabled("max_bytes"), a.featureEnabled("max_msg_size"), a.featureEnabled("compression"):
		return padded(a.uniqueID(), oneOf(a, 0, 0, 100, 600))
	}
	return []byte(a.uniqueID())
}

// newMessage returns a new message for s, with an empty header.
func (a *actor) newMessage(s stream) *nats.Msg {
	return &nats.Msg{Subject: a.randomSubject(s), Header: nats.Header{}, Data: a.payload()}
}

func (a *actor) publish(ctx context.Context, m *nats.Msg) (jetstream.PubAck, error) {
	return a.handlePubAck(a.request(ctx, m))
}

// handlePubAck decodes the reply to a publish, and advances the stream's cached last sequence.
func (a *actor) handlePubAck(answer *nats.Msg) (jetstream.PubAck, error) {
	ack, err := decode[jetstream.PubAck](answer)
	a.changeCachedStream(ack.Stream, func(s *stream) { s.lastSeq = max(s.lastSeq, ack.Sequence) })
	return ack, err
}

func publishFeatures() []Feature {
	return []Feature{
		{Name: "msg_id", Doc: "messages have ids; clients repeat them, above all after a timeout", Weight: 3},
		{Name: "expected", Doc: "publishes expect a stream or a last sequence", Weight: 2},
		// Rare, because one mismatch stops a replicated stream of v2.15.3. That hides any other bug in the run.
		{Name: "expected_msg_id", Doc: "publishes expect the id of the last message", Weight: 0.1,
			Needs: []string{"msg_id"}},
		{Name: "expected_subject", Doc: "publishes expect the last sequence of a subject", Weight: 2},
		// Rare, because v2.15.3 ignores in-flight messages when it checks a wildcard.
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
		{name: "publish", weight: 50, do: onRandomStream(stream.takesPlainPublishes, (*actor).publishOne)},
		{name: "burst", feature: "bursts", weight: 4, do: onRandomStream(stream.takesPlainPublishes, (*actor).burst)},
		{name: "compare and set", feature: "expected_subject", weight: 15,
			do: onRandomStream(stream.takesPlainPublishes, (*actor).compareAndSet)},
		{name: "publish without reply", feature: "no_ack", weight: 10, do: onRandomStream(
			func(s stream) bool { return s.takesPlainPublishes() || s.NoAck },
			func(a *actor, ctx context.Context, s stream) { a.send(ctx, a.newMessageWithHeaders(s)) })},
	}
}

// newMessageWithHeaders returns a new message for s with random headers for the enabled features.
func (a *actor) newMessageWithHeaders(s stream) *nats.Msg {
	m := a.newMessage(s)
	if a.sometimesUse("msg_id") {
		id := a.recentID(oneOf[uint64](a, 0, 0, 0, 0, 1, 3, 20))
		m.Header.Set(jetstream.MsgIDHeader, id)
		a.changeCachedStream(s.Name, func(s *stream) { // the final audit publishes the newest IDs again
			older := s.msgIDs[:min(len(s.msgIDs), auditMsgIDs-1)]
			s.msgIDs = append([]string{id}, older...)
		})
	}
	if s.AllowRollup && a.featureEnabled("rollup") && a.oneIn(8) {
		m.Header.Set(jetstream.MsgRollup, oneOf(a, "sub", "sub", "sub", "all"))
	}
	// Occasionally send a TTL even to a stream that does not allow it.
	if s.AllowMsgTTL && a.oneIn(2) || a.featureEnabled("msg_ttl") && a.oneIn(20) {
		longest := "never"
		if s.MaxAge > 0 && !a.oneIn(20) { // v2.15.3 expires "never" messages at its next start
			longest = "1h"
		}
		m.Header.Set(jetstream.MsgTTLHeader, oneOf(a, "1s", "1s", "2", "5s", "1h", longest))
	}
	if a.featureEnabled("trace") && a.oneIn(8) {
		m.Header.Set("Nats-Trace-Dest", "trace")
	}
	if a.featureEnabled("expected") {
		switch a.rand.IntN(10) {
		case 0, 1:
			m.Header.Set(jetstream.ExpectedLastSeqHeader, strconv.FormatUint(s.lastSeq, 10))
		case 2:
			m.Header.Set(jetstream.ExpectedStreamHeader, oneOf(a, s.Name, s.Name, "OTHER"))
		}
	}
	if a.featureEnabled("expected_msg_id") && a.oneIn(10) {
		m.Header.Set(jetstream.ExpectedLastMsgIDHeader, a.recentID(1))
	}
	return m
}

// recentID returns a message ID made from idCounter minus back. With back 0 it belongs to the newest
// payload. A larger value may repeat an earlier message's ID, which tests deduplication.
func (w *world) recentID(back uint64) string {
	newest := w.idCounter.Load()
	return "m" + strconv.FormatUint(newest-min(back, newest), 10)
}

func (a *actor) publishOne(ctx context.Context, s stream) {
	a.publishWithRetry(ctx, a.newMessageWithHeaders(s))
}

// publishWithRetry publishes m, and retries a few times after a failure if m has a message ID. Each attempt has its
// own payload, so that the history shows which attempt was stored.
func (a *actor) publishWithRetry(ctx context.Context, m *nats.Msg) {
	const attempts = 3
	for range attempts {
		_, err := a.publish(ctx, m)
		id := m.Header.Get(jetstream.MsgIDHeader)
		if err == nil || id == "" || ctx.Err() != nil {
			return
		}
		m = &nats.Msg{Subject: m.Subject, Header: m.Header, Data: a.payload()}
		if !isTransient(err) {
			m.Header = nats.Header{jetstream.MsgIDHeader: {id}} // tests that a rejection has not used up the ID
		}
	}
}

// burst pipelines several publishes. It advances its copy of s.lastSeq, so that an expected last sequence accounts for
// the earlier messages of the burst.
func (a *actor) burst(ctx context.Context, s stream) {
	messages := make([]*nats.Msg, oneOf(a, 2, 3, 5, 10, 20))
	for i := range messages {
		messages[i] = a.newMessageWithHeaders(s)
		s.lastSeq++
	}
	a.publishAll(ctx, messages)
}

func (a *actor) publishAll(ctx context.Context, messages []*nats.Msg) {
	for _, answer := range a.pipeline(ctx, messages) {
		_, _ = a.handlePubAck(answer) // the history has the outcome
	}
}

// compareAndSet reads the last sequence of a subject or filter, and publishes with that sequence as a condition.
func (a *actor) compareAndSet(ctx context.Context, s stream) {
	m := a.newMessageWithHeaders(s)
	subject := m.Subject
	if a.featureEnabled("expected_filter") && a.oneIn(2) {
		subject = a.randomFilter(s)
		m.Header.Set(jetstream.ExpectedLastSubjSeqSubjHeader, subject)
	}
	last, _ := a.get(ctx, s.Name, msgGetRequest{LastFor: subject}) // 0 expects no message
	m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(last, 10))
	a.publishWithRetry(ctx, m)
}
