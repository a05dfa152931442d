package explore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/acl"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/access"
	"github.com/unibus/unibus/scenarios/workload/sampler"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// A load is a workload that a run can have, with the claims about it. They must hold whatever the
// faults are. A run does the share [simulated.Density] of the rates.
type load struct {
	name     string
	clients  []workload.Workload
	claims   []reports.Claim
	replicas []string      // whose files must agree at the end
	optional bool          // it fails on every build because of a known bug, so it runs only when it is named
	admins   []string      // in the seed file
	outage   time.Duration // that its claims need; 0 for none

	writes string        // a target that must take writes again after the faults; "" for none
	before []engine.Step // before the clients stop
	after  []engine.Step // after everything was read back
	// moreClaims returns those that depend on the run, after it; nil for none.
	moreClaims func() []reports.Claim
	// alone is called while only one node has started again; nil for nothing.
	alone func(context.Context, ...cluster.NodeID) error
}

// loads returns new clients for all workloads that a kind of build can have.
func loads(kind cluster.Kind) []load {
	all := []load{stream(kind), keyValue(), workQueue(), appends(), purges(), objects(), consumers(), mirror(),
		rescale(), recreate(), core(), limits(), largeObjects()}
	if kind == cluster.Membershipd {
		all = append(all, seedFile(), settings(), permissions(), users(), logins(), controlAPI(), health(), expiry(),
			placement())
	}
	return all
}

// Workloads names those that a kind of build can have. The optional ones run only when they are named.
func Workloads(kind cluster.Kind) (usual, optional []string) {
	for _, l := range loads(kind) {
		if l.optional {
			optional = append(optional, l.name)
		} else {
			usual = append(usual, l.name)
		}
	}
	return usual, optional
}

func selectLoads(kind cluster.Kind, names []string) []load {
	return slices.DeleteFunc(loads(kind), func(l load) bool { return !slices.Contains(names, l.name) })
}

// maxStale is how old a value may be that a deposed leader returns, in seconds.
const maxStale = 60

func publishers(stream, subject string, n int) *workload.Streams {
	return &workload.Streams{Target: stream, Subjects: []string{subject + ".>"}, Publishers: n, Rate: 30, PayloadBytes: 64}
}

// aging are the workloads whose messages expire after maxAge.
var aging = []string{"stream", "expiry"}

const maxAge = 30 * time.Minute

func stream(kind cluster.Kind) load {
	const name = traffic.OrdersStream
	orders := publishers(name, "orders", 2)
	if kind == cluster.Membershipd {
		orders.MaxAge = maxAge // plain nats-server expires messages while a clock is wrong
	}
	return load{
		name: "stream", writes: name, replicas: []string{traffic.OrdersReplicas},
		clients: []workload.Workload{orders, &workload.OrderedConsumer{Target: name, Clients: 1},
			&workload.Described{Streams: []string{name}}},
		claims: []reports.Claim{traffic.StreamIntact(1), traffic.Kept(name, true), traffic.Followed(name, 1)},
	}
}

// expiry has messages that outlive a run among others that expire all the time. Plain nats-server
// deletes both while a clock is wrong.
func expiry() load {
	const name = "EXPIRING"
	w := &workload.Aging{Streams: []workload.AgingStream{{Name: name, MaxAge: maxAge, ShortLived: true}}, Messages: 5}
	return load{name: "expiry", clients: []workload.Workload{aged{w}}, replicas: []string{"BUS/" + name}}
}

// aged publishes its messages before the faults begin, and must find all of them at the end.
type aged struct{ *workload.Aging }

func (w aged) Setup(ctx context.Context, e *workload.Env) error {
	if err := w.Aging.Setup(ctx, e); err != nil {
		return err
	}
	return w.Publish(ctx)
}

func (w aged) Drain(ctx context.Context, _ *workload.Env) error {
	left, err := w.Count(ctx, w.Streams[0].Name, readWithin)
	if err == nil && left != w.Messages {
		err = fmt.Errorf("%d of %d messages are left, and none was old enough to expire", left, w.Messages)
	}
	return err
}

// placement creates streams as soon as all nodes are ready. Plain nats-server refuses that for up
// to ten seconds after a route came back.
func placement() load {
	const name, noPeers = "PLACED", "10005" // the code of "no suitable peers for placement"
	create := engine.Do("create a stream each second", func(ctx context.Context, r *engine.Run) error {
		refused, err := 0, r.Env.CreateStreams(ctx, name, time.Second, 4*time.Second)
		r.Rec.Last(func(h *history.History) {
			for _, op := range h.Ops {
				if strings.HasPrefix(op.Target, name) && strings.Contains(op.Err, noPeers) {
					refused++
				}
			}
		})
		r.Measure(name, "", map[string]any{"refused": refused})
		return err
	})
	return load{name: "placement", before: []engine.Step{engine.WaitHealthy(), create}, claims: []reports.Claim{
		engine.Claim("stream-placed", "Once all nodes are ready, a new stream finds its peers within three seconds.",
			check.Measured{Names: []string{name}, Bounds: []check.Bound{check.AtMost("refused", 3)}})}}
}

func keyValue() load {
	const name = traffic.OrdersBucket
	return load{
		name: "kv", writes: name, replicas: []string{traffic.BucketReplicas},
		clients: []workload.Workload{&workload.KV{Target: name, Clients: 2, Keys: 2, Rate: 40},
			&workload.Watcher{Target: name, Clients: 1}},
		claims: append(registers("kv", name, "key"), traffic.Watched(name, 1)),
	}
}

// registers are the claims about keys or settings.
func registers(id, target, noun string) []reports.Claim {
	return []reports.Claim{
		engine.Claim(id+"-durable", "Each "+noun+" ends with its last acknowledged value.",
			check.KVDurable{Target: target, MinKeys: 1}),
		engine.Claim(id+"-linearizable", "The writes to each "+noun+" are linearizable, and no compare-and-set succeeded "+
			"twice.", check.KVLinearizable{Target: target, Keys: 1, MinOps: 1, StaleSeconds: maxStale}),
	}
}

func workQueue() load {
	const name = traffic.JobsStream
	return load{
		name: "work-queue", writes: name,
		clients: []workload.Workload{patient{&workload.WorkQueue{Target: name, Clients: 1, Rate: 30,
			Refusals: workload.Refusals{IgnoreOnce: 0.2, BackOff: []time.Duration{time.Second}, MaxDeliver: 1000}}}},
		claims: []reports.Claim{traffic.Queued(name)},
	}
}

// patient reads a work queue once more if jobs are left. nats-server removes acknowledged ones
// late after a fault, so only a late read can show that one stays.
type patient struct{ *workload.WorkQueue }

func (w patient) Drain(ctx context.Context, e *workload.Env) error {
	err, late := w.WorkQueue.Drain(ctx, e), false
	e.Recorder.Last(func(h *history.History) {
		late = slices.ContainsFunc(h.Items, func(it history.Item) bool { return it.Target == w.Target })
	})
	if err != nil || !late || !await.Sleep(ctx, check.LateRemoval) {
		return err
	}
	return w.WorkQueue.Drain(ctx, e)
}

func appends() load {
	const name = traffic.LedgerStream
	return load{
		name: "appends", writes: name, replicas: []string{"BUS/" + name},
		clients: []workload.Workload{&workload.Appends{Target: name, Clients: 2, Rate: 20}},
		claims:  []reports.Claim{traffic.Appended(name)},
	}
}

func purges() load { return trimmed("purges", &workload.Recent{Target: "RECENT", SameLimit: true}) }

// limits changes how many messages a stream keeps. Each replica applies that at another message.
func limits() load {
	l := trimmed("limits", &workload.Recent{Target: "LIMITED"})
	l.optional = true
	return l
}

func trimmed(name string, w *workload.Recent) load {
	w.MaxMsgs, w.Rate = 8, 15
	accounting := check.StreamAccounting{Target: w.Target, MinAcked: 1, MaxMsgs: w.MaxMsgs}
	return load{name: name, writes: w.Target, clients: []workload.Workload{w}, claims: []reports.Claim{
		engine.Claim(name+"-exact", "Purges and limits remove the oldest messages, and nothing else.", accounting)}}
}

func objects() load { return stored(&workload.Files{Target: "objects", Bytes: 200}) }

// largeObjects have several chunks. nats.go reorders them if it repeats one during an election.
func largeObjects() load {
	l := stored(&workload.Files{Target: "large-objects"})
	l.optional = true
	return l
}

func stored(w *workload.Files) load {
	w.Clients, w.Rate = 1, 50
	return load{name: w.Target, writes: w.Target, clients: []workload.Workload{w}, claims: []reports.Claim{
		engine.Claim(w.Target+"-intact", "A deleted object is never found again, and every other one is read whole.",
			check.KeyRemoval{Target: w.Target})}}
}

func consumers() load {
	const name = "READ"
	return load{name: "consumers", writes: name, clients: []workload.Workload{&workload.Durables{Target: name, Rate: 10}}}
}

func mirror() load {
	const origin, name = "SALES", "SALES_MIRROR"
	return load{
		name: "mirror", writes: origin, replicas: []string{"BUS/" + origin, "BUS/" + name},
		clients: []workload.Workload{publishers(origin, "sales", 1), &workload.Copy{Target: name, Mirror: origin}},
		claims: []reports.Claim{engine.Claim("mirror-complete", "The mirror of a stream ends with the same messages at the "+
			"same sequences.", check.StreamCopy{Target: name, Origins: []string{origin}, Mirror: true, MinMessages: 1})},
	}
}

// rescaling is the workload whose stream has one replica at times.
const rescaling = "rescale"

func rescale() load {
	const name = "RESCALED"
	return load{
		name: rescaling, writes: name,
		clients: []workload.Workload{&workload.Rescaled{Streams: *publishers(name, "rescaled", 1)}},
		claims: []reports.Claim{engine.Claim("rescaled-intact", "No acknowledged message is lost while the number of a "+
			"stream's replicas changes.", check.StreamAccounting{Target: name, MinAcked: 1})},
	}
}

func recreate() load {
	const name, within = "TEMP", time.Minute
	recreation := check.Recreation{Target: name}
	deleted := engine.Do("wait until a stream was read back and deleted", func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, within, "deletion of a stream", func(context.Context) (done bool) {
			r.Rec.Last(func(h *history.History) { done = check.Judge(recreation, h).Verdict != check.Inconclusive })
			return done
		})
	})
	return load{
		name: "recreate", before: []engine.Step{deleted},
		clients: []workload.Workload{&workload.ShortLived{Target: name, Clients: 1, Messages: 3, Rate: 60}},
		claims: []reports.Claim{engine.Claim("streams-start-empty", "A stream that is deleted and created again has none "+
			"of the old messages, and loses none of its own.", recreation)},
	}
}

func core() load {
	return load{
		name: "core", writes: workload.EventSubject,
		clients: []workload.Workload{&workload.Senders{Clients: 3, Rate: 50, Echo: true}},
		claims: []reports.Claim{engine.Claim("core-delivered", "A subscriber receives each of its own messages that the "+
			"server accepted.", check.CoreDelivered{Target: workload.EventSubject, Clients: []string{"send-"}, Echo: true})},
	}
}

func seedFile() load {
	admins := []string{"first-admin", "second-admin"}
	return load{name: "seed-file", admins: admins, clients: []workload.Workload{&access.Seeded{Admin: admins[1]}}}
}

func settings() load {
	// An outage counts only while a write is tried each second.
	mix := workload.Mix{Put: 60, Create: 5, Update: 25, Get: 10}
	return load{
		name: "settings", outage: longFaults, writes: traffic.Settings, replicas: []string{traffic.SettingsReplicas},
		clients: []workload.Workload{&workload.Control{Clients: 3, Keys: 2, Rate: 15, Mix: mix}, &sampler.Health{Hz: 10}},
		claims:  append(registers("control", traffic.Settings, "setting"), traffic.Audited(), traffic.NoFalseReady()),
	}
}

func permissions() load {
	return load{name: "permissions", clients: []workload.Workload{&access.Churn{}}, claims: acl.ChurnClaims()}
}

func controlAPI() load {
	return load{name: "control-api", writes: check.TargetAPI, clients: []workload.Workload{&access.Calls{}},
		claims: []reports.Claim{acl.Linearizable()}}
}

func logins() load {
	w := &access.Logins{Users: 3}
	change := engine.Do("change users", func(ctx context.Context, _ *engine.Run) error {
		return engine.ClusterFailed(w.Change(ctx))
	})
	logIn := engine.Do("log in at every node", func(ctx context.Context, r *engine.Run) error {
		return w.At(ctx, cluster.IDs(r.Cluster)...)
	})
	return load{name: "logins", clients: []workload.Workload{w}, before: []engine.Step{change}, alone: w.At,
		after: []engine.Step{logIn}, claims: []reports.Claim{acl.Enforced("logins-enforced", access.LoginPrefix)}}
}

func users() load {
	const mark = "logins"
	w := &access.Adders{}
	logIn := engine.Do("log in with every key at every node", func(ctx context.Context, r *engine.Run) error {
		return w.Logins(ctx, r.Env)
	})
	return load{
		name: "users", writes: check.TargetUsers, replicas: []string{traffic.UsersReplicas},
		clients: []workload.Workload{w}, after: []engine.Step{engine.Mark(mark), logIn},
		claims: []reports.Claim{engine.Claim("users-intact", "Every confirmed user exists with its one key and logs in. No "+
			"other key does.", check.Users{Prefix: access.AddPrefix, Logins: engine.Window(mark, ""), Nodes: []string{"n1"}})},
	}
}
