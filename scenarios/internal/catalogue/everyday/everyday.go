// Package everyday contains the scenarios in which a typical application, using nats.go's defaults, meets common
// faults one at a time. The nightly run compares the disruption that each fault causes on membershipd and on plain
// nats-server.
//
// A scenario is a series of phases (phases.go), the first of which has no fault. Before each fault, the leaders are
// moved to one node, so that the result does not depend on where they happened to be. Each phase has a claim about
// failed calls and waiting times, and further claims check that no data was lost (claims.go).
package everyday

import (
	"maps"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// The streams and buckets of the application.
const (
	jobs     = "JOBS"
	backlog  = "DOCS"
	settings = "settings"
	presence = "presence"
	leases   = "leases"
	files    = "files"
	tasks    = "TASKS"
	events   = "EVENTS"

	presenceStream = "KV_" + presence
	accountPrefix  = "BUS/" // prefix that qualifies a stream name with its account
)

// Scenarios returns a short scenario for every run, and nightly scenarios with all phases on three and on five
// nodes.
func Scenarios() []engine.Scenario {
	short := scenario("everyday-short", "a 2 s node pause", shortPhases)
	short.Seconds = 35
	return []engine.Scenario{short, fullScenario("everyday-three", 3), fullScenario("everyday-five", 5)}
}

func fullScenario(name string, nodes int) engine.Scenario {
	s := scenario(name, "node pauses, a broken link, a kill, a rolling restart and a full disk", allPhases)
	s.Topology = cluster.Single(nodes, 0)
	s.Seconds = 330
	s.Nightly = true
	s.Cluster.PowerFS = true // the file system that injects disk faults, for the full disk
	s.Needs = append(s.Needs, cluster.CapPartition, cluster.CapDiskFaults)
	return s
}

func scenario(name, faultList string, phases func(nodes []cluster.NodeID) []phase) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "everyday",
		Doc: "an application with default nats.go settings runs without faults, " +
			"then through " + faultList + ": no call fails without a fault, and recovery needs no operator",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		// Run no other scenario at the same time. Its load would be measured as disruption caused by the fault.
		Load:    engine.Exclusive,
		Cluster: engine.Cluster{ServerSettings: defaultTimeouts()},
		Observe: engine.Observe{
			HealthHz:        engine.ChartHz,
			ConvergeTimeout: recoveryTimeout,
			// The replicas of this bucket may differ: each expires messages by its own timer and then evicts different
			// ones.
			UnevenStream: accountPrefix + presenceStream,
		},
		Steps: func(p *engine.Plan) []engine.Step {
			app := &workload.Everyday{Jobs: jobs, Backlog: backlog, Settings: settings, Presence: presence, Leases: leases,
				Files: files, Tasks: tasks, Events: events}
			steps := []engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start")}
			for _, ph := range phases(p.ShuffledNodes()) {
				steps = append(steps, ph.steps(p, app)...)
			}
			return append(steps, untilObjectDeleted(), engine.StopLoad())
		},
		Claims: func(r *engine.Run) []reports.Claim { return claims(r, phases(r.Plan.Nodes())) },
	}
}

// defaultTimeouts returns settings that unset the short timeouts which other scenarios configure for plain
// nats-server. With those, a pause would close its routes and cause more disruption than real users see.
func defaultTimeouts() cluster.Settings {
	unset := cluster.Settings{"write_deadline": nil, "ping_interval": nil, "ping_max": nil}
	all := maps.Clone(unset)
	all["cluster"] = unset
	return all
}
