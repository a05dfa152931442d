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
	defaultFor = 5 * time.Second
	maxRepeat  = maxFaults
	maxFaults  = 5000 // with their repetitions
)

// steps returns the entries of 'faults' as steps, and the line of each.
func (f *File) steps(p *Problems, top cluster.Topology) (steps []engine.StepSpec, lines []int) {
	total, number := 0, 0
	for _, x := range f.Faults {
		if total += min(max(1, x.Repeat), maxRepeat); total > maxFaults {
			p.at(x.Line, "with their repetitions the faults exceed the limit of %d", maxFaults)
			return nil, nil
		}
	}
	for i, x := range f.Faults {
		step, err := f.step(i, top)
		if err != nil {
			p.at(x.Line, "%v", err)
			continue
		}
		for left := max(1, x.Repeat); left > 0; left-- {
			name := "fault"
			if number++; total > 1 {
				name = fmt.Sprintf("fault-%d", number)
			}
			if step.Label = x.Label; isFault(x) && (x.Label == "" || left > 1) {
				step.Label = name + "-" + x.Fault
			}
			steps = append(append(steps, step), f.then(i, name)...)
		}
		lines = append(lines, slices.Repeat([]int{x.Line}, len(steps)-len(lines))...)
	}
	return steps, lines
}

// isFault is false for the engine's own verbs.
func isFault(x Fault) bool {
	_, ok := faults.Lookup(x.Fault)
	return ok
}

// takesNoTime reports whether the entry says 'for: 0s'.
func (x Fault) takesNoTime() bool { return x.For == 0 && x.own["for"] != nil }

// noteIdleRestart names the default of 'for' where it is easy to miss: a restart seems over once the
// node runs.
func (f *File) noteIdleRestart(*Problems) {
	for i, x := range f.Faults {
		timed := x.Then != "" && x.Then != converged
		if x.Fault == "restart" && timed && x.own["for"] == nil && f.healedAt(i) == 0 {
			f.remark("the restart in line %d idles for %v before its 'then' begins; 'for: 0s' leaves that out",
				x.Line, defaultFor)
			return
		}
	}
}

// step returns one entry, without its label.
func (f *File) step(i int, top cluster.Topology) (s engine.StepSpec, err error) {
	x := f.Faults[i]
	d, _ := faults.Lookup(x.Fault)
	s = engine.StepSpec{Verb: x.Fault, At: (*faults.Duration)(x.At), For: faults.Duration(x.For),
		Between: (*faults.Duration)(x.Between), Args: f.encode(x.args, d.Params)}
	switch {
	case x.At != nil && (x.Then != "" || x.Repeat > 1):
		return s, errors.New("a fault with 'at' cannot have 'then' or 'repeat'")
	case x.Repeat > maxRepeat:
		return s, fmt.Errorf("repeat is %d, and the limit is %d", x.Repeat, maxRepeat)
	case x.Repeat > 1 && f.healedAt(i) > 0:
		return s, errors.New("a fault that a later step heals cannot have 'repeat'")
	case x.takesNoTime() && slices.Contains([]string{verb.Settle, verb.WaitHealthy, verb.WaitOps}, x.Fault):
		return engine.StepSpec{Verb: verb.Wait, At: s.At, Between: s.Between}, nil
	case x.takesNoTime():
	case x.For == 0 && (x.Fault == verb.Wait || x.Fault == verb.Settle):
		return s, fmt.Errorf("%s needs the key \"for\": a duration such as 30s", x.Fault)
	case isFault(x) && !d.Has(faults.Instant) && f.healedAt(i) == 0:
		s.For = cmp.Or(s.For, faults.Duration(defaultFor))
	}
	if x.Fault == verb.Heal || slices.ContainsFunc(f.Faults[:i], func(y Fault) bool {
		return y.Label != "" && y.Label == x.Target
	}) {
		s.Of = x.Target
		return s, nil
	}
	if s.Target, err = f.target(x, top); err != nil || !isFault(x) {
		return s, err
	}
	s.Args = f.encode(f.withServers(x.args, d.Requires(s.Target, s.Args).Builds), d.Params)
	return s, nil
}

func (f *File) target(x Fault, top cluster.Topology) (t faults.Target, err error) {
	d, _ := faults.Lookup(x.Fault)
	if t, ok := x.joining(); ok {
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
	alone := len(top.Nodes()) == 1 && d.On == faults.OnNodes // every role is that node
	if alone && x.Target == string(faults.RoleMinority) {
		x.Target = string(faults.RoleAll)
	}
	if t, err = faults.ParseTarget(x.Target, d.On, top); err != nil {
		return t, cmp.Or(f.aimsAtApp(x, top), err)
	}
	if x.Fault == verb.Start && len(t.Nodes) == 0 && t.Role != faults.RoleAll {
		return t, errors.New("start takes names of nodes as its target, or none")
	}
	if t.Account = f.account(t.Account); alone && t.Role != "" {
		t.Role, t.Nodes = "", top.Members()
	}
	return t, nil
}

// withServers returns arguments in which the paths of builds do not depend on the working
// directory.
func (f *File) withServers(args object, builds []string) object {
	args = maps.Clone(args)
	for key, value := range args {
		if name, ok := value.(string); ok && slices.Contains(builds, name) {
			args[key] = f.server(name)
		}
	}
	return args
}

// encode returns the arguments of a definition as JSON. Accounts get the names that nodes have.
func (f *File) encode(args object, params reflect.Type) json.RawMessage {
	if len(args) == 0 {
		return nil
	}
	args = maps.Clone(args)
	for _, key := range fields(params) {
		if name, ok := args[key.name].(string); ok && key.account {
			args[key.name] = f.account(name)
		}
	}
	b, _ := json.Marshal(args) // plain values
	return b
}

// healedAt returns the index of the later entry that heals one, or 0.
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

// then returns what follows an entry. By default the cluster converges, unless it cannot: a fault
// is still in force, or the next entry is on the same time line.
func (f *File) then(i int, name string) []engine.StepSpec {
	x := f.Faults[i]
	converge := []engine.StepSpec{{Verb: verb.Converge, Label: "after " + name}}
	switch gap, _ := spelling.ParseDuration(x.Then); { // it was checked
	case gap > 0:
		return []engine.StepSpec{{Verb: verb.Wait, Label: "no fault", For: faults.Duration(gap)}}
	case x.Then == converged:
		return converge
	case x.Then != "" || f.brokenAfter(i):
		return nil
	case x.At != nil && (i+1 == len(f.Faults) || f.Faults[i+1].At != nil):
		return nil
	case x.At != nil || isFault(x) || x.Fault == verb.Heal || x.Fault == verb.Start:
		return converge
	}
	return nil
}

// brokenAfter reports whether a fault that a later entry heals is in force after this one.
func (f *File) brokenAfter(i int) bool {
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

// emptyStores lets the faults that end a container take its volatile store with it.
func (f *File) emptyStores(*Problems) {
	if !f.Cluster.Volatile {
		return
	}
	f.note("your store does not outlive its container: kill, stop and restart run as kill-and-wipe; other faults keep it")
	replace := func(name *string) {
		if slices.Contains([]string{"kill", "stop", "restart"}, *name) {
			*name = "kill-and-wipe"
		}
	}
	for i, x := range f.Faults {
		replace(&f.Faults[i].Fault)
		if f.Faults[i].Fault != x.Fault && (f.Cluster.Size == 1 || x.Target == string(faults.RoleAll)) {
			return // all is lost, and a wipe of nothing would not be in force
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
