package everyday

import (
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// stallSeconds is far above a short pause, and far below the 30 s in which a worker misses two heartbeats.
const stallSeconds = 15

// hasBystanders is false for a run of 0.6.0, which recorded no choice of a leader.
func hasBystanders(r *engine.Run) bool { return len(r.Chosen[leader]) > 0 }

// bystanders measures the clients that ask once, and the pipelines. The keys begin the names of their figures.
func (ph phase) bystanders() map[string]check.Disruption {
	app := ph.disruption()
	once := check.Disruption{Window: app.Window, Settled: app.Settled, None: app.None}
	if ph.riddenOut {
		once.None, once.MaxWaitSeconds = true, stallSeconds
	}
	pipeline := once
	once.Clients = []string{workload.OncePrefix}
	pipeline.Clients, pipeline.OrderOf = []string{workload.PipelinePrefix}, events
	return map[string]check.Disruption{"once": once, "pipeline": pipeline}
}

func bystandersLoseNothing() []reports.Claim {
	return []reports.Claim{
		engine.Claim("tasks-intact", "No job of the clients that ask once is lost, and none is delivered after its ack.",
			check.WorkQueue{Target: tasks, MinAcked: 100, MinHandled: 100}),
		engine.Claim("pipeline-intact", "Every acknowledged asynchronous publish is stored once, at its sequence.",
			check.StreamAccounting{Target: events, MinAcked: 200}),
	}
}
