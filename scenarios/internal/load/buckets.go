package load

import (
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// Names of workloads on buckets.
const (
	KeyValue = "key-value"
	Watch    = "watch"
)

// maxStale is how old a value may be that a deposed leader returns, in seconds.
const maxStale = 60

// KeyValueOptions are those of [KeyValue].
type KeyValueOptions struct {
	Clients int     `json:"clients,omitempty" max:"200" doc:"the number of clients"`
	Rate    float64 `json:"rate,omitempty" max:"10000" doc:"operations a second and client"`
	Keys    int     `json:"keys,omitempty" max:"1000" doc:"the number of keys; all clients share them"`
}

func registerCheckers() []check.Checker {
	return []check.Checker{check.KVLinearizable{}, check.KVDurable{}, check.CASSerialized{}}
}

func keyValue() Definition {
	return define(Definition{
		Name: KeyValue, Former: "kv", To: ToBucket, Default: traffic.OrdersBucket,
		Doc: "puts, updates and reads keys; each key is linearizable, and ends with its last acknowledged value",
		Features: []Feature{
			feature("KV put, update and read from the leader", func(w *workload.KV) string { return w.Target },
				registerCheckers()...),
		},
		light: []Spec{With(KeyValue, "", KeyValueOptions{Clients: 2, Keys: 2, Rate: 40}),
			With(Watch, "", ReaderOptions{Clients: 1})},
	}, KeyValueOptions{Clients: traffic.KVClients, Rate: 20, Keys: traffic.KVKeys},
		func(o KeyValueOptions, c *call) (Load, error) {
			return Load{Clients: clients(&workload.KV{Target: c.To, Clients: o.Clients, Keys: o.Keys, Rate: o.Rate}),
				Writes: c.To, ReadBack: true, Replicas: c.replicas(c.Stream()),
				claims: func(r *engine.Run) []reports.Claim { return c.keyClaims(r, o.Keys) }}, nil
		})
}

func (c *call) keyClaims(r *engine.Run, keys int) []reports.Claim {
	if c.Context.Brief {
		return registers("kv", c.To, "key")
	}
	durable := check.KVDurable{Target: c.To, MinKeys: min(keys, traffic.KVKeys), History: workload.KVHistory}
	if o := c.object(c.Stream()); o != nil && o.StreamConfig.MaxMsgsPerSubject > 0 {
		durable.History = int(o.StreamConfig.MaxMsgsPerSubject)
	}
	kept := traffic.Durable(c.To)
	kept.Spec = check.Of(durable)
	linear := traffic.Linearizable(r, c.To, 200)
	params := peek[check.KVLinearizable](linear.Spec.Params)
	params.Keys = durable.MinKeys
	linear.Spec = check.Of(params)
	return []reports.Claim{linear, kept}
}

// registers are the claims about keys or settings that hold whatever the faults are.
func registers(id, target, noun string) []reports.Claim {
	return []reports.Claim{
		engine.Claim(id+"-durable", "Each "+noun+" ends with its last acknowledged value.",
			check.KVDurable{Target: target, MinKeys: 1}),
		engine.Claim(id+"-linearizable", "The writes to each "+noun+" are linearizable, and no compare-and-set succeeded "+
			"twice.", check.KVLinearizable{Target: target, Keys: 1, MinOps: 1, StaleSeconds: maxStale}),
	}
}

func watch() Definition {
	return define(Definition{
		Name: Watch, To: ToBucket, Default: traffic.OrdersBucket, Traits: Reads | Optional,
		Doc: "watches all keys; each watcher receives the revisions in order, up to the last one",
		Features: []Feature{feature("KV watch", func(w *workload.Watcher) string { return w.Target },
			check.Consumers{}).of("watch")},
		light: []Spec{With(KeyValue, "watched", KeyValueOptions{Clients: 1, Keys: 2, Rate: 40}), {Do: Watch, To: "watched"}},
	}, ReaderOptions{Clients: traffic.Followers}, func(o ReaderOptions, c *call) (Load, error) {
		return Load{Clients: clients(&workload.Watcher{Target: c.To, Clients: o.Clients}),
			claims: claim(traffic.Watched(c.To, o.Clients))}, nil
	})
}
