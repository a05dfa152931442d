// Package everyday has the scenarios in which an ordinary application meets ordinary faults, one at a time. The night
// compares what each fault costs on membershipd and on plain nats-server.
package everyday

import (
	"maps"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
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
	account        = "BUS/" // begins the names of replicas
)

// Scenarios are a short part for every run, and the whole on three and five nodes.
func Scenarios() []engine.Scenario {
	short := scenario("everyday-short", "no fault, and a pause of 2 s", shortPhases)
	short.Seconds = 35
	return []engine.Scenario{short, whole("everyday-three", 3), whole("everyday-five", 5)}
}

func whole(name string, nodes int) engine.Scenario {
	s := scenario(name, "no fault, pauses, a broken link, a kill, a rolling restart and a full disk", allPhases)
	s.Size, s.Seconds, s.Nightly, s.PowerFS = nodes, 330, true, true
	s.Needs = append(s.Needs, cluster.CapPartition, cluster.CapDiskFaults)
	return s
}

func scenario(name, meets string, phases func(nodes []cluster.NodeID) []phase) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "everyday", HealthHz: catalogue.ChartHz, Recovery: recoverWithin,
		Doc: "an application with the defaults of nats.go meets " + meets + ": nothing fails without a fault, and no " +
			"fault needs an operator",
		Needs:          []cluster.Capability{cluster.CapLifecycle},
		Uneven:         account + presenceStream, // each replica expires messages by its own timer, and then evicts others
		Alone:          true,                     // the load of another cluster would count as the cost of a fault
		ServerSettings: stockTimeouts(),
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

// stockTimeouts removes the short ones that other scenarios give to plain nats-server. With those, a pause would
// close its routes, and cost more than it costs its users.
func stockTimeouts() cluster.Settings {
	unset := cluster.Settings{"write_deadline": nil, "ping_interval": nil, "ping_max": nil}
	all := maps.Clone(unset)
	all["cluster"] = unset
	return all
}
