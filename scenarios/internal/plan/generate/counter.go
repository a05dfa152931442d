package generate

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var counterKeys = []string{"a.1", "b.1"}

// counterArea covers counter streams, in which a publish adds its Nats-Incr header to the subject's value.
func counterArea() area {
	return area{
		features: []Feature{
			{Name: "counter", Doc: "clients add to counters", Since: v212},
			{Name: "counter_sources", Doc: "a counter is the sum of two others", Since: v212, Needs: []string{"counter"}},
		},
		operations: []operation{{"add", "counter", 25, onStream(isCounter, func(a *actor, ctx context.Context, s stream) {
			var burst []*nats.Msg
			for range oneOf(a, 1, 1, 1, 4) {
				burst = append(burst, increment(s, pickTarget(a, counterKeys), a.rand.IntN(2000)-500))
			}
			a.pipeline(ctx, burst)
		})}},
		setup: createCounters,
		audit: func(ctx context.Context, a *actor) error { // the ack for adding 0 reports the current value
			for _, s := range a.allStreams() {
				for i := 0; isCounter(s) && i < len(counterKeys); i++ {
					_ = a.retry(ctx, func() error {
						_, err := a.publish(ctx, increment(s, counterKeys[i], 0))
						return err
					})
				}
			}
			return nil
		},
	}
}

// isCounter reports whether s is a counter stream that clients increment directly.
func isCounter(s stream) bool { return s.AllowMsgCounter && !isCopy(s) }

func increment(s stream, key string, by int) *nats.Msg {
	return &nats.Msg{Subject: s.Name + "." + key, Header: nats.Header{"Nats-Incr": {fmt.Sprintf("%+d", by)}}}
}

// createCounters creates one counter stream or, with "counter_sources", two and a third that sums them.
func createCounters(ctx context.Context, a *actor) error {
	if !a.enabled("counter") {
		return nil
	}
	draw := func() stream {
		s := a.privateStream("K")
		s.AllowMsgCounter, s.MaxMsgsPerSubject = true, oneOf[int64](a, 0, 1, 5)
		return s
	}
	parts := []stream{draw()}
	if a.enabled("counter_sources") {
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
		a.createWithRetry(ctx, s)
	}
	return ctx.Err()
}
