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
	grayFaultDuration = 20 * time.Second
	grayMaxWriteGap   = 15 * time.Second // the longest allowed pause in writes
	grayMinWrites     = 20               // acknowledged publishes in each phase
)

// GrayScenario returns a gray failure scenario, in which a node is degraded but not down. It runs the phases in order
// and records leader changes during each. It claims that writes continue and that no acknowledged write is lost. what
// describes the faults for the scenario's description, and needs is the backend capability that they require.
func GrayScenario(name, what string, needs cluster.Capability, phases ...FaultPhase) engine.Scenario {
	return engine.Scenario{
		// Seconds is the expected duration, by which the longest scenarios are started first.
		Name: name, Family: "gray-failure", Seconds: 25 + 28*len(phases), Nightly: true,
		Doc:   what + ": no acknowledged write is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle, needs},
		Steps: func(p *engine.Plan) []engine.Step {
			var steps []engine.Step
			if needs == cluster.CapClock { // a node with a wrong clock exits by design, and must be restarted
				steps = append(steps, engine.Supervise())
			}
			for _, ph := range phases {
				steps = append(steps, ph.Steps(watchLeader(ph, grayFaultDuration))...)
			}
			return UnderLoad(traffic.Writers(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, ph := range phases {
				cs = append(cs, WritesContinue(ph.Name+"-write-gap",
					Writes{Window: ph.Window(), MaxGap: grayMaxWriteGap, MinAcked: grayMinWrites}),
					leaderWatched(ph, grayFaultDuration))
			}
			// These minimums, and the operation counts before, during and after the faults, keep a run with too little
			// traffic from passing.
			const minAcked, minKVOps = 300, 100
			cs = append(cs, traffic.NoFalseReady()) // no node reports that it is ready while clients cannot write
			return append(cs, traffic.WriterClaims(r, minAcked, minKVOps,
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}
