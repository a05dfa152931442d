package explore

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// This file shrinks a failing run to a short script. [script.Shrink] proposes smaller candidates, and the code
// here decides whether a candidate still fails.
//
// Many failures depend on timing or on which node leads, so one run without the failure does not prove that a removed
// step was needed. A candidate therefore gets several attempts with different seeds. Their number, triesPerCandidate,
// starts at 1 and grows when a round of shrinking removes little. Conversely, if the script fails reliably, a candidate
// must fail twice, so that shrinking does not trade a reliable script for a flaky one.
//
// A script is a fixed list of requests and faults. An attempt is a run of its steps with a number n, which selects the
// seeds and one of a few differently seeded clusters.

const (
	// maxScriptAttempts limits the total number of attempts, so that shrinking ends even if the failure is rare.
	maxScriptAttempts = 1200
	// shortScriptSteps is the number of steps at or below which triesPerCandidate is no longer raised.
	shortScriptSteps     = 12
	maxTriesPerCandidate = 4
)

var errAttemptLimit = errors.New("the limit on shrink attempts was reached")

// A scriptShrinker is a shrinker whose best run is a script.
type scriptShrinker struct {
	*shrinker // best is the smallest failing run so far

	runner            *scriptRunner // runs attempts, and caches their outcomes
	bestAttempt       int           // number of the attempt in which the best script failed
	triesPerCandidate int           // attempts for each candidate
	failsReliably     bool          // the best script failed on all clusters, so a candidate must fail on two
}

// shrinkScript converts the best run to a script and shrinks it. If no such script reproduces the failure, the
// best run is unchanged.
func (s *shrinker) shrinkScript(ctx context.Context) error {
	scripts, err := s.switchToScript(ctx)
	if scripts != nil && err == nil {
		err = scripts.shrink(ctx)
	}
	if errors.Is(err, errAttemptLimit) {
		return nil
	}
	return err
}

// switchToScript replaces the best run with a script that reproduces its failure, and returns a shrinker for the
// script. It returns nil if it finds no such script.
func (s *shrinker) switchToScript(ctx context.Context) (*scriptShrinker, error) {
	run, ok := s.convertToScript(s.bestResult, s.best.Failure)
	if !ok {
		return nil, nil //nolint:nilnil // no script
	}
	// Most failures need only the affected stream and a restart. So unless the best run is a script already, try versions
	// of its recording that are cut down to those. The higher n is, the earlier Simplifications puts the restart.
	var attempts []attempt
	for n := range script.SimplifyRounds {
		guesses := [][]script.Step{run.script.Steps}
		if !s.best.IsScript() {
			guesses = run.script.Simplifications(s.bestResult.symptoms[s.best.Failure].stream, n)
		}
		for _, steps := range guesses {
			attempts = append(attempts, attempt{steps: steps, n: n})
		}
	}
	scripts := &scriptShrinker{shrinker: s, runner: newScriptRunner(ctx, s.Setup, run.Start, s.best),
		triesPerCandidate: 1}
	if failed, err := scripts.keepFirstFailing(ctx, attempts, nil); !failed {
		return nil, err
	}
	return scripts, nil
}

// shrink repeats rounds until a short script stops shrinking or triesPerCandidate exceeds its limit. It raises
// triesPerCandidate after a round that removes less than a quarter of a long script.
func (s *scriptShrinker) shrink(ctx context.Context) error {
	for s.triesPerCandidate <= maxTriesPerCandidate {
		before := len(s.best.script.Steps)
		if err := s.shrinkRound(ctx); err != nil {
			return err
		}
		switch left := len(s.best.script.Steps); {
		case left > shortScriptSteps && left > before*3/4:
			s.triesPerCandidate++
		case left == before:
			return nil
		}
	}
	return nil
}

// shrinkRound measures whether the best script fails reliably, simplifies its cluster, and then removes steps.
func (s *scriptShrinker) shrinkRound(ctx context.Context) (err error) {
	s.failsReliably = false
	// At the limit, prefer a short flaky script to a long reliable one.
	if s.triesPerCandidate < maxTriesPerCandidate {
		// Skip the first attempt, which is already known to fail.
		onEachCluster := s.attempts(s.best.script.Steps, 1+clustersPerScript)[1:]
		if s.failsReliably, err = s.failsAlways(ctx, onEachCluster); err != nil {
			return err
		}
	}
	if err := s.simplifyStart(ctx); err != nil {
		return err
	}
	return s.removeSteps(ctx)
}

// removeSteps runs the smaller candidates that [script.Shrink] proposes, and keeps those that still fail.
func (s *scriptShrinker) removeSteps(ctx context.Context) error {
	// tryCandidate returns the steps of the new best script, or nil if the candidate does not fail.
	tryCandidate := func(candidate []script.Step, likelyNext ...[]script.Step) ([]script.Step, error) {
		var ahead []attempt
		for _, steps := range likelyNext {
			ahead = append(ahead, attempt{steps: steps, n: s.bestAttempt})
		}
		if failed, err := s.keepFirstFailing(ctx, s.attempts(candidate, s.triesPerCandidate), ahead); !failed {
			return nil, err
		}
		return s.best.script.Steps, nil
	}
	_, err := script.Shrink(s.best.script.Steps, s.triesPerCandidate, tryCandidate)
	return err
}

// simplifyStart simplifies the cluster that the script starts on. It leaves out the nodes, lock pauses and server
// settings that the failure does not need.
func (s *scriptShrinker) simplifyStart(ctx context.Context) error {
	// Each change reports whether it changed anything. "one" is a single node, and "" the default topology.
	changes := []func(*Start) bool{
		func(s *Start) bool { return replace(&s.Topology, "one") },
		func(s *Start) bool { return s.Topology != "one" && replace(&s.Topology, "") },
		func(s *Start) bool { return replace(&s.LockPauses, "") },
	}
	for _, name := range s.runner.start.Settings {
		changes = append(changes, func(s *Start) bool { s.Settings = without(s.Settings, name); return true })
	}
	for _, change := range changes {
		start := s.runner.start
		other := *s // a copy, which replaces s only if the script still fails
		if !change(&start) || !s.fits(Run{Start: start}) {
			continue
		}
		other.runner = newScriptRunner(ctx, s.Setup, start, s.runner.wanted)
		steps := s.best.script.StepsForTopology(s.layout(start))
		failed, err := other.keepFirstFailing(ctx, s.attempts(steps, s.triesPerCandidate+1), nil)
		if err != nil {
			return err
		}
		if failed {
			*s = other
		}
	}
	return nil
}

// attempts returns n attempts for steps, or only one if the script must fail reliably. They begin with the
// attempt in which the best script failed, where the same nodes are likely to lead.
func (s *scriptShrinker) attempts(steps []script.Step, n int) (all []attempt) {
	if s.failsReliably {
		n = 1
	}
	for i := range n {
		all = append(all, attempt{steps: steps, n: s.bestAttempt + i})
	}
	return all
}

// keepFirstFailing makes the first attempt that reproduces the failure the best run, and reports whether there was
// one. ahead lists attempts that are likely to be needed next, and may be run speculatively.
func (s *scriptShrinker) keepFirstFailing(ctx context.Context, attempts, ahead []attempt) (bool, error) {
	for i, a := range attempts {
		found, err := s.try(ctx, a, append(attempts[i+1:], ahead...))
		failed := found != nil
		if failed && s.failsReliably {
			failed, err = s.failsAlways(ctx, []attempt{{steps: a.steps, n: a.n + 1}})
		}
		if err != nil {
			return false, err
		}
		if failed {
			s.best = *found
			s.bestAttempt = a.n
			return true, nil
		}
	}
	return false, nil
}

// failsAlways reports whether every attempt reproduces the failure.
func (s *scriptShrinker) failsAlways(ctx context.Context, attempts []attempt) (bool, error) {
	for i, a := range attempts {
		if found, err := s.try(ctx, a, attempts[i+1:]); found == nil {
			return false, err
		}
	}
	return true, nil
}

// try runs attempt a, and returns its finding if it reproduces the failure. Meanwhile, spare CPUs run the first
// attempts of ahead.
func (s *scriptShrinker) try(ctx context.Context, a attempt, ahead []attempt) (*Finding, error) {
	if s.tries >= maxScriptAttempts {
		return nil, errAttemptLimit
	}
	s.tries++
	s.report(s.tries, s.best.Run)
	// outcome only returns a function. Calling that function runs the attempt, or returns its cached result.
	result, fresh := s.runner.outcome(ctx, a)
	if !fresh { // cached, so there is no wait to fill with other attempts
		return result()
	}
	var running sync.WaitGroup
	defer running.Wait()
	spareCPUs := runtime.GOMAXPROCS(0) - 1
	for i := range min(len(ahead), script.MaxSpeculativeRuns, spareCPUs) {
		early, _ := s.runner.outcome(ctx, ahead[i])
		running.Go(func() { _, _ = early() }) // the scriptRunner caches the result
	}
	return result()
}
