package disk

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	pastInterval  = 13 * time.Second
	restoreWithin = 75 * time.Second // until clients are served by disks that lost different data

	// longInterval stands for the default of two minutes, to save time.
	// nats-server first syncs a new stream after 15 to 30 seconds, and again 30 seconds later. So all
	// nodes sync while the clients pause, and none in the 13 seconds after that.
	longInterval = "30s"
	allSynced    = 29 * time.Second
)

// PowerFailures lose data that was not synced.
func PowerFailures() []engine.Scenario {
	return []engine.Scenario{powerFailure(), powerFailureControl(), powerFailureOne(), powerFailureOneControl()}
}

// powerFailure cuts the power of all nodes twice: at first all unsynced data is lost, then half of
// it.
func powerFailure() engine.Scenario {
	const kvOps = 100 // that the claims need
	return engine.Scenario{
		Name: "power-failure", Family: "power-failure", Only: cluster.Membershipd, Seconds: 45,
		Cluster: engine.Cluster{PowerFS: true, Sync: "always"},
		Observe: engine.Observe{HealthHz: engine.ChartHz, MinDensity: 1},
		Doc:     "all nodes lose power at the same moment, and with it their unsynced data: no acknowledged write is lost",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail},
		Steps: func(p *engine.Plan) []engine.Step {
			cut := func(name string, keepPercent int) []engine.Step {
				return []engine.Step{
					engine.PowerFail(name, faults.All(), keepPercent), engine.Hold("no power", catalogue.PowerOffFor),
					engine.Heal(name),
					engine.Converge("after " + name), engine.MoreOps(traffic.OpsBetween),
					engine.MoreWrites(traffic.OrdersBucket, kvOps/2), // on slow disks most of them conflict
				}
			}
			return catalogue.UnderLoad(traffic.Standard(p),
				slices.Concat(cut("all-lost", catalogue.KeepNoPages), cut("half-lost", catalogue.KeepHalfOfPages))...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(traffic.StandardClaims(r, traffic.Minimum{Acked: 200, KVOps: kvOps},
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 1, MinAfter: 20}),
				engine.ConsumersAgree(traffic.JobsConsumer))
		},
	}
}

// untilAllHaveSynced lets each stream and its Raft log sync at the same message, with longInterval. If a
// power failure leaves them at different ones, nats-server may reset the stream again and again, and serve
// it no more.
func untilAllHaveSynced() []engine.Step {
	return []engine.Step{engine.PauseLoad(), engine.Hold("until all nodes have synced", allSynced), engine.ResumeLoad()}
}

// powerFailureControl shows what a sync interval costs.
func powerFailureControl() engine.Scenario {
	return engine.Scenario{
		Name: "power-failure-control", Family: "power-failure", Seconds: 65,
		Cluster: engine.Cluster{PowerFS: true, Sync: longInterval},
		Mode:    engine.Mode{NegativeControl: true},
		Observe: engine.Observe{HealthHz: engine.ChartHz},
		Doc: "negative control: when all nodes lose power, plain nats-server, which syncs only at an interval, must " +
			"lose acknowledged messages",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail},
		Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()),
				engine.MoreOps(traffic.OpsBefore),
			}, untilAllHaveSynced(), []engine.Step{
				engine.MoreOps(traffic.OpsBefore),
				engine.PowerFail("power", faults.All(), catalogue.KeepNoPages), engine.Hold("no power", catalogue.PowerOffFor),
				engine.Heal("power"),
				engine.MoreOpsWithin(traffic.OpsBetween, restoreWithin), engine.StopLoad(), // the replicas may never agree again
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				losesMessages(fmt.Sprintf("sync_interval is %s", longInterval)), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 100, MinDuring: 1, MinAfter: 20,
					Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}

// losesMessages is traffic.StreamIntact as a negative control.
func losesMessages(why string) reports.Claim {
	return engine.NegativeControl("stream-intact", fmt.Sprintf("No acknowledged message is lost. (Must fail: %s.)", why),
		check.CodeAckedMissing, check.StreamAccounting{Target: traffic.OrdersStream, MinAcked: 200})
}

// powerFailureOne cuts the power of one node while another one is down. Of three replicas of a
// message, one was never written, one is lost, and the third is outvoted.
//
//	     publish | kill n1 | publish     | n3 loses power, kill n2 | start n1, n3 | publish | start n2
//	n1      x        -          -                  -                     x             x         x
//	n2      x        x          x                  -                     -             -         x
//	n3      x        x     x, not synced         lost                    x             x         x
func powerFailureOne() engine.Scenario {
	return engine.Scenario{
		Name: "power-failure-one", Family: "power-failure", Only: cluster.Membershipd, Nightly: true, Seconds: 75,
		Cluster: engine.Cluster{PowerFS: true, Sync: "always"},
		Doc:     "one node loses power while a second is down, then the third is killed: no acknowledged message is lost",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail},
		Steps: func(p *engine.Plan) []engine.Step {
			ids := p.ShuffledNodes()
			order := victims{faults.Nodes(ids[0]), faults.Nodes(ids[1]), faults.Nodes(ids[2])}
			return append(order.steps(engine.Hold("past one sync interval", pastInterval)), engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(onePowerClaims(r, traffic.StreamIntact(200)), engine.Converged(r),
				engine.ReplicasAgree(traffic.OrdersReplicas))
		},
	}
}

// powerFailureOneControl is powerFailureOne on plain nats-server with a sync interval.
func powerFailureOneControl() engine.Scenario {
	s := powerFailureOne()
	s.Name, s.Only, s.Mode.NegativeControl, s.Cluster.Sync = "power-failure-one-control", "", true, longInterval
	s.Seconds = 90
	s.Doc = "negative control: under the faults of power-failure-one, plain nats-server, which syncs only at an " +
		"interval, must lose acknowledged messages"
	s.Steps = func(*engine.Plan) []engine.Step {
		// The leader goes last, since a new one syncs a snapshot. If that node then lost its power, it would wait
		// for the third one's messages: an outage in place of the loss.
		follower := faults.Follower(traffic.OrdersReplicas)
		order := victims{follower, follower, engine.Chosen("leader")}
		before := append(untilAllHaveSynced(), engine.Choose("leader", faults.Leader(traffic.OrdersReplicas)))
		return append(order.steps(before...),
			engine.Hold("replicas synchronize", 10*time.Second)) // they may never agree again
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		return onePowerClaims(r, losesMessages(fmt.Sprintf("sync_interval is %s", longInterval)))
	}
	return s
}

// victims are the nodes of powerFailureOne, in the order in which they go.
type victims struct{ first, power, third faults.Selector }

func (v victims) steps(wait ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{
		engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()),
		engine.MoreOps(traffic.OpsBefore),
	}, wait, []engine.Step{
		engine.Inject("first-killed", faults.Kill(), v.first), engine.MoreOps(traffic.OpsBefore),
		engine.PowerFail("power", v.power, catalogue.KeepNoPages),
		engine.Inject("third-killed", faults.Kill(), v.third),
		engine.Heal("first-killed"), engine.Heal("power"), engine.MoreOps(traffic.OpsBefore),
		engine.Heal("third-killed"), engine.MoreOps(traffic.OpsBetween), engine.StopLoad(),
	})
}

func onePowerClaims(r *engine.Run, intact reports.Claim) []reports.Claim {
	return []reports.Claim{
		intact, engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 60, MinDuring: 60, MinAfter: 20,
			Drained: []string{traffic.OrdersStream}}),
	}
}
