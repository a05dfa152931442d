package generate

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// streams is the area of streams: their options, publishes, reads and administration.
func streams() area {
	return area{
		features: optionFeatures(),
		operations: []operation{
			{name: "publish", weight: 40, do: onStream(stream.plain, func(a *actor, ctx context.Context, s stream) {
				_, _ = a.publish(ctx, a.message(s))
			})},
		},
		setup: func(ctx context.Context, a *actor) error {
			for range a.initial {
				a.establish(ctx, stream{StreamConfig: a.drawStream()})
			}
			return ctx.Err()
		},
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
	err := a.api(ctx, "STREAM.CREATE."+s.Name, encode(s.StreamConfig))
	if err == nil || transient(err) {
		s.first, s.last = max(s.FirstSeq, 1), max(s.FirstSeq, 1)-1
		a.remember(s)
	}
	for _, area := range a.areas {
		if err == nil && area.created != nil {
			area.created(ctx, a, s)
		}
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
