package load

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workload that reads a consumer which the user declared in the plan. The plan names the consumer
// as "STREAM/consumer" in the workload's To field.

// Consume is the name of the workload that reads a consumer of the plan.
const Consume = "consume"

// ConsumeOptions configures the [Consume] workload.
type ConsumeOptions struct {
	Clients int             `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Takes   faults.Duration `json:"takes,omitempty" doc:"the processing time per message, before its ack"`
	Nak     float64         `json:"nak,omitempty" max:"1" doc:"the share of messages that get a nak"`
	Term    float64         `json:"term,omitempty" max:"1" doc:"the share that is terminated"`
	Ignore  float64         `json:"ignore,omitempty" max:"1" doc:"the share that gets no answer"`
	Batch   int             `json:"batch,omitempty" max:"10000" doc:"messages in one pull; default: 64, or 1 with takes"`
	NoWait  bool            `json:"no_wait,omitempty" doc:"each pull returns at once with the messages that are there"`
}

// consume defines the [Consume] workload. It makes no claims (statements that are checked after the run), because
// package promise makes the claims about the plan's consumers, whoever reads them.
func consume() Definition {
	return define(Definition{
		Name: Consume, To: ToConsumer, Traits: ReadOnly | Optional, acceptsUserStream: true,
		Doc: "reads your consumer like an application; it delivers exactly the messages that match its filters",
		// For the coverage report: the parts of NATS that are tested, with the clients and the checker that test each.
		Features: []Feature{
			feature("durable consumers with acks", func(w *workload.PullConsumer) string { return w.Target },
				check.Consumers{}).forKind("pull"),
			feature("durable consumers of any configuration", func(w *workload.Consume) string { return w.Stream },
				check.ConsumerDelivery{}),
		},
	}, ConsumeOptions{Clients: 3}, func(o ConsumeOptions, b *specBuilder) (Load, error) {
		// Rounding to float32 keeps shares that add up to 1 from exceeding it by a rounding error.
		if sum := o.Nak + o.Term + o.Ignore; float32(sum) > 1 {
			return Load{}, fmt.Errorf("nak, term and ignore add up to %.3g, but together must not exceed 1", sum)
		}
		if err := b.checkPulls(o); err != nil {
			return Load{}, err
		}
		stream, consumer, _ := strings.Cut(b.To, "/")
		return Load{Clients: clients(&workload.Consume{Stream: stream, Consumer: consumer, Clients: o.Clients,
			Takes: time.Duration(o.Takes), Nak: o.Nak, Term: o.Term, Ignore: o.Ignore, Batch: o.Batch, NoWait: o.NoWait,
			// nil unless the readers should recreate the consumer when it disappears
			Ephemeral: b.recreatableConsumer().ConsumerConfig})}, nil
	})
}

// pullSettings are the consumer settings that determine which pull requests are valid.
type pullSettings struct {
	DeliverSubject string `json:"deliver_subject"`
	MaxBatch       int    `json:"max_batch"`
}

// checkPulls returns an error if the consumer would reject the pull options, either as the plan
// declares it or after a step has updated it.
func (b *specBuilder) checkPulls(o ConsumeOptions) error {
	var all []pullSettings
	if declared := b.userConsumer(); declared != nil {
		config := declared.ConsumerConfig
		all = append(all, pullSettings{DeliverSubject: config.DeliverSubject, MaxBatch: config.MaxRequestBatch})
	}
	for _, s := range b.Context.Steps {
		if s.Target.Stream+"/"+s.Target.Consumer == b.To && b.accountName(s.Target.Account) == b.account() {
			all = append(all, updatedSettings[pullSettings](s))
		}
	}
	for _, s := range all {
		if s.DeliverSubject != "" && (o.Batch > 0 || o.NoWait) {
			return errors.New("batch and no_wait do not apply to a push consumer: remove them, or remove the " +
				"consumer's deliver_subject")
		}
		if s.MaxBatch > 0 && o.Batch > s.MaxBatch {
			return fmt.Errorf("batch is %d, but the server refuses more than the consumer's max_batch of %d: lower 'batch'",
				o.Batch, s.MaxBatch)
		}
	}
	return nil
}

// WithUserConsumers adapts the [Refusals] workload, whose readers nak, terminate and ignore some messages, to a stream
// with consumers that the user has declared. Each such spec becomes a [Publish] spec, and a [Consume] spec that treats
// messages in the same way is appended for each consumer. Deliveries are then checked against the settings of the
// user's consumers. Existing specs keep their indexes.
func WithUserConsumers(specs []Spec, objects []workload.Object) []Spec {
	all := slices.Clone(specs)
	for i, s := range specs {
		for _, o := range objects {
			if s.Do != Refusals || o.ConsumerConfig == nil || o.Stream != s.Stream() {
				continue
			}
			workers := NewSpec(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{
				Clients: decodeLeniently[ClientOptions](s.Args).Clients,
				Nak:     refusalShares.Nak, Term: refusalShares.Term, Ignore: refusalShares.Ignore})
			workers.Account = s.Account
			workers.From = s.From
			all[i].Do = Publish
			all[i].To = o.Stream
			all = append(all, workers)
		}
	}
	return all
}
