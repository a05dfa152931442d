// Package planner generates random fault schedules, and shrinks the schedules that fail. It is used
// by exploration, by the random-faults and soak scenarios, and by an experiment's "random" key.
//
// A schedule is a list of [engine.StepSpec]. A step's verb names a fault or an operator action in
// the catalogue of package faults, and its victims are the nodes that it hits. To draw something is
// to pick it at random. A [Space] describes what may be drawn, and generates two kinds of schedule:
//
//   - A sequence ([Space.Sequence]) runs one fault after another. It often targets a role, such
//     as the stream leader, rather than a named node.
//   - A timeline ([Space.Timeline]) gives each fault a start time and named victims, so faults
//     can overlap. It omits combinations that the server does not promise to survive, because the
//     resulting failure would not be a bug. See survive.go.
//
// [Shrink] reduces either kind to a smaller schedule that still fails.
//
// Schedules are reproduced from their seed, so changing the number or order of calls to the random
// number generator changes what an existing seed means.
//
// The planner derives how to draw a verb from the traits and the target kind of its definition. A
// new verb needs no change here unless it has a parameter without a default.
package planner

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// A Space describes the cluster, and the verbs and targets that a schedule may use.
type Space struct {
	Topology cluster.Topology
	Server   cluster.Kind
	Verbs    []string // names of [faults.Definitions]
	Objects  []Object // the streams and consumers that operator actions and roles may target
	Apps     []string // the instance names of the user's applications

	QuorumLoss      bool // faults may hit several nodes at once
	Converge        bool // a sequence waits for convergence after every fault, not just after some
	NoSystemAccount bool // no system account user is available

	// The remaining fields apply to timelines.

	Forming            bool          // the timeline runs while the nodes start for the first time
	MaxAge             time.Duration // the shortest remaining lifetime of any message; 0 if none expires
	NeedsTimelyExpiry  bool          // a claim requires that messages do not expire late
	VerbsByWorkload    [][]string    // for each workload, the verbs that are most likely to break its claims
	OnlyVerbs          []string      // if set, timelines use these verbs instead of a random subset of Verbs
	Gap                time.Duration // the mean time between faults; if 0, each timeline picks its own
	HasUnlistedObjects bool          // clients create streams and consumers that are not in Objects
	MayRemoveNodes     bool          // peer-remove may remove a node from a cluster of five or more
	MayCorruptFiles    bool          // files may be damaged, truncated or removed, whatever the server promises
}

// An Object is a stream or a consumer of the plan.
type Object struct {
	faults.Target
	Replicas int // the lowest replica count that it has during the run; 0 if unknown
}

// neverPicked maps the verbs that cannot be picked at random to the reason.
var neverPicked = map[string]string{
	"upgrade":      "it needs a build to upgrade to",
	"push-account": "it needs a JWT to push",
}

// PickableVerbs returns the verbs that can be picked at random, given a suitable Space.
func PickableVerbs() (verbs []string) {
	for _, d := range faults.Definitions() {
		if neverPicked[d.Name] == "" {
			verbs = append(verbs, d.Name)
		}
	}
	return verbs
}

// CheckVerbs returns an error if a verb is unknown or can never be picked at random.
func CheckVerbs(verbs []string) error {
	for _, verb := range verbs {
		d, ok := faults.Lookup(verb)
		if !ok {
			return fmt.Errorf("no fault or operator action is called %q; 'chaos list --faults' names them", verb)
		}
		if why := neverPicked[d.Name]; why != "" {
			return fmt.Errorf("%s cannot be picked at random: %s; write it as a step of an experiment", d.Name, why)
		}
	}
	return nil
}

// Check returns an error if any of s.Verbs cannot be used in this space.
func (s Space) Check() error {
	if err := CheckVerbs(s.Verbs); err != nil {
		return err
	}
	for _, verb := range s.Verbs {
		d, _ := faults.Lookup(verb)
		if why := s.whyUnusable(d); why != "" {
			return fmt.Errorf("%s cannot be picked at random: %s", d.Name, why)
		}
	}
	return nil
}

// whyUnusable returns the reason why d cannot be used in this space, or "" if it can.
func (s Space) whyUnusable(d faults.Definition) string {
	if s.Forming && d.Group == operatorGroup {
		return "the cluster has not formed yet"
	}
	// Whether a verb is usable is decided with the fixed seed 0. A usable verb returns here with an empty reason.
	if why := neverPicked[d.Name]; why != "" || len(s.validSteps(d, 0)) > 0 {
		return why
	}
	if proposed := s.candidateSteps(d, 0); len(proposed) > 0 {
		return s.validate(d, proposed[0]).Error()
	}
	if d.On == faults.OnNodes && prerequisites[d.Name] == "" {
		if err := s.validate(d, engine.StepSpec{}); err != nil {
			return err.Error()
		}
	}
	// Name the most specific thing that the verb lacks.
	return "the plan has no " + cmp.Or(prerequisites[d.Name], string(d.On),
		fmt.Sprintf("cluster of %d nodes", d.MinVictims))
}

// UsableVerbs returns the subset of s.Verbs that can be used in this space.
func (s Space) UsableVerbs() (verbs []string) {
	for _, d := range s.definitions() {
		verbs = append(verbs, d.Name)
	}
	return verbs
}

// definitions returns the definitions of the usable verbs, in the order of s.Verbs.
func (s Space) definitions() (all []faults.Definition) {
	for _, verb := range s.Verbs {
		if d, ok := faults.Lookup(verb); ok && s.whyUnusable(d) == "" {
			all = append(all, d)
		}
	}
	return all
}

// Traits returns the fault traits that the engine would record for a step.
func Traits(step engine.StepSpec) (traits history.FaultTraits) {
	d, known := faults.Lookup(step.Verb)
	if !known {
		return 0
	}
	// Exploration uses some arguments that the catalogue rejects. In that case the traits for the
	// default arguments remain.
	for _, args := range []json.RawMessage{nil, step.Args} {
		if f, err := d.Make(faults.Call{Target: step.Target, Args: args}); err == nil {
			_, traits = faults.Recorded(f)
		}
	}
	return traits
}

// hasTrait reports whether the definition of the step's verb has the trait.
func hasTrait(step engine.StepSpec, t faults.Trait) bool {
	d, _ := faults.Lookup(step.Verb)
	return d.Has(t)
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

// upTo returns a random duration in [0, d).
func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// intersect returns the verbs that are also in allowed, keeping their order.
func intersect(verbs, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(verbs), func(verb string) bool { return !slices.Contains(allowed, verb) })
}
