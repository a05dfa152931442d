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

// This file lets a scenario run workloads (test clients with the claims that they check) from package load, and defines
// the scenario that runs all of them at once.

// A workloadList is the set of workloads that a scenario runs, in the form in which package load specifies them.
type workloadList []load.Spec

func (l workloadList) make(p *engine.Plan) (load.Set, error) {
	return load.Make(l, load.Context{Kind: p.Kind, Topology: p.Topology})
}

// steps returns steps that start the workloads, run the steps that during returns, and read the data back.
func (l workloadList) steps(p *engine.Plan, during func(load.Set) []engine.Step) []engine.Step {
	set, err := l.make(p)
	if err != nil {
		return failingSteps(err)
	}
	// BeforeFaults runs once the clients have started, Before just before they stop, and After follows the read-back.
	steps := traffic.UnderLoad(set.Clients(), slices.Concat(set.BeforeFaults(), during(set), set.Before())...)
	return append(steps, set.After()...)
}

// failingSteps returns a single step that fails with err, because Scenario.Steps cannot return an error.
func failingSteps(err error) []engine.Step {
	return []engine.Step{engine.Do("choose the workloads", func(context.Context, *engine.Run) error { return err })}
}

func (l workloadList) claims(r *engine.Run) []reports.Claim {
	set, _ := l.make(r.Plan) // steps has reported any error
	return set.Claims(r)
}

// createdNames returns the account-qualified names of the streams that the workloads create or, if consumers is true,
// of their durable consumers.
func (l workloadList) createdNames(r *engine.Run, consumers bool) (names []string) {
	set, _ := l.make(r.Plan) // steps has reported any error
	for _, x := range set {
		for _, name := range x.Creates {
			if strings.Contains(name, "/") == consumers { // a consumer is listed as STREAM/consumer
				names = append(names, cluster.DefaultAccount+"/"+name)
			}
		}
	}
	return names
}

// everyWorkload returns an example of every workload that this kind of server supports.
func everyWorkload(kind cluster.Kind) (all workloadList) {
	for _, d := range load.All() {
		if d.RunsOn(kind) {
			all = append(all, d.Example()...)
		}
	}
	return all
}

// userConsumer returns a stream and a consumer defined as in a user's experiment file, and workloads that use them. The
// Promises derive further clients and claims from their configuration.
func userConsumer(p *engine.Plan) (promise.Promises, load.Set, error) {
	stream, errStream := workload.ReadStream([]byte(`{"name": "PARCELS", "subjects": ["parcel.*"], "num_replicas": 3}`))
	consumer, errConsumer := workload.ReadConsumer([]byte(`{"stream_name": "PARCELS",
		"config": {"durable_name": "tracker", "ack_policy": "explicit", "filter_subject": "parcel.sent"}}`))
	promises := promise.Promises{Objects: []workload.Object{stream, consumer}, Topology: p.Topology,
		Account:   cluster.DefaultAccount,
		Workloads: []load.Spec{{Do: load.Publish, To: "PARCELS"}, {Do: load.Consume, To: "PARCELS/tracker"}}}
	set, err := load.Make(promises.Workloads,
		load.Context{Kind: p.Kind, Topology: p.Topology, Objects: promises.Objects})
	return promises, set, errors.Join(errStream, errConsumer, err)
}

// EveryWorkload returns a scenario that runs all workloads together while a node is stopped and restarted.
func EveryWorkload() engine.Scenario {
	const phase = 15 * time.Second // before and after the fault; some keys and republished jobs need that long
	return engine.Scenario{
		// Exclusive reserves the machine for this cluster, and MinDensity keeps a run from thinning out the traffic.
		Name: "every-workload", Family: "every-workload", Seconds: 120, Nightly: true, Load: engine.Exclusive,
		Doc:     "all workloads run together while a node is stopped and restarted: every workload's claims hold",
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Cluster: engine.Cluster{FirstAdmins: load.Admins()},
		Observe: engine.Observe{MinDensity: 1},
		Steps: func(p *engine.Plan) []engine.Step {
			user, set, err := userConsumer(p)
			if err != nil {
				return failingSteps(err)
			}
			return everyWorkload(p.Kind).steps(p, func(load.Set) []engine.Step {
				return []engine.Step{engine.StartLoad(user.Clients(set.Clients())...),
					engine.Hold("all nodes are healthy", phase),
					engine.Inject("stop", faults.Stop(), faults.MetaFollower()), engine.Hold("one node down", removalDown),
					engine.Heal("stop"), engine.Converge("after the stop"), engine.Hold("all nodes are healthy", phase)}
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			user, set, _ := userConsumer(r.Plan) // Steps has reported any error
			cs := append(everyWorkload(r.Plan.Kind).claims(r), user.Claims(r, set.Claims(r))...)
			// NumberDuplicateIDs makes the IDs unique where several workloads have the same claim.
			return append(load.NumberDuplicateIDs(cs), engine.Converged(r), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 1000, MinBefore: 100, MinDuring: 20, MinAfter: 100}))
		},
	}
}
