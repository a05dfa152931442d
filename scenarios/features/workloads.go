package features

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/promise"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// listed is workloads of the list in a scenario.
type listed []load.Spec

func (l listed) make(p *engine.Plan) (load.Set, error) {
	return load.Make(l, load.Context{Kind: p.Kind, Topology: p.Topology})
}

// steps runs the workloads around some steps.
func (l listed) steps(p *engine.Plan, during func(load.Set) []engine.Step) []engine.Step {
	set, err := l.make(p)
	if err != nil {
		return failing(err)
	}
	steps := traffic.UnderLoad(set.Clients(), slices.Concat(set.BeforeFaults(), during(set), set.Before())...)
	return append(steps, set.After()...)
}

func failing(err error) []engine.Step {
	return []engine.Step{engine.Do("choose the workloads", func(context.Context, *engine.Run) error { return err })}
}

func (l listed) claims(r *engine.Run) []reports.Claim {
	set, _ := l.make(r.Plan) // the steps report it
	return set.Claims(r)
}

// created names the workloads' streams, or their durable consumers, as nodes do.
func (l listed) created(r *engine.Run, consumers bool) (names []string) {
	set, _ := l.make(r.Plan)
	for _, x := range set {
		for _, name := range x.Creates {
			if strings.Contains(name, "/") == consumers {
				names = append(names, cluster.DefaultAccount+"/"+name)
			}
		}
	}
	return names
}

// everyWorkload is one of each that runs on a server.
func everyWorkload(kind cluster.Kind) (all listed) {
	for _, d := range load.All() {
		if d.RunsOn(kind) {
			all = append(all, d.Example()...)
		}
	}
	return all
}

// ownConsumer is a stream with a consumer, as a user's file has them, and the workloads that use them.
func ownConsumer(p *engine.Plan) (promise.Promises, load.Set, error) {
	stream, errStream := workload.ReadStream([]byte(`{"name": "PARCELS", "subjects": ["parcel.*"], "num_replicas": 3}`))
	consumer, errConsumer := workload.ReadConsumer([]byte(`{"stream_name": "PARCELS",
		"config": {"durable_name": "tracker", "ack_policy": "explicit", "filter_subject": "parcel.sent"}}`))
	own := promise.Promises{Objects: []workload.Object{stream, consumer}, Topology: p.Topology,
		Account:   cluster.DefaultAccount,
		Workloads: []load.Spec{{Do: load.Publish, To: "PARCELS"}, {Do: load.Consume, To: "PARCELS/tracker"}}}
	set, err := load.Make(own.Workloads, load.Context{Kind: p.Kind, Topology: p.Topology, Objects: own.Objects})
	return own, set, errors.Join(errStream, errConsumer, err)
}

// EveryWorkload runs the whole list of workloads together, while a node stops and starts again.
func EveryWorkload() engine.Scenario {
	const phase = 15 * time.Second // before and after the fault; some keys and repeated jobs take that long
	return engine.Scenario{
		Name: "every-workload", Family: "every-workload", Seconds: 120, Nightly: true, Alone: true, MinDensity: 1,
		Doc:   "all workloads run together while a node is stopped and started again: the claims of each one hold",
		Needs: []cluster.Capability{cluster.CapLifecycle}, FirstAdmins: load.Admins(),
		Steps: func(p *engine.Plan) []engine.Step {
			own, set, err := ownConsumer(p)
			if err != nil {
				return failing(err)
			}
			return everyWorkload(p.Kind).steps(p, func(load.Set) []engine.Step {
				return []engine.Step{engine.StartLoad(own.Clients(set.Clients())...), engine.Hold("all nodes are healthy", phase),
					engine.Inject("stop", faults.Stop(), faults.MetaFollower()), engine.Hold("one node down", removalDown),
					engine.Heal("stop"), engine.Converge("after the stop"), engine.Hold("all nodes are healthy", phase)}
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			own, set, _ := ownConsumer(r.Plan) // the steps report it
			cs := append(everyWorkload(r.Plan.Kind).claims(r), own.Claims(r, set.Claims(r))...)
			return append(load.NumberDuplicateIDs(cs), engine.Converged(r), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 1000, MinBefore: 100, MinDuring: 20, MinAfter: 100}))
		},
	}
}
