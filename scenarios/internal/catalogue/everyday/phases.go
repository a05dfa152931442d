package everyday

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the phases of the everyday scenarios. Each phase sets three marks (named moments in the history):
// NAME before its fault, NAME-settled once the cluster has recovered, and NAME-end once every client has been served
// again. check.Disruption measures failed calls and waits between the first and the last mark.
//
// The application's clients have names that begin with workload.StockPrefix. Bystanders are further clients on the
// nodes that the fault does not hit. engine.Choose records a node under a label, and engine.Chosen refers to it later.

const (
	quietFor = 15 * time.Second
	downFor  = 10 * time.Second // longer than a nats-server election
	cutFor   = 25 * time.Second // working around a broken link takes up to 14 s
	diskFor  = 8 * time.Second

	recoveryTimeout   = time.Minute // nats.go's Consume notices a lost pull request after 30 s
	settleTimeout     = 15 * time.Second
	leaderMoveTimeout = 15 * time.Second
	pollInterval      = 500 * time.Millisecond
)

// noFault is the name of the first phase.
const noFault = "no-fault"

// leaderLabel is the label under which a phase records the node to which all leaders are moved before its fault.
const leaderLabel = "leader"

// phase is one fault and the recovery from it, and is one row in the nightly report's table. Its name is also the
// name of its first mark and of its claim.
type phase struct {
	name, what   string // what describes the fault, such as "a kill"
	faultSteps   []engine.Step
	maxFailed    int             // maximum number of failed calls; 0 means no limit
	keepsLeaders bool            // plain nats-server changes no leader, so bystanders may only be delayed
	victim       faults.Selector // the node to which all leaders are moved first
}

func shortPhases([]cluster.NodeID) []phase { return []phase{noFaultPhase(), shortPause()} }

// allPhases returns the phases of the nightly scenarios. Faults that do not move clients to other nodes come first.
// The full disk comes last, because nats-server does not recover from it.
func allPhases(nodes []cluster.NodeID) []phase {
	return []phase{
		noFaultPhase(), shortPause(), pause(5),
		heldFault("broken-link", "a broken link", faults.CutLinks(), faults.LeaderAndFollower(faults.MetaGroup), cutFor),
		heldFault("kill", "a kill", faults.Kill(), faults.MetaLeader(), downFor),
		shortDisk(), rollingRestart(nodes),
		heldFault("full-disk", "a full disk", faults.DiskFull(), faults.MetaLeader(), diskFor),
	}
}

func noFaultPhase() phase {
	return phase{name: noFault, faultSteps: []engine.Step{engine.Hold("no fault", quietFor)}}
}

// heldFault returns a phase that moves all leaders to the meta leader, injects a fault and heals it after d.
func heldFault(name, what string, fault faults.Constructor, on faults.Selector, d time.Duration) phase {
	return phase{name: name, what: what, victim: faults.MetaLeader(),
		faultSteps: []engine.Step{engine.Inject(name, fault, on), engine.Hold(what, d), engine.Heal(name)}}
}

func pause(seconds int) phase {
	return heldFault(fmt.Sprintf("pause-%ds", seconds), fmt.Sprintf("a pause of %d s", seconds), faults.Pause(),
		engine.Chosen(leaderLabel), time.Duration(seconds)*time.Second)
}

// shortPause returns a 2 s pause of the leader, which should only delay calls. Its limits deliberately ignore
// --failover-after: a daemon that replaces the leader within the pause harms the bystanders, and must fail the
// claim.
func shortPause() phase {
	ph := pause(2)
	ph.maxFailed = 12
	ph.keepsLeaders = true
	return ph
}

// shortDisk returns a phase that leaves less free space than membershipd's reserve, but more than the application
// writes during the phase.
func shortDisk() phase {
	const name = "short-disk"
	steps, err := engine.Compile([]engine.StepSpec{{Verb: "disk-full", Label: name, For: faults.Duration(diskFor),
		Target: faults.TargetOf(faults.MetaLeader()), Args: json.RawMessage(`{"free":"50MB"}`)}})
	if err != nil {
		steps = []engine.Step{engine.Do("plan "+name, func(context.Context, *engine.Run) error { return err })}
	}
	return phase{name: name, what: "a disk with 50 MB left", victim: faults.MetaLeader(), faultSteps: steps}
}

// rollingRestart returns a phase that restarts every node, the leader last. Otherwise chance would decide how often
// the leaders move, and whether a later restart ends a worker's wait.
func rollingRestart(nodes []cluster.NodeID) phase {
	ph := phase{name: "rolling-restart", what: "a rolling restart", victim: faults.Nodes(nodes[len(nodes)-1])}
	for _, id := range nodes {
		name := "restart-" + string(id)
		ph.faultSteps = append(ph.faultSteps, engine.Inject(name, faults.Restart(), faults.Nodes(id)), engine.Heal(name),
			engine.Converge("after the restart of "+string(id)))
	}
	return ph
}

// disruption returns the checker for the application's clients during the phase.
func (ph phase) disruption() check.Disruption {
	return check.Disruption{Clients: []string{workload.StockPrefix}, None: ph.name == noFault, MaxFailed: ph.maxFailed,
		Window: engine.Window(ph.name, ph.name+"-end"), Settled: engine.Window(ph.name+"-settled", ph.name+"-end")}
}

// steps returns all steps of the phase: preparation, fault and recovery. The phase without a fault starts the
// workload.
func (ph phase) steps(p *engine.Plan, app *workload.Everyday) []engine.Step {
	c := ph.disruption()
	var begin []engine.Step
	if ph.name == noFault {
		// Record the presence bucket's configuration, which the claim "presence-intact" needs to tell expiry from loss.
		described := workload.Observe([]workload.Observed{
			{Target: presenceStream, Use: history.Use{Name: presenceStream, Usual: true}}})
		begin = []engine.Step{engine.Mark(c.Window.From), engine.StartLoad(append([]workload.Workload{app}, described...)...)}
	} else {
		begin = []engine.Step{engine.Choose(leaderLabel, ph.victim), gatherLeaders(app, ph.what),
			untilServed(), engine.Mark(c.Window.From)}
	}
	end := []engine.Step{engine.Mark(c.Settled.From), untilServed(), engine.Mark(c.Window.To)}
	if !selfHealing(p) {
		return slices.Concat(begin, ph.faultSteps, []engine.Step{engine.Settle("after "+ph.name, settleTimeout)}, end)
	}
	return slices.Concat(begin, ph.faultSteps, []engine.Step{engine.Converge("after " + ph.name)}, end,
		[]engine.Step{countRepairs(ph.name)})
}

// selfHealing reports whether the server under test promises to recover without an operator.
func selfHealing(p *engine.Plan) bool { return p.Server().Promises(cluster.RepairsStore) }

// gatherLeaders returns a step that moves as many leaders as possible to the chosen node. Otherwise the disruption
// would depend on where the leaders happened to be. A failure to move them is noted in the report, but does not
// stop the run.
func gatherLeaders(app *workload.Everyday, before string) engine.Step {
	return engine.Do("move the leaders to the chosen node", func(ctx context.Context, r *engine.Run) error {
		ids, err := r.Select(ctx, engine.Chosen(leaderLabel))
		if err != nil {
			return err
		}
		if err := app.LeadFrom(ctx, r.Env, ids[0], leaderMoveTimeout); err != nil {
			r.Note("not all leaders and clients have moved", err.Error(), ids...)
			r.NotExamined("The cost of " + before + " on a node that leads everything: a leader or client did not move.")
		}
		return nil
	})
}
