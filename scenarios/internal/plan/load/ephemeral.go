package load

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file keeps the ephemeral consumers that a plan declares alive during a run. nats-server deletes an ephemeral
// consumer that has no reader for a few seconds. So each of them gets a [Consume] workload, a test client that reads
// it, and that client recreates the consumer if it expires anyway, for example during a fault.

// ConsumerName returns the name of o, which must be a consumer and not a stream.
func ConsumerName(o workload.Object) string {
	return cmp.Or(o.ConsumerConfig.Durable, o.ConsumerConfig.Name)
}

func isEphemeral(o workload.Object) bool {
	return o.ConsumerConfig != nil && o.ConsumerConfig.Durable == "" && o.ConsumerConfig.Name != ""
}

// WithReaders appends a [Consume] spec for each ephemeral consumer that has none, because the
// server would delete the consumer as inactive. If the user's application runs, consumers on work
// queues are skipped, so that test clients do not take its jobs.
func WithReaders(specs []Spec, ctx Context) []Spec {
	for _, o := range ctx.Objects {
		if !isEphemeral(o) {
			continue
		}
		reader := NewSpec(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{Clients: 1})
		reader.Account = o.Account
		b := &specBuilder{Spec: reader, Context: ctx}
		stream := b.userStream(o.Stream) // nil unless the plan declares the stream
		hasApplicationJobs := ctx.App && stream != nil && stream.StreamConfig.Retention == workload.WorkQueuePolicy
		hasReader := slices.ContainsFunc(specs, func(s Spec) bool {
			return s.Do == Consume && s.To == reader.To && b.accountName(s.Account) == b.account()
		})
		if !hasApplicationJobs && !hasReader {
			specs = append(slices.Clip(specs), reader) // Clip: do not write into the caller's array
		}
	}
	return specs
}

// recreatableConsumer returns the spec's consumer if its readers should recreate it when it
// disappears, and otherwise the zero Object. Only ephemeral consumers qualify, and only if no step
// acts on the consumer or replaces its stream, because recreating the consumer would undo that
// step.
func (b *specBuilder) recreatableConsumer() workload.Object {
	consumer := b.userConsumer()
	if consumer == nil || !isEphemeral(*consumer) {
		return workload.Object{}
	}
	for _, step := range b.Context.Steps {
		action, _ := faults.Lookup(step.Verb)
		actsOnConsumer := action.On == faults.OnConsumer && step.Target.Consumer == ConsumerName(*consumer)
		replacesStream := slices.Contains([]string{"delete-stream", "recreate-stream", "restore-stream"}, step.Verb)
		if step.Target.Stream == consumer.Stream && (actsOnConsumer || replacesStream) {
			return workload.Object{}
		}
	}
	return *consumer
}
