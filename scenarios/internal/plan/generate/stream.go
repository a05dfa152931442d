package generate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file creates and updates the generator's streams, and picks random subjects and sequences in them.
//
// The generator sends random requests through actors: test clients that record every request and reply. After the run,
// a checker ("the model") compares the records with JetStream's rules. That is why most errors are ignored here. The
// actors pick their targets from a cache of the streams that they believe to exist.

// streamArea returns the generator's features and operations for stream options, publishes, reads and stream
// administration. Each run enables a random set of features. The audit reads the streams back after the faults.
func streamArea() area {
	return area{
		features: slices.Concat(optionFeatures(), publishFeatures(), readFeatures(), adminFeatures(), peerFeatures(),
			backupFeatures(), invalidFeatures(), []Feature{
				{Name: "prefill", Doc: "streams begin with many messages, and with gaps", Weight: 2},
				{Name: "blocks", Doc: "large messages fill many small blocks", Weight: 4, Needs: []string{"prefill"}},
				{Name: "many_streams", Doc: "there are eight more streams"},
				{Name: "collisions", Doc: "several clients work on one object at the same instant", Weight: 8},
			}),
		operations: slices.Concat(publishOperations(), readOperations(), adminOperations(), peerOperations(),
			backupOperations(), invalidOperations()),
		setup: setUpStreams, audit: auditStreams,
	}
}

// setUpStreams creates the initial streams. If there are several, the first is never deleted.
func setUpStreams(ctx context.Context, a *actor) error {
	const many = 8
	n := a.initialStreams
	if a.featureEnabled("many_streams") {
		n += many
	}
	var filled []stream
	for i := range n {
		c := a.randomStreamConfig()
		_ = a.retry(ctx, func() error { return a.createWithBlockSize(ctx, stream{StreamConfig: c}) }) // a limit may refuse it
		a.changeCachedStream(c.Name, func(s *stream) { s.keepForAudit = i == 0 && n > 1 })
		// Prefill only streams that take ordinary publishes, and not the extra ones of many_streams.
		s, ok := a.cachedStream(c.Name)
		if ok && s.takesPlainPublishes() && i < a.initialStreams && a.sometimesUse("prefill") {
			filled = append(filled, s)
		}
	}
	if a.featureEnabled("blocks") {
		await.Sleep(ctx, inFlightWait) // so that the model can be sure that createWithBlockSize has removed max_bytes
	}
	for _, s := range filled {
		a.prefill(ctx, s)
	}
	if a.featureEnabled("no_ack") {
		// A stream that never acknowledges is private, so that the ordinary operations leave it alone.
		name := a.newName("S")
		a.createWithRetry(ctx, stream{private: true,
			StreamConfig: config{Name: name, Subjects: []string{name + ".>"}, Replicas: a.defaultReplicas(), NoAck: true}})
	}
	return a.connectSystemActor(ctx)
}

// prefill publishes messages in rounds, and leaves gaps by deleting a range after most rounds.
func (a *actor) prefill(ctx context.Context, s stream) {
	const round = 15
	for range oneOf(a, 2, 4, 6) {
		messages := make([]*nats.Msg, round)
		for i := range messages {
			messages[i] = a.newMessage(s)
		}
		a.publishAll(ctx, messages)
		if now, ok := a.cachedStream(s.Name); ok && !a.oneIn(3) {
			a.deleteRange(ctx, now, oneOf[uint64](a, 1, 3, 12))
		}
	}
}

// onRandomStream returns an operation that calls do with a random stream that fits, or does nothing if there is none.
func onRandomStream(fits func(stream) bool, do func(*actor, context.Context, stream)) func(context.Context, *actor) {
	return func(ctx context.Context, a *actor) {
		if s, ok := a.randomStream(fits); ok {
			do(a, ctx, s)
		}
	}
}

// create sends one request to create s.
func (a *actor) create(ctx context.Context, s stream) error {
	dropConflictingOptions(&s.StreamConfig)
	s.firstSeq = max(s.FirstSeq, 1)
	s.lastSeq = s.firstSeq - 1 // the stream is empty
	err := a.api(ctx, "STREAM.CREATE."+s.Name, encode(s.StreamConfig))
	a.afterCreate(ctx, s, err)
	return err
}

// afterCreate handles the result of creating or restoring s. A request without a reply may have taken effect, so the
// stream is cached in that case too.
func (a *actor) afterCreate(ctx context.Context, s stream, err error) {
	if err == nil || errors.Is(err, errNoAnswer) {
		a.cacheStream(s)
	}
	for _, area := range a.areas { // each area covers one part of NATS, and may have a hook for new streams
		if err == nil && area.created != nil {
			area.created(ctx, a, s)
		}
	}
}

// createWithBlockSize creates s, with small file store blocks if the "blocks" feature is enabled. The server derives
// the block size from max_bytes when it creates the store. A stream without that limit is therefore created with a
// low max_bytes, which an update then usually removes.
func (a *actor) createWithBlockSize(ctx context.Context, s stream) error {
	if !a.featureEnabled("blocks") || s.Storage != jetstream.FileStorage || s.MaxBytes > 0 {
		return a.create(ctx, s)
	}
	small := s
	small.MaxBytes = smallBlockLimit
	err := a.create(ctx, small)
	if err == nil && !a.oneIn(4) { // one stream in four keeps the low limit
		_ = a.update(ctx, s.StreamConfig)
	}
	return err
}

// createWithRetry creates s, retrying transient errors. If that fails, the run continues without the stream.
func (a *actor) createWithRetry(ctx context.Context, s stream) {
	if err := a.retry(ctx, func() error { return a.create(ctx, s) }); err != nil {
		a.env.Logger().Info("stream was not created", "stream", s.Name, "err", err)
	}
}

func (a *actor) update(ctx context.Context, c jetstream.StreamConfig) error {
	dropConflictingOptions(&c)
	err := a.api(ctx, "STREAM.UPDATE."+c.Name, encode(c))
	if err == nil {
		a.changeCachedStream(c.Name, func(s *stream) { s.StreamConfig = c })
	}
	return err
}

// randomWildcard returns a wildcard subject under which s may have messages.
func (a *actor) randomWildcard(s stream) string {
	switch {
	case len(s.Subjects) > 0:
		return pick(a.rand, s.Subjects)
	case s.Mirror != nil:
		return s.Mirror.Name + ".>"
	case len(s.Sources) > 0:
		return pick(a.rand, s.Sources).Name + ".>"
	}
	return s.Name + ".>"
}

// randomSubject picks a literal subject of s, such as S1.a.2.
func (a *actor) randomSubject(s stream) string {
	if len(s.Subjects) > 0 && a.choosesHotSubject() { // the churn feature sends most requests to one subject
		return subjectOf(s, hotKey)
	}
	keys := 2
	if a.featureEnabled("many_subjects") {
		keys = 100
	}
	key := strconv.Itoa(1 + a.rand.IntN(keys))
	return strings.NewReplacer(">", oneOf(a, "a", "a", "b", "c")+"."+key, "*", key).Replace(a.randomWildcard(s))
}

// randomFilter picks a subject of s, and usually replaces one of its last two tokens with a wildcard.
func (a *actor) randomFilter(s stream) string {
	tokens := strings.Split(a.randomSubject(s), ".")
	last := len(tokens) - 1
	switch at := max(0, last-a.rand.IntN(2)); a.rand.IntN(3) {
	case 0:
		tokens[at] = "*"
	case 1:
		tokens = append(tokens[:at], ">")
	}
	return strings.Join(tokens, ".")
}

// randomSequence picks a nonzero sequence at either end of s, inside it, or just past its end.
func (a *actor) randomSequence(s stream) uint64 {
	first, last := min(s.firstSeq, s.lastSeq), s.lastSeq // an empty stream has first > last
	inside := first + a.rand.Uint64N(last-first+1)
	recent := last - a.rand.Uint64N(min(last-first, 5)+1)
	return cmp.Or(oneOf(a, first, first+1, inside, inside, inside, recent, recent, last, last, last+1), 1)
}
