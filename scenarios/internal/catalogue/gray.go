package catalogue

import (
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	grayFor = 20 * time.Second
	grayGap = 15 // seconds
)

// Gray degrades a node in one way after the other, and records who leads meanwhile.
func Gray(name, what string, needs cluster.Capability, phases ...FaultPhase) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "gray-failure", Seconds: 25 + 28*len(phases), Nightly: true,
		Doc:   what + ": no acknowledged write is lost, and writes go on",
		Needs: []cluster.Capability{cluster.CapLifecycle, needs},
		Steps: func(p *engine.Plan) []engine.Step {
			var steps []engine.Step
			if needs == cluster.CapClock { // a node whose clock is wrong exits by design
				steps = append(steps, engine.Supervise())
			}
			for _, ph := range phases {
				steps = append(steps, ph.Steps(watchLeader(ph, grayFor))...)
			}
			return UnderLoad(traffic.Writers(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, ph := range phases {
				cs = append(cs, WritesGoOn(ph.Name+"-write-gap", ph.Window(), grayGap, 20), leaderWatched(ph, grayFor))
			}
			return append(append(cs, traffic.NoFalseReady()), traffic.WriterClaims(r, 300, 100,
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}
