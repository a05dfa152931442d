package load

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// ConsumerName is that of an object which is a durable or an ephemeral consumer.
func ConsumerName(o workload.Object) string {
	return cmp.Or(o.ConsumerConfig.Durable, o.ConsumerConfig.Name)
}

func isEphemeral(o workload.Object) bool {
	return o.ConsumerConfig != nil && o.ConsumerConfig.Durable == "" && o.ConsumerConfig.Name != ""
}

// WithReaders appends a reader for each ephemeral consumer that has none: the server would delete it.
// The jobs of a work queue are left to an application.
func WithReaders(specs []Spec, ctx Context) []Spec {
	for _, o := range ctx.Objects {
		if !isEphemeral(o) {
			continue
		}
		c := &call{Spec: With(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{Clients: 1}), Context: ctx}
		c.Account = o.Account
		stream := c.object(o.Stream)
		forApp := ctx.App && stream != nil && stream.StreamConfig.Retention == workload.WorkQueuePolicy
		if !forApp && !slices.ContainsFunc(specs, func(s Spec) bool {
			return s.Do == Consume && s.To == c.To && c.named(s.Account) == c.account()
		}) {
			specs = append(slices.Clip(specs), c.Spec)
		}
	}
	return specs
}

// renewed returns the workload's consumer if its readers create it again once it is gone, or else the
// zero Object. They must not undo what a step does to it.
func (c *call) renewed() workload.Object {
	o := c.consumerOf(*cmp.Or(c.object(c.Stream()), &workload.Object{}))
	if o == nil || !isEphemeral(*o) || slices.ContainsFunc(c.Context.Steps, func(s engine.StepSpec) bool {
		d, _ := faults.Lookup(s.Verb)
		return s.Target.Stream == o.Stream && (d.On == faults.OnConsumer && s.Target.Consumer == ConsumerName(*o) ||
			slices.Contains([]string{"delete-stream", "recreate-stream", "restore-stream"}, s.Verb))
	}) {
		return workload.Object{}
	}
	return *o
}
