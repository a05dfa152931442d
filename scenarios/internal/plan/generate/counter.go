package generate

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file is the part of the random workload generator that exercises counter streams. It creates the streams, has
// actors (the generator's clients) increment them during the faults, and reads the final values. Replies are only
// recorded; they are checked after the run.

// counterKeys are the subjects of a stream's counters, after the stream's name.
var counterKeys = []string{"a.1", "b.1"}

// counterArea covers counter streams, in which a publish adds its Nats-Incr header to the subject's value.
func counterArea() area {
	return area{
		features: []Feature{
			{Name: "counter", Doc: "clients add to counters", Since: v212},
			{Name: "counter_sources", Doc: "a counter is the sum of two others", Since: v212, Needs: []string{"counter"}},
		},
		operations: []operation{
			{name: "add", feature: "counter", weight: 25, do: onRandomStream(isCounter, (*actor).addToCounters)},
		},
		setup: createCounters,
		audit: auditCounters,
	}
}

// addToCounters sends one increment or, one time in four, several that are in flight at once.
func (a *actor) addToCounters(ctx context.Context, s stream) {
	var burst []*nats.Msg
	for range oneOf(a, 1, 1, 1, 4) {
		key := pickTarget(a, counterKeys)
		amount := a.rand.IntN(2000) - 500 // a quarter of the increments are negative
		burst = append(burst, increment(s, key, amount))
	}
	a.pipeline(ctx, burst)
}

// auditCounters reads each counter by adding 0 to it, because the ack reports the current value.
func auditCounters(ctx context.Context, a *actor) error {
	for _, s := range a.allStreams() {
		if !isCounter(s) {
			continue
		}
		for _, key := range counterKeys {
			// A failed read is in the history like any reply. Returning its error would mean that the harness failed.
			_ = a.retry(ctx, func() error {
				_, err := a.publish(ctx, increment(s, key, 0))
				return err
			})
		}
	}
	return nil
}

// isCounter reports whether s is a counter stream that clients increment directly.
func isCounter(s stream) bool { return s.AllowMsgCounter && !isCopy(s) }

// increment returns a publish that adds by to the counter key of stream s.
func increment(s stream, key string, by int) *nats.Msg {
	return &nats.Msg{Subject: s.Name + "." + key, Header: nats.Header{"Nats-Incr": {fmt.Sprintf("%+d", by)}}}
}

// createCounters creates one counter stream or, with "counter_sources", two and a third that sums them.
func createCounters(ctx context.Context, a *actor) error {
	if !a.featureEnabled("counter") {
		return nil
	}
	randomCounter := func() stream {
		s := a.privateStream("K") // "K" is a name prefix; the stream is reserved for the operations in this file
		s.AllowMsgCounter = true
		s.MaxMsgsPerSubject = oneOf[int64](a, 0, 1, 5)
		return s
	}
	counters := []stream{randomCounter()}
	if a.featureEnabled("counter_sources") {
		counters = append(counters, randomCounter())
		sum := randomCounter()
		for _, s := range counters {
			sum.Sources = append(sum.Sources, &jetstream.StreamSource{Name: s.Name,
				SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: s.Name + ".>", Destination: sum.Name + ".>"}}})
		}
		sum.Subjects = nil // only its sources write to it
		sum.MaxMsgsPerSubject = 5
		counters = append(counters, sum)
	}
	for _, s := range counters {
		a.createWithRetry(ctx, s)
	}
	return ctx.Err()
}
