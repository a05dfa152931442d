package explore

import (
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	reactWithin = 5 * time.Second // membershipd promises to report trouble within this time
	watchFor    = 3 * time.Second // at least, after that
	probeWaits  = time.Second     // for its answer
	// wrongClock is a difference that the other nodes do not tolerate.
	wrongClock = time.Minute
)

// reactions says what the health endpoints must answer during the first fault, until it ends or the next
// one begins. Only then is the state of the cluster known.
func (r Run) reactions(t cluster.Topology) (all []guest.Reaction) {
	if len(r.Steps) == 0 || r.Stage == FirstStart || r.Stage == Lagging {
		return nil
	}
	f := r.Steps[0]
	from, to, args := time.Duration(stepStart(f)), time.Duration(stepEnd(f)), planner.ArgsOf(f)
	for _, next := range r.Steps[1:] {
		to = min(to, time.Duration(stepStart(next)))
	}
	known := hasTreatment(f.Verb, affectsHealth) || f.Verb == "isolate" && args.Link == ""
	to -= timeSlice
	if f.Verb == "pause" {
		to -= probeWaits // the node answers these probes after its pause
	}
	if to-from < reactWithin+watchFor || !known || !isDirect(f) || len(f.Target.Nodes) > 1 {
		return nil
	}
	victim := cluster.Names(f.Target.Nodes)
	others := slices.DeleteFunc(cluster.Names(t.Members()), func(name string) bool { return name == victim[0] })
	add := func(claim, text, probe, want string, on []string, grace time.Duration) {
		all = append(all, guest.Reaction{Claim: claim, Text: text, From: from, To: to,
			Check: check.HealthCheck{Probe: probe, Want: want, Nodes: on, GraceSeconds: grace.Seconds(), MinHz: 0.5}})
	}
	add("others-take-clients", "While one node fails, /readyz of the others stays 200.", "traffic", check.WantAlways200,
		others, 0)
	if args.Offset == 0 || time.Duration(args.Offset) > wrongClock {
		add("victim-not-healthy", "A node that fails says so on /healthz.", "ready", check.WantNever200, victim, reactWithin)
		add("victim-takes-no-clients", "A node that fails says so on /readyz.", "traffic", check.WantNever200, victim,
			reactWithin)
	}
	return all
}
