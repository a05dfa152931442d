package load

import (
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// OrderedConsumer is the name of the workload that follows a stream.
const OrderedConsumer = "ordered-consumer"

func orderedConsumer() Definition {
	return define(Definition{
		Name: OrderedConsumer, To: ToStream, Default: traffic.OrdersStream, Traits: Reads | Optional, adopts: true,
		Doc: "reads a stream with ordered consumers; each receives every message, once and in order",
		Features: []Feature{feature("ordered consumers", func(w *workload.OrderedConsumer) string { return w.Target },
			check.Consumers{}, check.Followed{}).of("ordered")},
		light: []Spec{With(Publish, "FOLLOWED", lightPublishers(1)),
			With(OrderedConsumer, "FOLLOWED", ReaderOptions{Clients: 1})},
	}, ReaderOptions{Clients: traffic.Followers}, func(o ReaderOptions, c *call) (Load, error) {
		if own := c.object(c.To); own != nil && own.StreamConfig.Retention == workload.WorkQueuePolicy {
			return Load{}, errors.New("a work queue takes no ordered consumer: use 'consume', or read a copy of it")
		}
		return Load{Clients: clients(&workload.OrderedConsumer{Target: c.To, Clients: o.Clients}), survives: ownRules,
			claims: func(r *engine.Run) []reports.Claim { return c.followed(r, o.Clients) }}, nil
	})
}

func (c *call) followed(r *engine.Run, followers int) []reports.Claim {
	changed, replaced := disturbance(r, []string{c.To})
	switch {
	case replaced:
		r.NotExamined(fmt.Sprintf("The ordered consumers of %s: %s.", c.To, changed))
		return nil
	case changed == "" && c.regular():
		return []reports.Claim{traffic.Followed(c.To, followers)}
	}
	return []reports.Claim{engine.Claim("ordered-consumer", "The ordered consumers receive every message that the stream "+
		"still has, once and in order.", check.Followed{Target: c.To, MinClients: followers, MinDeliveries: c.least(100)})}
}

// regular reports whether the stream holds exactly what test clients sent to it.
func (c *call) regular() bool {
	writers := c.writers()
	return len(writers) > 0 && slices.Contains([]string{Publish, Fill, Append}, c.all[writers[0]].Do) &&
		!c.Context.App && c.removes() == "" &&
		!slices.ContainsFunc(c.published(), func(p PublishOptions) bool { return p.NoID })
}

// RateOptions are those of workloads with a fixed number of clients.
type RateOptions struct {
	Rate float64 `json:"rate,omitempty" max:"10000" doc:"operations a second and client"`
}

func consumers() Definition {
	return define(Definition{
		Name: "consumers", To: ToStream, Default: "READ",
		Doc: "creates and updates durable consumers; each one that was confirmed still answers at the end",
	}, RateOptions{Rate: 10}, func(o RateOptions, c *call) (Load, error) {
		w := &workload.Durables{Target: c.To, Rate: o.Rate}
		return Load{Clients: clients(w), Writes: c.To, claims: c.readBackClaim("consumers-kept",
			"Every consumer that was created still answers.", check.Measured{Names: []string{w.Name()},
				Needs: []check.Bound{check.AtLeast("created", 1)}, Bounds: []check.Bound{check.AtMost("missing", 0)}})}, nil
	})
}

// readBackClaim is about figures that clients record when they read back. Their Drain fails too, and
// exploration judges that: its findings name the claim that it makes for every workload.
func (c *call) readBackClaim(id, text string, m check.Measured) func(*engine.Run) []reports.Claim {
	if c.Context.Brief {
		return nil
	}
	return claim(engine.Claim(id, text, m))
}
