//go:build !wasip1

package explore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
)

const (
	reactWithin = 5 * time.Second // membershipd promises to report trouble within this time
	watchFor    = 3 * time.Second // at least, after that
	// wrongClock is a difference that the other nodes do not tolerate.
	wrongClock = Offset(time.Minute)
)

// reactedTo are the faults for which [Run.reactions] knows the answers.
var reactedTo = []string{Partition, Kill, Pause, ClockJump, ClockBack, DiskFull, WriteError, SyncError}

// drawAlone makes one fault that lasts long enough for its reactions.
func drawAlone(rng *rand.Rand, kinds []string, until time.Duration) []Fault {
	f := drawOne(rng, kinds[rng.IntN(len(kinds))], upTo(rng, time.Second), until)
	f.For = Offset(until) - f.At
	return []Fault{f}
}

// reactions says what the health endpoints must answer during the first fault, until it ends or the next
// one begins. Only then is the state of the cluster known.
func (r Run) reactions() (all []reaction) {
	if len(r.Faults) == 0 || r.Stage == FirstStart {
		return nil
	}
	f := r.Faults[0]
	from, to := time.Duration(f.At), time.Duration(f.At+f.For)
	for _, next := range r.Faults[1:] {
		to = min(to, time.Duration(next.At))
	}
	if to -= slice; to-from < reactWithin+watchFor || !slices.Contains(reactedTo, f.Kind) {
		return nil
	}
	var victim, others []string
	for n := 1; n <= nodes; n++ {
		if name := fmt.Sprintf("n%d", n); n == f.Node {
			victim = []string{name}
		} else {
			others = append(others, name)
		}
	}
	add := func(claim, text, probe, want string, on []string, grace time.Duration) {
		all = append(all, reaction{claim, text, check.HealthCheck{Probe: probe, Want: want, Nodes: on,
			GraceSeconds: grace.Seconds(), MinHz: 0.5}, from, to})
	}
	add("others-take-clients", "While one node fails, /readyz of the others stays 200.", "traffic", check.WantAlways200,
		others, 0)
	if !f.movesClock() || max(f.Ahead, -f.Ahead) > wrongClock {
		add("victim-not-healthy", "A node that fails says so on /healthz.", "ready", check.WantNever200, victim, reactWithin)
		add("victim-takes-no-clients", "A node that fails says so on /readyz.", "traffic", check.WantNever200, victim,
			reactWithin)
	}
	return all
}
