package load

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
)

// Consume is the name of the workload that reads a consumer of the plan.
const Consume = "consume"

// ConsumeOptions are those of [Consume].
type ConsumeOptions struct {
	Clients int             `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Takes   faults.Duration `json:"takes,omitempty" doc:"the work on one message, before its ack"`
	Nak     float64         `json:"nak,omitempty" max:"1" doc:"the share of messages that get a nak"`
	Term    float64         `json:"term,omitempty" max:"1" doc:"the share that is terminated"`
	Ignore  float64         `json:"ignore,omitempty" max:"1" doc:"the share that gets no answer"`
	Batch   int             `json:"batch,omitempty" max:"10000" doc:"messages in one pull; default: 64, or 1 with takes"`
	NoWait  bool            `json:"no_wait,omitempty" doc:"each pull returns at once with the messages that are there"`
}

// consume has no claim of its own: package promise judges every consumer, whoever reads it.
func consume() Definition {
	return define(Definition{
		Name: Consume, To: ToConsumer, Traits: Reads | Optional, adopts: true,
		Doc: "reads your consumer as an application does; it delivers every message of its filters, and no others",
		Features: []Feature{
			feature("durable consumers with acks", func(w *workload.PullConsumer) string { return w.Target },
				check.Consumers{}).of("pull"),
			feature("durable consumers of any configuration", func(w *workload.Consume) string { return w.Stream },
				check.ConsumerDelivery{}),
		},
	}, ConsumeOptions{Clients: 3}, func(o ConsumeOptions, c *call) (Load, error) {
		if sum := o.Nak + o.Term + o.Ignore; float32(sum) > 1 {
			return Load{}, fmt.Errorf("nak, term and ignore are shares of the same messages, and add up to %.3g", sum)
		}
		if err := c.checkPulls(o); err != nil {
			return Load{}, err
		}
		stream, consumer, _ := strings.Cut(c.To, "/")
		return Load{Clients: clients(&workload.Consume{Stream: stream, Consumer: consumer, Clients: o.Clients,
			Takes: time.Duration(o.Takes), Nak: o.Nak, Term: o.Term, Ignore: o.Ignore, Batch: o.Batch, NoWait: o.NoWait,
			Ephemeral: c.renewed().ConsumerConfig})}, nil
	})
}

// pullSettings are those of a consumer that decide which pulls it takes.
type pullSettings struct {
	DeliverSubject string `json:"deliver_subject"`
	MaxBatch       int    `json:"max_batch"`
}

// checkPulls refuses options that the consumer does not take, as the plan declares it or a step sets it.
func (c *call) checkPulls(o ConsumeOptions) error {
	var all []pullSettings
	if own := c.consumerOf(*cmp.Or(c.object(c.Stream()), &workload.Object{})); own != nil {
		all = append(all, pullSettings{own.ConsumerConfig.DeliverSubject, own.ConsumerConfig.MaxRequestBatch})
	}
	for _, s := range c.Context.Steps {
		if s.Target.Stream+"/"+s.Target.Consumer == c.To && c.named(s.Target.Account) == c.account() {
			all = append(all, peek[struct{ Set pullSettings }](s.Args).Set)
		}
	}
	for _, s := range all {
		if s.DeliverSubject != "" && (o.Batch > 0 || o.NoWait) {
			return errors.New("batch and no_wait are for pulls, and this is a push consumer: remove them, or its " +
				"deliver_subject")
		}
		if s.MaxBatch > 0 && o.Batch > s.MaxBatch {
			return fmt.Errorf("batch is %d, and the server refuses more than the consumer's max_batch of %d: lower 'batch'",
				o.Batch, s.MaxBatch)
		}
	}
	return nil
}

// WithOwnConsumers returns the specs with publish and consume in place of each refusals whose stream has
// consumers of the user's. Their settings then judge the jobs. All specs keep their indexes.
func WithOwnConsumers(specs []Spec, objects []workload.Object) []Spec {
	all := slices.Clone(specs)
	for i, s := range specs {
		for _, o := range objects {
			if s.Do != Refusals || o.ConsumerConfig == nil || o.Stream != s.Stream() {
				continue
			}
			workers := With(Consume, o.Stream+"/"+ConsumerName(o), ConsumeOptions{
				Clients: peek[ClientOptions](s.Args).Clients, Nak: refused.Nak, Term: refused.Term, Ignore: refused.Ignore})
			workers.Account, workers.From = s.Account, s.From
			all[i].Do, all[i].To = Publish, o.Stream
			all = append(all, workers)
		}
	}
	return all
}
