package load

import (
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
		stream, consumer, _ := strings.Cut(c.To, "/")
		return Load{Clients: clients(&workload.Consume{Stream: stream, Consumer: consumer, Clients: o.Clients,
			Takes: time.Duration(o.Takes), Nak: o.Nak, Term: o.Term, Ignore: o.Ignore,
			Ephemeral: c.renewed().ConsumerConfig})}, nil
	})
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
