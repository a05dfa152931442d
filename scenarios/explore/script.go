package explore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/script"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	// clusters is on how many a script is tried, because it may matter which node leads.
	clusters = 3
	// liftTries is how many runs a new script gets to fail.
	liftTries = 9
	// scriptTries ends the shrinking of a script whose failure is rare.
	scriptTries = 1200
)

var errEnoughTries = errors.New("enough tries")

// IsScript reports whether the run is a list of requests and faults, and draws none.
func (r Run) IsScript() bool { return r.script != nil }

// SameScript reports whether two findings are one: their scripts differ only in names, numbers and waits.
func (f Finding) SameScript(o Finding) bool {
	return f.script != nil && o.script != nil && f.Name() == o.Name() && f.script.Shape() == o.script.Shape()
}

// Size counts what a run consists of.
func (r Run) Size() string {
	if r.script != nil {
		return fmt.Sprintf("%d steps", len(r.script.Steps))
	}
	return fmt.Sprintf("%d workloads, %d features, %d settings and %d faults", len(r.Workloads), len(r.Features),
		len(r.Settings), len(r.Steps))
}

// handOverScript leaves out the answers of an earlier run: reading them would change this one.
func handOverScript(harness *simulation.Machine, s *script.Script) error {
	if s == nil {
		return nil
	}
	b, err := json.Marshal(s.Unanswered())
	return cmp.Or(err, harness.Root.Write(guest.ScriptFile, b))
}

// lifted returns the run of a result as a script. Only the workload jetstream records its requests, and only
// some claims judge a script.
func (s Setup) lifted(r Result, f Failure) (Run, bool) {
	run := r.Run
	if run.script != nil || r.history == nil || s.Experiment != "" || f.Claim == raftClaim {
		return run, run.script != nil
	}
	lifted := script.Lift(r.history, respelled(joined(run.Steps), inRun, inPlan), int64(r.began.Sub(r.history.Start)))
	run.Workloads, run.Theme, run.Stage, run.FaultsFor = nil, "", guest.Scripted, Offset(maxFaultsFor)
	run.Variant = simulated.Variant{Topology: run.Topology, Settings: run.Settings}
	return Run{Start: run.Start, script: &lifted}, lifted.Check(s.layout(run.Start)) == nil
}

// A scriptShrinker tries scripts on a few clusters that have one start.
type scriptShrinker struct {
	*shrinker

	start    Start
	players  [clusters]*player
	lucky    int  // the run that failed last; its cluster is tried first
	reliable bool // the best script has failed on all clusters, and a smaller one must too
}

// shrinkScript changes nothing if the script of the best run does not fail.
func (s *shrinker) shrinkScript(ctx context.Context) error {
	scripts, err := s.lift(ctx)
	if scripts == nil || err != nil {
		return err
	}
	for before := math.MaxInt; err == nil && len(s.best.script.Steps) < before; {
		before = len(s.best.script.Steps)
		err = scripts.pass(ctx)
	}
	if errors.Is(err, errEnoughTries) {
		return nil
	}
	return err
}

// lift makes a script the best run, or returns nil.
func (s *shrinker) lift(ctx context.Context) (*scriptShrinker, error) {
	run, ok := s.lifted(s.shown, s.best.Failure)
	if !ok {
		return nil, nil //nolint:nilnil // no script
	}
	scripts := &scriptShrinker{shrinker: s, start: run.Start}
	for _, steps := range run.script.Guesses(s.shown.symptoms[s.best.Failure].stream) {
		// Each further fault adds ways in which leaders and victims can meet.
		tries := min(liftTries, 1+2*len(script.Script{Steps: steps}.Faults()))
		if failed, err := scripts.failsOnce(ctx, steps, tries); failed || err != nil {
			return scripts, err
		}
	}
	return nil, nil //nolint:nilnil // no script
}

func (s *scriptShrinker) pass(ctx context.Context) error {
	if err := s.simplifyStart(ctx); err != nil {
		return err
	}
	_, err := script.Shrink(s.best.script.Steps, func(steps []script.Step) ([]script.Step, error) {
		if failed, err := s.fails(ctx, steps); !failed {
			return nil, err
		}
		return s.best.script.Steps, nil
	})
	return err
}

// simplifyStart leaves out the settings and the nodes that the script does not need.
func (s *scriptShrinker) simplifyStart(ctx context.Context) error {
	changes := []func(*Start) bool{
		func(s *Start) bool { return replace(&s.LockPauses, "") },
		func(s *Start) bool { return s.Topology != "one" && replace(&s.Topology, "") },
		func(s *Start) bool { return replace(&s.Topology, "one") },
	}
	for _, name := range s.start.Settings {
		changes = append(changes, func(s *Start) bool { s.Settings = without(s.Settings, name); return true })
	}
	for _, change := range changes {
		other := scriptShrinker{shrinker: s.shrinker, start: s.start, reliable: s.reliable}
		if !change(&other.start) || !s.fits(Run{Start: other.start}) {
			continue
		}
		failed, err := other.fails(ctx, s.best.script.On(s.layout(other.start)))
		if err != nil {
			return err
		}
		if failed {
			*s = other
		}
	}
	return nil
}

// fails reports whether steps fail as the best run does, and no less reliably. They are then the best.
func (s *scriptShrinker) fails(ctx context.Context, steps []script.Step) (bool, error) {
	const unreliableTries = 2
	if !s.reliable {
		return s.failsOnce(ctx, steps, unreliableTries)
	}
	s.lucky++
	return s.failsAlways(ctx, steps, unreliableTries)
}

func (s *scriptShrinker) failsOnce(ctx context.Context, steps []script.Step, tries int) (bool, error) {
	for n := s.lucky; n < s.lucky+tries; n++ {
		found, err := s.run(ctx, steps, n)
		if err != nil {
			return false, err
		}
		if found != nil {
			s.best, s.lucky = *found, n
			s.reliable, err = s.failsAlways(ctx, steps, clusters)
			return true, err
		}
	}
	return false, nil
}

func (s *scriptShrinker) failsAlways(ctx context.Context, steps []script.Step, tries int) (_ bool, err error) {
	var found *Finding
	for n := range tries {
		if found, err = s.run(ctx, steps, s.lucky+1+n); found == nil {
			return false, err
		}
	}
	s.best = *found
	return true, nil
}

// run makes the n-th run of some steps. It returns nil unless that fails as the best one does.
func (s *scriptShrinker) run(ctx context.Context, steps []script.Step, n int) (found *Finding, err error) {
	if s.tries >= scriptTries {
		return nil, errEnoughTries
	}
	if (script.Script{Steps: steps}).Check(s.layout(s.start)) != nil {
		return nil, nil //nolint:nilerr,nilnil // such steps cannot fail
	}
	p := &s.players[n%clusters]
	if *p == nil {
		start := s.start
		start.Seed += uint64(n % clusters)
		if *p, err = newPlayer(ctx, s.Setup, start, Output{}); err != nil {
			return nil, err
		}
	}
	res, err := (*p).vary(ctx, Run{script: &script.Script{Steps: steps}}, uint64(n+1))
	s.tries++
	s.report(s.tries, s.best.Run)
	if same := res.sameBug(s.best); same != nil {
		found = new(s.Finding(res, *same))
		found.Known = s.best.Known // a signature may need features, which a script lacks
	}
	return found, err
}

// sameBug returns the failure with the known bug of a finding, or else with its cause and no other known bug.
func (r Result) sameBug(f Finding) *Failure {
	same := r.resembling(f)
	if same != nil && r.Known(*same) == "" {
		return same
	}
	return r.find(f.Failure, func(o Failure) bool { return f.Known != "" && r.Known(o) == f.Known })
}
