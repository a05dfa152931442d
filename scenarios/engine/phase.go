package engine

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
)

// FaultPhase is a time in which a fault is in force, or several that overlap.
//
//	inject 1 ── lead ── inject 2 ── hold ── heal 2 ── heal 1 ── gap (── converge)
type FaultPhase struct {
	injections      []injection
	lead, hold, gap time.Duration
	converge        bool
}

type injection struct {
	name  string
	fault faults.Constructor
	on    faults.Selector
}

// Single is a phase of one fault. The next phase begins gap after it was healed.
func Single(name string, fault faults.Constructor, on faults.Selector, hold, gap time.Duration) FaultPhase {
	return FaultPhase{injections: []injection{{name, fault, on}}, hold: hold, gap: gap}
}

// During has inner in force while outer is. It begins lead after outer, and is healed first. Only
// inner's times count.
func During(outer, inner FaultPhase, lead time.Duration) FaultPhase {
	inner.injections, inner.lead = append(append([]injection(nil), outer.injections...), inner.injections...), lead
	return inner
}

// ThenConverge makes the next phase wait until the cluster has converged.
func ThenConverge(p FaultPhase) FaultPhase {
	p.converge = true
	return p
}

// FaultSequence is phases that follow one another.
type FaultSequence []FaultPhase

// Repeat repeats phases n times.
func Repeat(n int, phases ...FaultPhase) FaultSequence {
	var s FaultSequence
	for range n {
		s = append(s, phases...)
	}
	return s
}

// Steps plans the sequence. The names of its faults are NAME-1-FAULT, NAME-2-FAULT and so on, or
// NAME-FAULT in a single phase.
func (s FaultSequence) Steps(name string) []Step {
	if len(s) == 1 {
		return s[0].steps(name)
	}
	var steps []Step
	for i, p := range s {
		steps = append(steps, p.steps(fmt.Sprintf("%s-%d", name, i+1))...)
	}
	return steps
}

func (p FaultPhase) steps(name string) []Step {
	var steps []Step
	for i, in := range p.injections {
		if i > 0 && p.lead > 0 {
			steps = append(steps, Hold("first fault alone", p.lead))
		}
		steps = append(steps, Inject(name+"-"+in.name, in.fault, in.on))
	}
	if p.hold > 0 {
		steps = append(steps, Hold("active", p.hold))
	}
	for i := len(p.injections) - 1; i >= 0; i-- {
		steps = append(steps, Heal(name+"-"+p.injections[i].name))
	}
	if p.gap > 0 {
		steps = append(steps, Hold("no fault", p.gap))
	}
	if p.converge {
		steps = append(steps, Converge("after "+name))
	}
	return steps
}
