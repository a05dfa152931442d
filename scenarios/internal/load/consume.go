package load

import (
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
		stream, consumer, _ := strings.Cut(c.To, "/")
		return Load{Clients: clients(&workload.Consume{Stream: stream, Consumer: consumer, Clients: o.Clients,
			Takes: time.Duration(o.Takes)})}, nil
	})
}
