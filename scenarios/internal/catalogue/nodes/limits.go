package nodes

import (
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
	limitFor = 20 * time.Second // longer than an election
)

// Limits are resources that the kernel runs out of: memory, file descriptors, threads.
func Limits() []engine.Scenario {
	return []engine.Scenario{
		limit("oom", "a follower, then the leader, runs out of memory and is killed by the kernel", faults.OOMKill(),
			cluster.CapMemory),
		limit("descriptors", "a follower, then the leader, runs out of file descriptors", faults.OutOfDescriptors(),
			cluster.CapCounts),
		limit("threads", "a follower, then the leader, runs out of threads", faults.OutOfThreads(),
			cluster.CapThreads),
	}
}

func limit(name, what string, fault faults.Constructor, needs cluster.Capability) engine.Scenario {
	phases := []catalogue.FaultPhase{catalogue.Phase("follower-"+name, fault, catalogue.OrdersFollower()),
		catalogue.Phase("leader-"+name, fault, catalogue.OrdersLeader())}
	return engine.Scenario{
		Name: name, Family: "limits", Nightly: true, Seconds: 85,
		Doc:   what + ": no acknowledged write is lost, writes continue, and both nodes recover",
		Needs: []cluster.Capability{cluster.CapLifecycle, needs},
		Steps: func(p *engine.Plan) []engine.Step {
			steps := []engine.Step{engine.Supervise()} // a daemon may exit when it can open no more files
			for _, ph := range phases {
				steps = append(steps, ph.StepsFromInjection(engine.Hold("at the limit", limitFor))...)
			}
			return catalogue.UnderLoad(traffic.Standard(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, ph := range phases {
				cs = append(cs, catalogue.WritesContinue(ph.Name+"-write-gap",
					catalogue.Writes{Window: ph.Window(), MaxGap: catalogue.MaxShortageGap, MinAcked: 20}))
			}
			return append(append(cs, traffic.NoFalseReady()), traffic.StandardClaims(r, traffic.Minimum{Acked: 200, KVOps: 60},
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 20, MinAfter: 20})...)
		},
	}
}
