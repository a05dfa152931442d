package load

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// Names of workloads on streams.
const (
	OrderedConsumer = "ordered-consumer"
	Append          = "append"
	WorkQueue       = "work-queue"
)

// ReaderOptions are those of workloads that only read.
type ReaderOptions struct {
	Clients int `json:"clients,omitempty" max:"200" doc:"the number of clients"`
}

// ClientOptions are those of most workloads that write.
type ClientOptions struct {
	Clients int     `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Rate    float64 `json:"rate,omitempty" max:"10000" doc:"operations a second and client"`
}

func orderedConsumer() Definition {
	return define(Definition{
		Name: OrderedConsumer, To: ToStream, Default: traffic.OrdersStream, Traits: Reads | Optional,
		Doc: "reads a stream with ordered consumers; each receives every message, once and in order",
		Features: []Feature{feature("ordered consumers", func(w *workload.OrderedConsumer) string { return w.Target },
			check.Consumers{}).of("ordered")},
		light: []Spec{With(Publish, "FOLLOWED", lightPublishers(1)), {Do: OrderedConsumer, To: "FOLLOWED"}},
	}, ReaderOptions{Clients: traffic.Followers}, func(o ReaderOptions, c *call) (Load, error) {
		return Load{Clients: clients(&workload.OrderedConsumer{Target: c.To, Clients: o.Clients}),
			claims: claim(traffic.Followed(c.To, o.Clients))}, nil
	})
}

func appends() Definition {
	return define(Definition{
		Name: Append, Former: "appends", To: ToStream, Default: traffic.LedgerStream,
		Doc: "publishes with an expected last sequence; each message is stored right behind that sequence",
		Features: []Feature{feature("publish with an expected last message",
			func(w *workload.Appends) string { return w.Target }, check.Appends{})},
		light: []Spec{With(Append, "", ClientOptions{Clients: 2, Rate: 20})},
	}, ClientOptions{Clients: 3, Rate: 5}, func(o ClientOptions, c *call) (Load, error) {
		return Load{Clients: clients(&workload.Appends{Target: c.To, Clients: o.Clients, Rate: o.Rate}),
			Writes: c.To, Replicas: c.replicas(c.To), claims: claim(traffic.Appended(c.To))}, nil
	})
}

func workQueue() Definition {
	return define(Definition{
		Name: WorkQueue, To: ToStream, Default: traffic.JobsStream,
		Doc: "publishes jobs and works on them; none is lost, and none is delivered after its ack",
	}, ClientOptions{Clients: 3, Rate: 5}, func(o ClientOptions, c *call) (Load, error) {
		return Load{Clients: clients(&workload.WorkQueue{Target: c.To, Clients: o.Clients, Rate: o.Rate}),
			Creates: []string{c.To + "/" + workload.Durable}, Writes: c.To, claims: claim(traffic.Queued(c.To))}, nil
	})
}
