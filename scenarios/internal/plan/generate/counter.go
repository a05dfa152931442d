package generate

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var counterKeys = []string{"a.1", "b.1"}

func counterArea() area {
	return area{
		features: []Feature{
			{Name: "counter", Doc: "clients add to counters", Since: v212},
			{Name: "counter_sources", Doc: "a counter is the sum of two others", Since: v212, Needs: []string{"counter"}},
		},
		operations: []operation{{"add", "counter", 25, onStream(isCounter, func(a *actor, ctx context.Context, s stream) {
			var burst []*nats.Msg
			for range among(a, 1, 1, 1, 4) {
				burst = append(burst, increment(s, choose(a, counterKeys), a.rand.IntN(2000)-500))
			}
			a.pipeline(ctx, burst)
		})}},
		setup: createCounters,
		audit: func(ctx context.Context, a *actor) error { // the ack of an increment tells the value
			for _, s := range a.allStreams() {
				for i := 0; isCounter(s) && i < len(counterKeys); i++ {
					_ = a.insist(ctx, func() error {
						_, err := a.publish(ctx, increment(s, counterKeys[i], 0))
						return err
					})
				}
			}
			return nil
		},
	}
}

func isCounter(s stream) bool { return s.AllowMsgCounter && !isCopy(s) }

func increment(s stream, key string, by int) *nats.Msg {
	return &nats.Msg{Subject: s.Name + "." + key, Header: nats.Header{"Nats-Incr": {fmt.Sprintf("%+d", by)}}}
}

func createCounters(ctx context.Context, a *actor) error {
	if !a.on("counter") {
		return nil
	}
	draw := func() stream {
		s := a.ownStream("K")
		s.AllowMsgCounter, s.MaxMsgsPerSubject = true, among[int64](a, 0, 1, 5)
		return s
	}
	parts := []stream{draw()}
	if a.on("counter_sources") {
		parts = append(parts, draw())
		sum := draw()
		for _, s := range parts {
			sum.Sources = append(sum.Sources, &jetstream.StreamSource{Name: s.Name,
				SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: s.Name + ".>", Destination: sum.Name + ".>"}}})
		}
		sum.Subjects, sum.MaxMsgsPerSubject = nil, 5
		parts = append(parts, sum)
	}
	for _, s := range parts {
		a.establish(ctx, s)
	}
	return ctx.Err()
}
