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

	"github.com/unibus/unibus/sut/await"
)

// streams is the area of streams: their options, publishes, reads and administration.
func streams() area {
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

func setUpStreams(ctx context.Context, a *actor) error {
	const many = 8
	n := a.initial
	if a.on("many_streams") {
		n += many
	}
	var filled []stream
	for i := range n {
		c := a.drawStream()
		_ = a.insist(ctx, func() error { return a.createDrawn(ctx, stream{StreamConfig: c}) }) // a limit may refuse it
		a.learn(c.Name, func(s *stream) { s.lasting = i == 0 && n > 1 })
		if s, ok := a.stream(c.Name); ok && s.plain() && i < a.initial && a.uses("prefill") {
			filled = append(filled, s)
		}
	}
	if a.on("blocks") {
		await.Sleep(ctx, inFlight) // until the model is sure that createDrawn has lifted its limit
	}
	for _, s := range filled {
		a.prefill(ctx, s)
	}
	if a.on("no_ack") {
		name := a.newName("S")
		a.establish(ctx, stream{private: true,
			StreamConfig: config{Name: name, Subjects: []string{name + ".>"}, Replicas: a.replicas(), NoAck: true}})
	}
	return a.connectOperator(ctx)
}

// prefill publishes in rounds, and deletes a run of messages after most of them.
func (a *actor) prefill(ctx context.Context, s stream) {
	const round = 15
	for range among(a, 2, 4, 6) {
		messages := make([]*nats.Msg, round)
		for i := range messages {
			messages[i] = a.message(s)
		}
		a.publishAll(ctx, messages)
		if now, ok := a.stream(s.Name); ok && !a.oneIn(3) {
			a.deleteRun(ctx, now, among[uint64](a, 1, 3, 12))
		}
	}
}

// onStream makes an operation of a method that needs a stream.
func onStream(fits func(stream) bool, do func(*actor, context.Context, stream)) func(context.Context, *actor) {
	return func(ctx context.Context, a *actor) {
		if s, ok := a.anyStream(fits); ok {
			do(a, ctx, s)
		}
	}
}

// create remembers the stream unless the server has clearly refused it.
func (a *actor) create(ctx context.Context, s stream) error {
	reconcile(&s.StreamConfig)
	s.first, s.last = max(s.FirstSeq, 1), max(s.FirstSeq, 1)-1
	err := a.api(ctx, "STREAM.CREATE."+s.Name, encode(s.StreamConfig))
	a.concludeCreation(ctx, s, err)
	return err
}

func (a *actor) concludeCreation(ctx context.Context, s stream, err error) {
	if err == nil || errors.Is(err, errNoAnswer) {
		a.remember(s)
	}
	for _, area := range a.areas {
		if err == nil && area.created != nil {
			area.created(ctx, a, s)
		}
	}
}

// createDrawn is create, with small blocks if the run wants them. Only max_bytes at the creation can
// bring those about, so an update may lift that limit again.
func (a *actor) createDrawn(ctx context.Context, s stream) error {
	if !a.on("blocks") || s.Storage != jetstream.FileStorage || s.MaxBytes > 0 {
		return a.create(ctx, s)
	}
	small := s
	small.MaxBytes = smallBlocks
	err := a.create(ctx, small)
	if err == nil && !a.oneIn(4) {
		_ = a.update(ctx, s.StreamConfig)
	}
	return err
}

// establish creates a stream with retries. The run goes on without one that the server refuses.
func (a *actor) establish(ctx context.Context, s stream) {
	if err := a.insist(ctx, func() error { return a.create(ctx, s) }); err != nil {
		a.env.Logger().Info("stream was not created", "stream", s.Name, "err", err)
	}
}

func (a *actor) update(ctx context.Context, c jetstream.StreamConfig) error {
	reconcile(&c)
	err := a.api(ctx, "STREAM.UPDATE."+c.Name, encode(c))
	if err == nil {
		a.learn(c.Name, func(s *stream) { s.StreamConfig = c })
	}
	return err
}

// pattern is a subject with wildcards under which a stream has messages.
func (a *actor) pattern(s stream) string {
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

// subject picks one such as S1.a.2.
func (a *actor) subject(s stream) string {
	if len(s.Subjects) > 0 && a.picksHot() {
		return subjectOf(s, hotKey)
	}
	keys := 2
	if a.on("many_subjects") {
		keys = 100
	}
	key := strconv.Itoa(1 + a.rand.IntN(keys))
	return strings.NewReplacer(">", among(a, "a", "a", "b", "c")+"."+key, "*", key).Replace(a.pattern(s))
}

// filter picks a subject, and mostly puts a wildcard into it.
func (a *actor) filter(s stream) string {
	tokens := strings.Split(a.subject(s), ".")
	last := len(tokens) - 1
	switch at := max(0, last-a.rand.IntN(2)); a.rand.IntN(3) {
	case 0:
		tokens[at] = "*"
	case 1:
		tokens = append(tokens[:at], ">")
	}
	return strings.Join(tokens, ".")
}

// sequence picks one at an end of the stream, inside it, or just outside.
func (a *actor) sequence(s stream) uint64 {
	first, last := min(s.first, s.last), s.last
	inside := first + a.rand.Uint64N(last-first+1)
	recent := last - a.rand.Uint64N(min(last-first, 5)+1)
	return cmp.Or(among(a, first, first+1, inside, inside, inside, recent, recent, last, last, last+1), 1)
}
