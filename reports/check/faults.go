package check

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Faults demands that every fault was measured absent, in force and gone again, and left other
// nodes alone. An operator action must be measured absent before it, and done after it.
type Faults struct {
	Min int `json:"min,omitempty"` // fewer faults are Inconclusive; 0 means 1
	// Noop is for the negative control: no fault was injected on purpose. They are judged like any
	// others, so a pass would mean that the probes see faults that do not exist.
	Noop bool `json:"noop,omitempty"`
	// Names are prefixes of the names of the faults that are judged; empty means all.
	Names []string `json:"names,omitempty"`
}

// Keys of a fault event's Data.
const (
	dataInForce = "in_force" // bool: what the probe measured
	dataForceMS = "force_ms" // milliseconds from decided to in force, measured by the runner
	dataKept    = "kept"     // bool, on in-force: the fault stays to the end of the scenario
)

//	            (not seen)
//	absent -> decided -> in-force -> still-on* -> healing -> healed
//	                        \__ kept: the run ends here

// faultRun is one fault with the first event of each kind; nil for none.
type faultRun struct {
	name                                      string
	absent, decided, inForce, healing, healed *history.Event
	noop, kept, action                        bool

	// Probes that measured something else than the fault should have done.
	thereBefore, notSeen, endedEarly, notGone, onOthers *history.Event

	unprobed string // why the probes prove nothing
}

// Name implements Checker.
func (Faults) Name() string { return "faults" }

func (c Faults) judge(h *history.History) (judgement, error) {
	all := faultRuns(h)
	runs := slices.DeleteFunc(slices.Clone(all), func(f *faultRun) bool { return !hasPrefix(f.name, c.Names) })
	before := newViolation(CodeWasThere, promiseFault,
		"{fault|faults} {was|were} active before {it was|they were} injected")
	absent := newViolation(CodeNotInForce, promiseFault, "{fault|faults} did not take effect")
	heal := newViolation(CodeNotHealed, promiseFault, "{fault|faults} {was|were} still active after healing")
	others := newViolation(CodeOthersAffected, promiseFault, "{fault|faults} affected another node")
	var unprobed error
	for _, f := range runs {
		if c.Noop && !f.noop {
			return judgement{}, inconclusive(CodeNotNoop, "The fault %s was injected; this control needs no-ops.", f.name)
		}
		if why := f.excuse(all); why != "" {
			unprobed = cmp.Or(unprobed, inconclusive(CodeNotDone, "The action %s was not done%s.", f.name, why))
			continue
		}
		if f.unprobed != "" {
			unprobed = cmp.Or(unprobed, inconclusive(CodeNotProbed, "The fault %s was not probed: %s.", f.name, f.unprobed))
		}
		add := func(v *violation, e *history.Event, text string) {
			if e == nil {
				e = &history.Event{}
			}
			v.add(atTime(e.At), "%s%s: %s", f.name, text, orDash(e.Detail))
		}
		if f.thereBefore != nil {
			add(before, f.thereBefore, "")
		}
		switch {
		case f.notSeen != nil:
			add(absent, f.notSeen, "")
		case f.inForce == nil:
			add(absent, nil, ", which no probe measured as active")
		case f.endedEarly != nil:
			add(absent, f.endedEarly, ", which ended while it was held")
		case f.notGone != nil:
			add(heal, f.notGone, "")
		case f.healed == nil && (!f.kept || f.healing != nil):
			add(heal, nil, ", which no probe measured as gone")
		}
		if f.onOthers != nil {
			add(others, f.onOthers, " on "+orDash(strings.Join(f.onOthers.Nodes, ", ")))
		}
	}
	n := len(runs)
	before.total, absent.total, heal.total, others.total = n, n, n, n
	return judgement{
		figures:         faultFigures(runs),
		violations:      []*violation{absent, before, heal, others},
		whyInconclusive: cmp.Or(unprobed, tooFew(CodeNoFaults, n, max(c.Min, 1), "faults are in the record")),
		passReason:      faultsPass(runs),
	}, nil
}

func faultsPass(runs []*faultRun) string {
	were := func(n int, what string) string {
		if n == 1 {
			return "The " + what + " was"
		}
		return fmt.Sprintf("All %d %ss were", n, what)
	}
	var sentences []string
	faults := len(without(runs, func(f *faultRun) bool { return f.action }))
	if faults > 0 {
		sentences = append(sentences,
			were(faults, "fault")+" verified: absent at first, then active, then gone again. No other node was affected.")
	}
	if actions := len(runs) - faults; actions > 0 {
		sentences = append(sentences, were(actions, "operator action")+" seen in the cluster's state.")
	}
	return strings.Join(sentences, " ")
}

// excuse says why an operator action that was not seen tells nothing about the cluster, or "". The server
// may have refused it, or a fault may have kept the cluster from carrying it out.
func (f *faultRun) excuse(all []*faultRun) string {
	missed := f.notSeen
	if !f.action || f.noop || missed == nil {
		return ""
	}
	if missed.Data[history.DataNotDone] != nil {
		return ": " + strings.TrimSuffix(missed.Detail, ".")
	}
	for _, other := range all {
		if !other.action && other.inForce != nil && other.inForce.At < missed.At &&
			(other.healing == nil || other.healing.At+semantics.ActionRecovery > missed.At) {
			return fmt.Sprintf(" during %s, or soon after it: %s", other.name, missed.Detail)
		}
	}
	return ""
}

// faultRuns groups the fault events by name, in the order of their first event.
func faultRuns(h *history.History) []*faultRun {
	var runs []*faultRun
	byName := map[string]*faultRun{}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind != "fault" {
			continue
		}
		f := byName[e.Name]
		if f == nil {
			f = &faultRun{name: e.Name}
			byName[e.Name] = f
			runs = append(runs, f)
		}
		f.enter(e)
	}
	for _, f := range runs {
		f.checkOrder()
	}
	return runs
}

func (f *faultRun) enter(e *history.Event) {
	measured, known := e.Data[dataInForce].(bool)
	if e.Data[history.DataAction] != nil {
		f.action, f.kept = true, true
	}
	switch e.Stage {
	case history.StageAbsent:
		f.absent = cmp.Or(f.absent, e)
		if measured || f.decided != nil {
			f.thereBefore = cmp.Or(f.thereBefore, e)
		}
	case history.StageDecided:
		f.decided = cmp.Or(f.decided, e)
		f.noop = f.decided.Noop
	case history.StageInForce:
		if known && !measured {
			f.notSeen = cmp.Or(f.notSeen, e)
			return
		}
		f.inForce = cmp.Or(f.inForce, e)
		kept, _ := e.Data[dataKept].(bool)
		f.kept = f.kept || kept
	case history.StageStillOn:
		if known && !measured {
			f.endedEarly = cmp.Or(f.endedEarly, e)
		}
	case history.StageHealing:
		f.healing = cmp.Or(f.healing, e)
	case history.StageHealed:
		if measured {
			f.notGone = cmp.Or(f.notGone, e)
			return
		}
		f.healed = cmp.Or(f.healed, e)
	case history.StageNotSeen:
		f.enterMissed(e)
	case history.StageOthers:
		if measured {
			f.onOthers = cmp.Or(f.onOthers, e)
		} else if !known {
			f.unprobed = "the probe of another node has no result"
		}
	default:
		f.unprobed = fmt.Sprintf("%q is not a stage of a fault", e.Stage)
	}
}

// enterMissed enters a probe that never saw the expected state. The stage before tells which state
// that was.
func (f *faultRun) enterMissed(e *history.Event) {
	switch {
	case f.action: // one that finds its effect before is refused
		f.notSeen = cmp.Or(f.notSeen, e)
	case f.decided == nil:
		f.thereBefore = cmp.Or(f.thereBefore, e)
	case f.inForce == nil:
		f.notSeen = cmp.Or(f.notSeen, e)
	case f.healing == nil:
		f.endedEarly = cmp.Or(f.endedEarly, e)
	default:
		f.notGone = cmp.Or(f.notGone, e)
	}
}

// checkOrder checks that the stages fit together.
func (f *faultRun) checkOrder() {
	switch {
	case f.unprobed != "" || f.action && f.notSeen != nil:
	case f.decided == nil:
		f.unprobed = "the record lacks its injection"
	case f.absent == nil:
		f.unprobed = "no probe measured it as absent before"
	case f.inForce != nil && (f.inForce.At < f.decided.At || f.decided.At < f.absent.At),
		f.healed != nil && (f.healing == nil || f.healed.At < f.healing.At),
		f.healing != nil && f.inForce != nil && f.healing.At < f.inForce.At:
		f.unprobed = "its stages are out of order"
	}
}

// faultKind returns a fault's kind from its name: "kill[n2]#3" and "first kill[n2]" are kills.
func faultKind(name string) string {
	kind, _, _ := strings.Cut(name, "[")
	return kind[strings.LastIndex(kind, " ")+1:]
}

// force returns the milliseconds from the injection until the fault was in force.
func (f *faultRun) force() (float64, bool) {
	if f.inForce == nil || f.decided == nil {
		return 0, false
	}
	if ms, ok := f.inForce.Data[dataForceMS].(float64); ok {
		return ms, true
	}
	return float64(f.inForce.At-f.decided.At) / 1e6, true
}

func faultFigures(runs []*faultRun) []Figure {
	var force []float64
	kinds := map[string]int{}
	noops, kept := 0, 0
	for _, f := range runs {
		kinds[faultKind(f.name)]++
		if f.noop {
			noops++
		}
		if f.kept {
			kept++
		}
		if ms, ok := f.force(); ok {
			force = append(force, ms)
		}
	}
	slices.Sort(force)
	figures := []Figure{count("in_force", len(force)), inMillis("force_median", median(force)),
		inMillis("force_max", quantile(force, 1)), count("faults", len(runs)), count("noops", noops),
		count("kept", kept), count("kinds", len(kinds))}
	for _, k := range sortedKeys(kinds) {
		figures = append(figures, count("kind "+k, kinds[k]))
	}
	return figures
}

func (c Faults) corruptions() []Corruption {
	return []Corruption{
		{"drop-fault-in-force", Fail, CodeNotInForce, "an active fault", c.dropStage(history.StageInForce)},
		{"drop-fault-healed", Fail, CodeNotHealed, "a healed fault", c.dropStage(history.StageHealed)},
		{"fault-on-others", Fail, CodeOthersAffected, "a probe of another node", c.measure(history.StageOthers)},
		{"fault-there-before", Fail, CodeWasThere, "a probe before a fault", c.measure(history.StageAbsent)},
	}
}

// has selects the events of one stage of the judged faults.
func (c Faults) has(stage history.Stage) func(e *history.Event) bool {
	return func(e *history.Event) bool {
		return e.Kind == "fault" && e.Stage == stage && hasPrefix(e.Name, c.Names)
	}
}

// dropStage removes one stage of a fault.
func (c Faults) dropStage(stage history.Stage) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		i := pick(rng, h.Events, c.has(stage))
		if i < 0 {
			return ""
		}
		name := h.Events[i].Name
		h.Events = without(h.Events, func(e history.Event) bool { return c.has(stage)(&e) && e.Name == name })
		return fmt.Sprintf("removed the event that %s was %s", name, stage)
	}
}

// measure makes a probe report that the fault is in force.
func (c Faults) measure(stage history.Stage) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		return change(rng, &h.Events, c.has(stage), func(e *history.Event) string {
			e.Data = maps.Clone(e.Data)
			e.Data[dataInForce] = true
			return fmt.Sprintf("made the probe %q of %s report the fault as active", stage, e.Name)
		})
	}
}
