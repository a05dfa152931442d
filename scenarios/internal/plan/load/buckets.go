package load

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workloads on key-value buckets and object stores. Each pairs test clients with claims:
// statements that a checker decides from the run's history. If the plan declares the bucket, its limits may remove keys
// legitimately, so each workload passes that reason on (whyKeysRemoved) to keep the removal from counting as data loss.

// Names of workloads on buckets.
const (
	KeyValue = "key-value"
	Watch    = "watch"
	Objects  = "objects"
)

// maxStaleSeconds is how outdated a value read from a deposed leader may be.
const maxStaleSeconds = 60

// KeyValueOptions configures the [KeyValue] workload.
type KeyValueOptions struct {
	Clients int     `json:"clients,omitempty" max:"5000" doc:"the number of clients"`
	Rate    float64 `json:"rate,omitempty" max:"1000000" doc:"operations per second for each client"`
	Direct  float64 `json:"direct,omitempty" max:"1" doc:"the share of operations that are reads from any replica"`
	Keys    int     `json:"keys,omitempty" max:"1000" doc:"the number of keys; all clients share them"`
}

// registerCheckers returns the checkers that treat each key as a read/write register.
func registerCheckers() []check.Checker {
	return []check.Checker{check.KVLinearizable{}, check.KVDurable{}, check.CASSerialized{}}
}

func keyValue() Definition {
	return define(Definition{
		Name: KeyValue, Former: "kv", To: ToBucket, Default: traffic.OrdersBucket, acceptsUserStream: true,
		Doc: "puts, updates and reads keys; each key is linearizable, and ends with its last acknowledged value",
		Features: []Feature{
			feature("KV put, update and read from the leader", func(w *workload.KV) string { return w.Target },
				registerCheckers()...),
			feature("KV default reads (direct get)", func(w *workload.KV) string { return targetIf(w.Mix.Direct > 0, w.Target) },
				check.StaleReads{}),
		},
		explorationSpecs: []Spec{NewSpec(KeyValue, "", KeyValueOptions{Clients: 2, Keys: 2, Rate: 40}),
			NewSpec(Watch, "", ReaderOptions{Clients: 1})},
	}, KeyValueOptions{Clients: traffic.KVClients, Rate: 20, Keys: traffic.KVKeys}, buildKeyValue)
}

func buildKeyValue(o KeyValueOptions, b *specBuilder) (Load, error) {
	bucket := b.To
	w := &workload.KV{Target: bucket, Clients: o.Clients, Keys: o.Keys, Rate: o.Rate}
	if o.Direct > 0 {
		w.Mix = mixWithDirectGets(o.Direct)
	}
	claims := func(r *engine.Run) []reports.Claim {
		cs := b.keyClaims(r, o.Keys)
		if o.Direct > 0 {
			cs = append(cs, engine.Claim("direct-reads", "A read from any replica returns a value that was written to the key.",
				check.StaleReads{Target: bucket}))
		}
		return cs
	}
	return Load{Clients: clients(w), WriteTarget: bucket, ReadsBack: true, ComparedStreams: b.replicaNames(b.Stream()),
		whyRemoves: b.whyKeysRemoved(), claims: claims}, nil
}

// mixWithDirectGets returns the default mix of operations, scaled down to leave the given share for direct gets.
func mixWithDirectGets(share float64) workload.Mix {
	percent := workload.DefaultMix
	scale := (1 - share) / 100
	return workload.Mix{Put: percent.Put * scale, Create: percent.Create * scale, Update: percent.Update * scale,
		Get: percent.Get * scale, Direct: share}
}

// whyKeysRemoved explains how the user's bucket can remove a key's current value, or returns "".
// The per-key history limit does not count, because it removes only old revisions. [Load.Claims] weakens the claims if
// there is such a reason.
func (b *specBuilder) whyKeysRemoved() string {
	o := b.userStream(b.Stream())
	if o == nil {
		return ""
	}
	config := *o.StreamConfig
	config.MaxMsgsPerSubject = 0
	return workload.Deletes(config)
}

// keyClaims returns the claims that the bucket's keys are linearizable and durable.
func (b *specBuilder) keyClaims(r *engine.Run, keys int) []reports.Claim {
	if b.Context.Exploring {
		return registerClaims("kv", b.To, "key")
	}
	durable := check.KVDurable{Target: b.To, MinKeys: min(keys, traffic.KVKeys), History: workload.KVHistory}
	if o := b.userStream(b.Stream()); o != nil && o.StreamConfig.MaxMsgsPerSubject > 0 {
		durable.History = int(o.StreamConfig.MaxMsgsPerSubject)
	}
	// Take the standard claims for their IDs and text, and adapt their checkers to this bucket.
	durableClaim := traffic.Durable(b.To)
	durableClaim.Spec = check.Of(durable)

	const minOps = 200
	linearizableClaim := traffic.Linearizable(r, b.To, minOps)
	linearizable := decodeLeniently[check.KVLinearizable](linearizableClaim.Spec.Params)
	linearizable.Keys = durable.MinKeys
	linearizableClaim.Spec = check.Of(linearizable)
	return []reports.Claim{linearizableClaim, durableClaim}
}

// registerClaims returns durability and linearizability claims with minimal operation counts, so
// that they are conclusive under any faults. noun is "key" or "setting", for the claims' text.
func registerClaims(id, target, noun string) []reports.Claim {
	return []reports.Claim{
		engine.Claim(id+"-durable", "Each "+noun+" ends with its last acknowledged value.",
			check.KVDurable{Target: target, MinKeys: 1}),
		engine.Claim(id+"-linearizable", "The writes to each "+noun+" are linearizable, and no compare-and-set succeeded "+
			"twice.", check.KVLinearizable{Target: target, Keys: 1, MinOps: 1, StaleSeconds: maxStaleSeconds}),
	}
}

func watch() Definition {
	return define(Definition{
		Name: Watch, To: ToBucket, Default: traffic.OrdersBucket, Traits: ReadOnly | Optional, acceptsUserStream: true,
		Doc: "watches all keys; each watcher receives the revisions in order, up to the last one",
		Features: []Feature{feature("KV watch", func(w *workload.Watcher) string { return w.Target },
			check.Consumers{}).forKind("watch")},
		explorationSpecs: []Spec{NewSpec(KeyValue, "watched", KeyValueOptions{Clients: 1, Keys: 2, Rate: 40}),
			{Do: Watch, To: "watched"}},
	}, ReaderOptions{Clients: traffic.Followers}, func(o ReaderOptions, b *specBuilder) (Load, error) {
		l := Load{Clients: clients(&workload.Watcher{Target: b.To, Clients: o.Clients}), whyRemoves: b.whyKeysRemoved(),
			claims: fixedClaims(b.watchClaim(o.Clients))}
		if writers := b.writers(); len(writers) == 0 || writers[0].Do != KeyValue {
			l.whyUncheckable = "no workload key-value writes to it"
		}
		return l, nil
	})
}

// watchClaim returns the claim about this spec's watchers. The clients of a run's second watch
// workload are named watch2-N, and so on, and the claim must select them by that prefix.
func (b *specBuilder) watchClaim(clients int) reports.Claim {
	claim := traffic.Watched(b.To, clients)
	earlierWatches := slices.DeleteFunc(slices.Clone(b.earlierSpecs()), func(s Spec) bool { return s.Do != Watch })
	if len(earlierWatches) == 0 {
		return claim
	}
	var checker check.Consumers
	_ = json.Unmarshal(claim.Spec.Params, &checker) // Params was encoded from this type
	checker.Clients = []string{fmt.Sprintf("watch%d-", len(earlierWatches)+1)}
	claim.Spec = check.Of(checker)
	return claim
}

// LargeObjects is the name of the workload with objects of several chunks.
const LargeObjects = "large-objects"

// Object sizes for defineObjectStore.
const (
	smallObjectBytes   = 200
	defaultObjectBytes = 0 // the clients' default of several chunks
)

func objects() Definition {
	return defineObjectStore(Definition{Name: Objects,
		Doc: "puts, reads and deletes small objects; deleted objects stay deleted, and the others stay intact",
		Features: []Feature{feature("object store", func(w *workload.Files) string { return w.Target },
			check.KeyRemoval{})}}, smallObjectBytes)
}

// largeObjects is optional because it hits a known bug in plain nats-server, which stores the wrong
// chunks when nats.go resends them after an election.
func largeObjects() Definition {
	return defineObjectStore(Definition{Name: LargeObjects, Traits: Optional,
		Doc: "is like 'objects', with objects of six chunks"}, defaultObjectBytes)
}

// defineObjectStore completes the definition of an object store workload. bytes is the object size,
// or 0 for the default of several chunks.
func defineObjectStore(d Definition, bytes int) Definition {
	d.acceptsUserStream = true
	d.To = ToStore
	d.Default = d.Name
	d.explorationSpecs = []Spec{NewSpec(d.Name, "", ClientOptions{Clients: 1, Rate: 50})}
	return define(d, ClientOptions{Clients: 3, Rate: 3}, func(o ClientOptions, b *specBuilder) (Load, error) {
		return Load{Clients: clients(&workload.Files{Target: b.To, Clients: o.Clients, Rate: o.Rate, Bytes: bytes}),
			WriteTarget: b.To, AfterFaults: b.awaitConfirmed(history.Delete), whyRemoves: b.whyKeysRemoved(),
			claims: fixedClaims(engine.Claim(d.Name+"-intact", "A deleted object never reappears, and every other object is "+
				"read back intact.", check.KeyRemoval{Target: b.To, MinEach: b.minOps(3)}))}, nil
	})
}
