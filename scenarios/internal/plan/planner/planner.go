// Package planner draws random steps, and makes failing plans smaller. Exploration, random-faults,
// soak and the key random of an experiment all use it.
//
//	Space ──┬── Sequence: one fault after the other, aimed by role ──┬── []engine.StepSpec ── Shrink
//	        └── Timeline: faults that overlap, on named nodes ───────┘
//
// A definition's traits and kind of target say how it is drawn. A new one needs no change here,
// unless it has a parameter without a default.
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

// A Space is all that a plan may be drawn from.
type Space struct {
	Topology cluster.Topology
	Server   cluster.Kind
	Verbs    []string // names of [faults.Definitions]
	Objects  []Object // that operator actions and roles may aim at
	Apps     []string // the instances of a user's applications

	QuorumLoss bool // faults may hit several nodes at once
	Converge   bool // a sequence waits for convergence after every fault, and not only after some
	NoSystem   bool // no user of the system account can be had

	// The others are for timelines.

	Forming     bool            // the nodes start for the first time meanwhile
	MaxAge      time.Duration   // the least time that any message has left before it expires; 0 for ever
	TimelyAging bool            // a claim says that messages do not expire late
	Threats     [][]string      // for each workload, the verbs that are most likely to break its claims
	Fixed       map[string]Args // parameters that are not drawn, by verb
	Few         []string        // the verbs that timelines use; nil lets each draw some
	Gap         time.Duration   // the mean time between two faults; 0 lets each timeline draw it
	Unlisted    bool            // clients also draw streams and consumers, which may be moved and lose their leaders
	Retires     bool            // peer-remove may take a node out of a cluster of five or more
	Corrupts    bool            // files may be damaged, truncated or removed, whatever the server promises
}

// An Object is a stream or a consumer of the plan.
type Object struct {
	faults.Target
	Replicas int // the fewest that it has at any time; 0 if that is not known
}

// leftOut are the definitions that are never drawn, with the reason.
var leftOut = map[string]string{
	"upgrade":      "only you know the build to upgrade to",
	"push-account": "only you have a JWT to push",
}

// Drawable lists the verbs that some space can draw.
func Drawable() (verbs []string) {
	for _, d := range faults.Definitions() {
		if leftOut[d.Name] == "" {
			verbs = append(verbs, d.Name)
		}
	}
	return verbs
}

// CheckVerbs returns why no space can draw one of the verbs.
func CheckVerbs(verbs []string) error {
	for _, verb := range verbs {
		d, ok := faults.Lookup(verb)
		if !ok {
			return fmt.Errorf("no fault or operator action is called %q; 'chaos list --faults' names them", verb)
		}
		if why := leftOut[d.Name]; why != "" {
			return fmt.Errorf("%s cannot be drawn at random: %s; write it as a step of an experiment", d.Name, why)
		}
	}
	return nil
}

// Check returns why one of the verbs cannot be drawn.
func (s Space) Check() error {
	if err := CheckVerbs(s.Verbs); err != nil {
		return err
	}
	for _, verb := range s.Verbs {
		d, _ := faults.Lookup(verb)
		if why := s.lacks(d); why != "" {
			return fmt.Errorf("%s cannot be drawn: %s", d.Name, why)
		}
	}
	return nil
}

// lacks returns why a definition cannot be drawn, or "".
func (s Space) lacks(d faults.Definition) string {
	if s.Forming && d.Group == operator {
		return "the cluster has not formed yet"
	}
	if why := leftOut[d.Name]; why != "" || len(s.choices(d, 0)) > 0 {
		return why
	}
	if proposed := s.proposals(d, 0); len(proposed) > 0 {
		return s.refuses(d, proposed[0]).Error()
	}
	if d.On == faults.OnNodes && wants[d.Name] == "" {
		if err := s.refuses(d, engine.StepSpec{}); err != nil {
			return err.Error()
		}
	}
	return "the plan has no " + cmp.Or(wants[d.Name], string(d.On), fmt.Sprintf("cluster of %d nodes", d.MinVictims))
}

// Possible lists those of the verbs that can be drawn.
func (s Space) Possible() (verbs []string) {
	for _, d := range s.definitions() {
		verbs = append(verbs, d.Name)
	}
	return verbs
}

// definitions are those of the verbs that can be drawn, in their order.
func (s Space) definitions() (all []faults.Definition) {
	for _, verb := range s.Verbs {
		if d, ok := faults.Lookup(verb); ok && s.lacks(d) == "" {
			all = append(all, d)
		}
	}
	return all
}

// Traits returns those that the engine would record for a step.
func Traits(step engine.StepSpec) (traits history.FaultTraits) {
	d, known := faults.Lookup(step.Verb)
	if !known {
		return 0
	}
	for _, args := range []json.RawMessage{nil, step.Args} { // exploration takes some that the catalogue refuses
		if f, err := d.Make(faults.Call{Target: step.Target, Args: args}); err == nil {
			_, traits = faults.Recorded(f)
		}
	}
	return traits
}

// has reports whether the definition of a step has a trait.
func has(step engine.StepSpec, t faults.Trait) bool {
	d, _ := faults.Lookup(step.Verb)
	return d.Has(t)
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// among returns those of the verbs that are allowed, in their order.
func among(verbs, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(verbs), func(verb string) bool { return !slices.Contains(allowed, verb) })
}
