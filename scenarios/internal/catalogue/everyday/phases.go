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

const (
	quietFor = 15 * time.Second
	downFor  = 10 * time.Second // longer than an election of nats-server
	cutFor   = 25 * time.Second // it takes up to 14 s to work around a broken link
	diskFor  = 8 * time.Second

	recoverWithin = time.Minute // Consume misses a lost pull after 30 s
	settleWithin  = 15 * time.Second
	leadWithin    = 15 * time.Second
	lookEvery     = 500 * time.Millisecond
)

// noFault names the first phase.
const noFault = "no-fault"

// leader names the choice of the node that leads everything when a fault begins.
const leader = "leader"

// phase is one row of the night's table. Its name is also that of its first mark, and of its claim.
type phase struct {
	name, what string
	play       []engine.Step
	maxFailed  int             // calls; 0 means no bound
	riddenOut  bool            // plain nats-server moves no leader, so the bystanders only wait
	leads      faults.Selector // see [leader]
}

func shortPhases([]cluster.NodeID) []phase { return []phase{quiet(), shortPause()} }

// allPhases has the faults that move no client first. The full disk is last: nats-server does not return from it.
func allPhases(nodes []cluster.NodeID) []phase {
	return []phase{
		quiet(), shortPause(), pause(5),
		held("broken-link", "a broken link", faults.CutLinks(), faults.LeaderAndFollower(faults.MetaGroup), cutFor),
		held("kill", "a kill", faults.Kill(), faults.MetaLeader(), downFor),
		shortDisk(), rollingRestart(nodes),
		held("full-disk", "a full disk", faults.DiskFull(), faults.MetaLeader(), diskFor),
	}
}

func quiet() phase {
	return phase{name: noFault, play: []engine.Step{engine.Hold("no fault", quietFor)}}
}

func held(name, what string, fault faults.Constructor, on faults.Selector, d time.Duration) phase {
	return phase{name: name, what: what, leads: faults.MetaLeader(),
		play: []engine.Step{engine.Inject(name, fault, on), engine.Hold(what, d), engine.Heal(name)}}
}

func pause(seconds int) phase {
	return held(fmt.Sprintf("pause-%ds", seconds), fmt.Sprintf("a pause of %d s", seconds), faults.Pause(),
		engine.Chosen(leader), time.Duration(seconds)*time.Second)
}

// shortPause only delays the calls. Its demands do not follow --failover-after: a daemon that replaces the leader
// within it harms the bystanders, and must fail.
func shortPause() phase {
	ph := pause(2)
	ph.maxFailed, ph.riddenOut = 12, true
	return ph
}

// shortDisk leaves less than membershipd's reserve, and more than the application writes meanwhile.
func shortDisk() phase {
	const name = "short-disk"
	steps, err := engine.Compile([]engine.StepSpec{{Verb: "disk-full", Label: name, For: faults.Duration(diskFor),
		Target: faults.TargetOf(faults.MetaLeader()), Args: json.RawMessage(`{"free":"50MB"}`)}})
	if err != nil {
		steps = []engine.Step{engine.Do("plan "+name, func(context.Context, *engine.Run) error { return err })}
	}
	return phase{name: name, what: "a disk with 50 MB left", leads: faults.MetaLeader(), play: steps}
}

// rollingRestart ends with the leader. Otherwise chance would decide how often the leaders move, and whether a later
// restart ends the wait of a worker.
func rollingRestart(nodes []cluster.NodeID) phase {
	ph := phase{name: "rolling-restart", what: "a rolling restart", leads: faults.Nodes(nodes[len(nodes)-1])}
	for _, id := range nodes {
		name := "restart-" + string(id)
		ph.play = append(ph.play, engine.Inject(name, faults.Restart(), faults.Nodes(id)), engine.Heal(name),
			engine.Converge("after the restart of "+string(id)))
	}
	return ph
}

// disruption is the checker of the phase.
func (ph phase) disruption() check.Disruption {
	return check.Disruption{Clients: []string{workload.StockPrefix}, None: ph.name == noFault, MaxFailed: ph.maxFailed,
		Window: engine.Window(ph.name, ph.name+"-end"), Settled: engine.Window(ph.name+"-settled", ph.name+"-end")}
}

func (ph phase) steps(p *engine.Plan, app *workload.Everyday) []engine.Step {
	c := ph.disruption()
	var begin []engine.Step
	if ph.name == noFault {
		described := workload.Observe([]workload.Observed{
			{Target: presenceStream, Use: history.Use{Name: presenceStream, Usual: true}}})
		begin = []engine.Step{engine.Mark(c.Window.From), engine.StartLoad(append([]workload.Workload{app}, described...)...)}
	} else {
		begin = []engine.Step{engine.Choose(leader, ph.leads), gatherLeaders(app, ph.what),
			untilServed(), engine.Mark(c.Window.From)}
	}
	end := []engine.Step{engine.Mark(c.Settled.From), untilServed(), engine.Mark(c.Window.To)}
	if !selfHealing(p) {
		return slices.Concat(begin, ph.play, []engine.Step{engine.Settle("after "+ph.name, settleWithin)}, end)
	}
	return slices.Concat(begin, ph.play, []engine.Step{engine.Converge("after " + ph.name)}, end,
		[]engine.Step{countChores(ph.name)})
}

// selfHealing reports whether the program promises to recover without an operator.
func selfHealing(p *engine.Plan) bool { return p.Server().Promises(cluster.RepairsStore) }

// gatherLeaders lets the next victim lead all that it can. Otherwise chance would decide what
// a fault costs.
func gatherLeaders(app *workload.Everyday, before string) engine.Step {
	return engine.Do("move the leaders to the chosen node", func(ctx context.Context, r *engine.Run) error {
		ids, err := r.Select(ctx, engine.Chosen(leader))
		if err != nil {
			return err
		}
		if err := app.LeadFrom(ctx, r.Env, ids[0], leadWithin); err != nil {
			r.Note("not all leaders and clients have moved", err.Error(), ids...)
			r.NotExamined("The cost of " + before + " on a node that leads everything: a leader or client did not move.")
		}
		return nil
	})
}
