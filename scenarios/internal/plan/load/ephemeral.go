package load

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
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
		// A call resolves the new spec's account and stream against the rest of the plan.
		c := &specBuilder{Spec: NewSpec(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{Clients: 1}), Context: ctx}
		c.Account = o.Account
		stream := c.userStream(o.Stream) // nil unless the plan declares the stream
		forApp := ctx.App && stream != nil && stream.StreamConfig.Retention == workload.WorkQueuePolicy
		if !forApp && !slices.ContainsFunc(specs, func(s Spec) bool {
			return s.Do == Consume && s.To == c.To && c.accountName(s.Account) == c.account()
		}) {
			specs = append(slices.Clip(specs), c.Spec) // Clip: do not write into the caller's array
		}
	}
	return specs
}

// recreatableConsumer returns the spec's consumer if its readers should recreate it when it
// disappears, and otherwise the zero Object. Only ephemeral consumers qualify, and only if no step
// acts on the consumer or replaces its stream, because recreating the consumer would undo that
// step.
func (c *specBuilder) recreatableConsumer() workload.Object {
	// o is nil unless the plan declares the consumer. affectsConsumer is not called in that case.
	o := c.consumerOf(*cmp.Or(c.userStream(c.Stream()), &workload.Object{}))
	affectsConsumer := func(s engine.StepSpec) bool {
		d, _ := faults.Lookup(s.Verb)
		onConsumer := d.On == faults.OnConsumer && s.Target.Consumer == ConsumerName(*o)
		replacesStream := slices.Contains([]string{"delete-stream", "recreate-stream", "restore-stream"}, s.Verb)
		return s.Target.Stream == o.Stream && (onConsumer || replacesStream)
	}
	if o == nil || !isEphemeral(*o) || slices.ContainsFunc(c.Context.Steps, affectsConsumer) {
		return workload.Object{}
	}
	return *o
}
