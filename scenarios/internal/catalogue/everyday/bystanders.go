package everyday

import (
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// Bystanders are clients that are connected to nodes other than the one that a fault hits. There are two kinds:
// work queue clients that never retry a publish (they "ask once"), and pipelines of asynchronous publishes. They
// reveal disruption that retries would hide.
//
// A phase (phases.go) is one fault and the recovery from it. check.Disruption counts the failed calls, disconnects and
// waits of the clients during a phase.

// maxWaitSeconds is the longest wait allowed for a bystander. It is far above a short pause, and far below the 30 s
// after which a worker has missed two heartbeats.
const maxWaitSeconds = 15

// hasBystanders reports whether the run had bystanders. Runs of release 0.6.0 had none, and are recognized by the
// missing [leaderLabel].
func hasBystanders(r *engine.Run) bool { return len(r.Chosen[leaderLabel]) > 0 }

// bystanders returns a checker for each kind of bystander. The keys become the prefixes of the checkers' figures.
func (ph phase) bystanders() map[string]check.Disruption {
	// Bystanders share the main application's limits: each client must succeed again during Settled, the end of the
	// phase, and with None, no call may fail and no connection may end.
	app := ph.disruption()
	once := check.Disruption{Window: app.Window, Settled: app.Settled, None: app.None}
	if ph.keepsLeaders { // the fault is too short to justify a leader change
		once.None = true
		once.MaxWaitSeconds = maxWaitSeconds
	}
	pipeline := once
	once.Clients = []string{workload.OncePrefix}
	pipeline.Clients = []string{workload.PipelinePrefix}
	pipeline.OrderOf = events // the publishes to this stream must also stay in order
	return map[string]check.Disruption{"once": once, "pipeline": pipeline}
}

// bystandersLoseNothing returns the claims about the bystanders' streams. With fewer operations than the minimums, a
// claim is inconclusive.
func bystandersLoseNothing() []reports.Claim {
	return []reports.Claim{
		engine.Claim("tasks-intact",
			"No acknowledged job from the clients that never retry is lost, and no job is redelivered after its ack.",
			check.WorkQueue{Target: tasks, MinAcked: 100, MinHandled: 100}),
		engine.Claim("pipeline-intact", "Every acknowledged asynchronous publish is stored once, at the sequence in its ack.",
			check.StreamAccounting{Target: events, MinAcked: 200}),
	}
}
