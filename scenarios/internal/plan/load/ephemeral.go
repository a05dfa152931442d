package load

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// ConsumerName returns the name of o, which must be a durable or ephemeral consumer.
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
		c := &call{Spec: With(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{Clients: 1}), Context: ctx}
		c.Account = o.Account
		stream := c.userStream(o.Stream)
		forApp := ctx.App && stream != nil && stream.StreamConfig.Retention == workload.WorkQueuePolicy
		if !forApp && !slices.ContainsFunc(specs, func(s Spec) bool {
			return s.Do == Consume && s.To == c.To && c.accountName(s.Account) == c.account()
		}) {
			specs = append(slices.Clip(specs), c.Spec)
		}
	}
	return specs
}

// recreatableConsumer returns the spec's consumer if its readers should recreate it when it
// disappears, and otherwise the zero Object. Only ephemeral consumers qualify, and only if no step
// acts on the consumer or replaces its stream, because recreating the consumer would undo that
// step.
func (c *call) recreatableConsumer() workload.Object {
	o := c.consumerOf(*cmp.Or(c.userStream(c.Stream()), &workload.Object{}))
	if o == nil || !isEphemeral(*o) || slices.ContainsFunc(c.Context.Steps, func(s engine.StepSpec) bool {
		d, _ := faults.Lookup(s.Verb)
		return s.Target.Stream == o.Stream && (d.On == faults.OnConsumer && s.Target.Consumer == ConsumerName(*o) ||
			slices.Contains([]string{"delete-stream", "recreate-stream", "restore-stream"}, s.Verb))
	}) {
		return workload.Object{}
	}
	return *o
}
