package experiment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

const (
	defaultFaultDuration = 5 * time.Second
	maxRepeat            = maxFaults
	maxFaults            = 5000 // including repetitions
)

// steps converts the entries of 'faults' to engine steps, and returns the line number of each step. A fault
// without a label gets a generated one. If a labelled fault repeats, its last repetition carries the label.
func (f *File) steps(p *Problems, top cluster.Topology) (steps []engine.StepSpec, lines []int) {
	total, number := 0, 0
	for _, entry := range f.Faults {
		if total += min(max(1, entry.Repeat), maxRepeat); total > maxFaults {
			p.at(entry.Line, "with their repetitions the faults exceed the limit of %d", maxFaults)
			return nil, nil
		}
	}
	for i, entry := range f.Faults {
		step, err := f.step(i, top)
		if err != nil {
			p.at(entry.Line, "%v", err)
			continue
		}
		for remaining := max(1, entry.Repeat); remaining > 0; remaining-- {
			name := "fault"
			if number++; total > 1 {
				name = fmt.Sprintf("fault-%d", number)
			}
			if step.Label = entry.Label; isFault(entry) && (entry.Label == "" || remaining > 1) {
				step.Label = name + "-" + entry.Fault
			}
			steps = append(append(steps, step), f.stepsAfter(i, name)...)
		}
		lines = append(lines, slices.Repeat([]int{entry.Line}, len(steps)-len(lines))...)
	}
	return steps, lines
}

// isFault reports whether entry is a fault or an operator action, as opposed to an engine step such as wait.
func isFault(entry Fault) bool {
	_, ok := faults.Lookup(entry.Fault)
	return ok
}

// hasExplicitZeroDuration reports whether the entry says 'for: 0s', as opposed to omitting 'for'.
func (x Fault) hasExplicitZeroDuration() bool { return x.For == 0 && x.own["for"] != nil }

// noteIdleRestart adds a note if a restart has a timed 'then' but no 'for'. A restart seems to be over once the
// node runs again, so it is easy to miss that the default 'for' elapses first.
func (f *File) noteIdleRestart(*Problems) {
	for i, entry := range f.Faults {
		timed := entry.Then != "" && entry.Then != converged
		if entry.Fault == "restart" && timed && entry.own["for"] == nil && f.healedAt(i) == 0 {
			f.remark("the restart in line %d idles for %v before its 'then' begins; 'for: 0s' leaves that out",
				entry.Line, defaultFaultDuration)
			return
		}
	}
}

// step converts f.Faults[i] to an engine step. The caller sets the label.
func (f *File) step(i int, top cluster.Topology) (s engine.StepSpec, err error) {
	x := f.Faults[i]
	d, _ := faults.Lookup(x.Fault)
	s = engine.StepSpec{Verb: x.Fault, At: (*faults.Duration)(x.At), For: faults.Duration(x.For),
		Between: (*faults.Duration)(x.Between), Args: f.encodeArgs(x.args, d.Params)}
	switch {
	case x.At != nil && (x.Then != "" || x.Repeat > 1):
		return s, errors.New("a fault with 'at' cannot have 'then' or 'repeat'")
	case x.Repeat > maxRepeat:
		return s, fmt.Errorf("repeat is %d, and the limit is %d", x.Repeat, maxRepeat)
	case x.Repeat > 1 && f.healedAt(i) > 0:
		return s, errors.New("a fault that a later step heals cannot have 'repeat'")
	case x.hasExplicitZeroDuration() && slices.Contains([]string{verb.Settle, verb.WaitHealthy, verb.WaitOps}, x.Fault):
		return engine.StepSpec{Verb: verb.Wait, At: s.At, Between: s.Between}, nil
	case x.hasExplicitZeroDuration():
	case x.For == 0 && (x.Fault == verb.Wait || x.Fault == verb.Settle):
		return s, fmt.Errorf("%s needs the key \"for\": a duration such as 30s", x.Fault)
	case isFault(x) && !d.Has(faults.Instant) && f.healedAt(i) == 0:
		s.For = cmp.Or(s.For, faults.Duration(defaultFaultDuration))
	}
	if x.Fault == verb.Heal || slices.ContainsFunc(f.Faults[:i], func(other Fault) bool {
		return other.Label != "" && other.Label == x.Target
	}) {
		s.Of = x.Target
		return s, nil
	}
	if s.Target, err = f.target(x, top); err != nil || !isFault(x) {
		return s, err
	}
	s.Args = f.encodeArgs(f.resolveBuildPaths(x.args, d.Requires(s.Target, s.Args).Builds), d.Params)
	return s, nil
}

// target resolves the target of entry x. It returns the fault's default target if x names none.
func (f *File) target(x Fault, top cluster.Topology) (t faults.Target, err error) {
	d, _ := faults.Lookup(x.Fault)
	if t, ok := x.joiningNodes(); ok {
		return t, nil
	}
	switch {
	case x.Target == "" && isFault(x):
		return d.DefaultTarget(), nil
	case x.Target == "":
		return t, nil
	case x.Fault == verb.WaitOps:
		d.On = faults.OnStream
	case !isFault(x) && x.Fault != verb.Choose && x.Fault != verb.Start:
		return t, fmt.Errorf("%s has no target", x.Fault)
	}
	singleNode := len(top.Nodes()) == 1 && d.On == faults.OnNodes // every role resolves to the only node
	if singleNode && x.Target == string(faults.RoleMinority) {
		x.Target = string(faults.RoleAll)
	}
	if t, err = faults.ParseTarget(x.Target, d.On, top); err != nil {
		return t, cmp.Or(f.aimsAtApp(x, top), err)
	}
	if x.Fault == verb.Start && len(t.Nodes) == 0 && t.Role != faults.RoleAll {
		return t, errors.New("start takes names of nodes as its target, or none")
	}
	if t.Account = f.resolveAccount(t.Account); singleNode && t.Role != "" {
		t.Role, t.Nodes = "", top.Members()
	}
	return t, nil
}

// resolveBuildPaths returns a copy of args in which each path that is listed in builds is absolute.
func (f *File) resolveBuildPaths(args object, builds []string) object {
	args = maps.Clone(args)
	for key, value := range args {
		if name, ok := value.(string); ok && slices.Contains(builds, name) {
			args[key] = f.resolveServer(name)
		}
	}
	return args
}

// encodeArgs returns the arguments of a fault or workload as JSON, with account names resolved. params is the
// struct that defines the arguments.
func (f *File) encodeArgs(args object, params reflect.Type) json.RawMessage {
	if len(args) == 0 {
		return nil
	}
	args = maps.Clone(args)
	for _, key := range fields(params) {
		if name, ok := args[key.name].(string); ok && key.account {
			args[key.name] = f.resolveAccount(name)
		}
	}
	b, _ := json.Marshal(args) // cannot fail: decoded values
	return b
}

// healedAt returns the index of the later entry that heals f.Faults[i], or 0 if there is none.
func (f *File) healedAt(i int) int {
	label := f.Faults[i].Label
	if label == "" {
		return 0
	}
	at := slices.IndexFunc(f.Faults[i:], func(y Fault) bool { return y.Fault == verb.Heal && y.Target == label })
	if at <= 0 {
		return 0
	}
	return i + at
}

// stepsAfter returns the steps that follow f.Faults[i], according to its 'then'. By default, the run waits for
// the cluster to converge after a fault, a heal or a start. It does not wait while the cluster cannot converge,
// nor after an entry with 'at' that is the last entry or is followed by another entry with 'at'.
func (f *File) stepsAfter(i int, name string) []engine.StepSpec {
	x := f.Faults[i]
	converge := []engine.StepSpec{{Verb: verb.Converge, Label: "after " + name}}
	switch gap, _ := spelling.ParseDuration(x.Then); { // validated during decoding
	case gap > 0:
		return []engine.StepSpec{{Verb: verb.Wait, Label: "no fault", For: faults.Duration(gap)}}
	case x.Then == converged:
		return converge
	case x.Then != "" || f.cannotConvergeAfter(i):
		return nil
	case x.At != nil && (i+1 == len(f.Faults) || f.Faults[i+1].At != nil):
		return nil
	case x.At != nil || isFault(x) || x.Fault == verb.Heal || x.Fault == verb.Start:
		return converge
	}
	return nil
}

// cannotConvergeAfter reports whether the cluster is deliberately left impaired after f.Faults[i]: a fault that
// a later entry heals is still active, or the entry is a start that is followed by another start.
func (f *File) cannotConvergeAfter(i int) bool {
	unhealed := map[string]bool{}
	for j, x := range f.Faults {
		if j <= i && x.Label != "" {
			unhealed[x.Label] = true
		}
		if x.Fault == verb.Heal && unhealed[x.Target] {
			if j > i {
				return true
			}
			delete(unhealed, x.Target)
		}
	}
	return f.Faults[i].Fault == verb.Start && i+1 < len(f.Faults) && f.Faults[i+1].Fault == verb.Start
}

// applyVolatileStore implements 'cluster.volatile'. A store on a tmpfs is lost when its container ends, so
// kill, stop and restart are replaced with kill-and-wipe. The replacement ends after the first such fault that
// has the target 'all' or hits a single-node cluster.
func (f *File) applyVolatileStore(*Problems) {
	if !f.Cluster.Volatile {
		return
	}
	f.noteLeftOut(
		"your store does not outlive its container: kill, stop and restart run as kill-and-wipe; other faults keep it")
	replace := func(name *string) {
		if slices.Contains([]string{"kill", "stop", "restart"}, *name) {
			*name = "kill-and-wipe"
		}
	}
	for i, x := range f.Faults {
		replace(&f.Faults[i].Fault)
		if f.Faults[i].Fault != x.Fault && (f.Cluster.Size == 1 || x.Target == string(faults.RoleAll)) {
			return // all data is lost, so a later wipe would have no effect to confirm
		}
	}
	if f.Random == nil {
		return
	}
	if len(f.Random.Faults) == 0 {
		f.Random.Faults = []string{"kill", "pause"}
	}
	for i := range f.Random.Faults {
		replace(&f.Random.Faults[i])
	}
}
