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
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file converts the entries of 'faults' in an experiment file to steps for the engine, which executes them.
//
// An entry ([Fault]) is a fault such as kill, an operator action, or an engine step such as wait or heal; its field
// Fault holds that verb. A fault lasts for its 'for', or until a later heal entry names its label as the target. An
// instant fault has no duration and is never healed. 'then' says what follows the entry: a pause, or a wait until the
// cluster has converged (all replicas agree). 'at' schedules an entry at a fixed time.
//
// Most engine steps take no target. The exceptions are heal, start, choose, which only selects nodes for later entries,
// and the wait for a number of operations.

const (
	defaultFaultDuration = 5 * time.Second
	maxRepeat            = maxFaults
	maxFaults            = 5000 // including repetitions
)

// steps converts the entries of 'faults' to engine steps, and returns the line number of each step. A fault
// without a label gets a generated one. If a labelled fault repeats, its last repetition carries the label.
func (f *File) steps(problems *Problems, top cluster.Topology) (steps []engine.StepSpec, lines []int) {
	total := 0 // entries, counting each repetition
	for _, entry := range f.Faults {
		total += min(max(1, entry.Repeat), maxRepeat)
		if total > maxFaults {
			problems.addAtLine(entry.Line, "the faults exceed the limit of %d, counting repetitions", maxFaults)
			return nil, nil
		}
	}
	number := 0 // of the current repetition among all total, from 1
	for i, entry := range f.Faults {
		step, err := f.step(i, top)
		if err != nil {
			problems.addAtLine(entry.Line, "%v", err)
			continue
		}
		for remaining := max(1, entry.Repeat); remaining > 0; remaining-- {
			name := "fault"
			number++
			if total > 1 {
				name = fmt.Sprintf("fault-%d", number)
			}
			step.Label = entry.Label
			if isFault(entry) && (entry.Label == "" || remaining > 1) {
				step.Label = name + "-" + step.Verb
			}
			steps = append(steps, step)
			steps = append(steps, f.stepsAfter(i, name)...)
			step.Verb = cmp.Or(entry.repeatsAs, step.Verb) // later repetitions may have another verb; see wipeOnce
		}
		// Every step that this entry has added gets the entry's line number.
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
// x.ownValues holds the keys as the user wrote them.
func (x Fault) hasExplicitZeroDuration() bool { return x.For == 0 && x.ownValues["for"] != nil }

// noteIdleRestart adds a note if a restart has a timed 'then' but no 'for'. A restart seems to be over once the
// node runs again, so it is easy to miss that the default 'for' elapses first.
// It ignores its parameter, because the note is advice and not a mistake in the file.
func (f *File) noteIdleRestart(*Problems) {
	for i, entry := range f.Faults {
		timed := entry.Then != "" && entry.Then != thenConverged
		if entry.Fault == "restart" && timed && entry.ownValues["for"] == nil && !f.isHealedLater(i) {
			f.addNote("the restart in line %d idles for %v before its 'then' begins; write 'for: 0s' to skip that wait",
				entry.Line, defaultFaultDuration)
			return
		}
	}
}

// step converts f.Faults[i] to an engine step. The caller sets the label.
func (f *File) step(i int, top cluster.Topology) (s engine.StepSpec, err error) {
	entry := f.Faults[i]
	definition, _ := faults.Lookup(entry.Fault)
	s = engine.StepSpec{Verb: entry.Fault, At: (*faults.Duration)(entry.At), For: faults.Duration(entry.For),
		Between: (*faults.Duration)(entry.Between), Args: f.encodeArgs(entry.args, definition.Params)}
	switch {
	case entry.At != nil && (entry.Then != "" || entry.Repeat > 1):
		return s, errors.New("a fault with 'at' cannot have 'then' or 'repeat'")
	case entry.Repeat > maxRepeat:
		return s, fmt.Errorf("repeat is %d, and the limit is %d", entry.Repeat, maxRepeat)
	case entry.Repeat > 1 && f.isHealedLater(i):
		return s, errors.New("a fault that a later step heals cannot have 'repeat'")
	case entry.hasExplicitZeroDuration() &&
		slices.Contains([]string{verb.Settle, verb.WaitHealthy, verb.WaitOps}, entry.Fault):
		// For these steps 'for' is a timeout, so 0s means not to wait at all.
		return engine.StepSpec{Verb: verb.Wait, At: s.At, Between: s.Between}, nil
	case entry.hasExplicitZeroDuration(): // keep the 0, and apply no default
	case entry.For == 0 && (entry.Fault == verb.Wait || entry.Fault == verb.Settle):
		return s, fmt.Errorf("%s needs the key \"for\": a duration such as 30s", entry.Fault)
	case isFault(entry) && !definition.Has(faults.Instant) && !f.isHealedLater(i):
		s.For = cmp.Or(s.For, faults.Duration(defaultFaultDuration))
	}
	targetIsLabel := slices.ContainsFunc(f.Faults[:i], func(other Fault) bool {
		return other.Label != "" && other.Label == entry.Target
	})
	if entry.Fault == verb.Heal || targetIsLabel {
		s.Of = entry.Target // the label of the earlier step to heal, or whose nodes to hit again
		return s, nil
	}
	if s.Target, err = f.target(entry, top); err != nil || !isFault(entry) {
		return s, err
	}
	// Some arguments name a server build, such as the release that an upgrade installs. Which ones do is known only now
	// that the target is, so encode the arguments again, with absolute paths for those builds.
	builds := definition.Requires(s.Target, s.Args).Builds
	s.Args = f.encodeArgs(f.resolveBuildPaths(entry.args, builds), definition.Params)
	return s, nil
}

// target resolves the target of an entry. It returns the fault's default target if the entry names none.
func (f *File) target(entry Fault, top cluster.Topology) (t faults.Target, err error) {
	definition, _ := faults.Lookup(entry.Fault)
	if t, ok := entry.joiningNodes(); ok {
		return t, nil
	}
	switch {
	case entry.Target == "" && isFault(entry):
		return definition.DefaultTarget(), nil
	case entry.Target == "":
		return t, nil
	case entry.Fault == verb.WaitOps:
		definition.On = faults.OnStream // its target is the stream whose writes it counts
	case !isFault(entry) && entry.Fault != verb.Choose && entry.Fault != verb.Start:
		return t, fmt.Errorf("%s takes no target: remove it", entry.Fault)
	}
	singleNode := len(top.Nodes()) == 1 && definition.On == faults.OnNodes // every role resolves to the only node
	// One node has no minority, so the fault hits that node.
	if singleNode && entry.Target == string(faults.RoleMinority) {
		entry.Target = string(faults.RoleAll)
	}
	if t, err = faults.ParseTarget(entry.Target, definition.On, top); err != nil {
		// Give a more helpful error if the target names an application.
		if appErr := f.appTargetError(entry, top); appErr != nil {
			return t, appErr
		}
		return t, err
	}
	if entry.Fault == verb.Start && len(t.Nodes) == 0 && t.Role != faults.RoleAll {
		return t, errors.New("start takes node names as its target: name the nodes, or omit the target to start all")
	}
	t.Account = f.resolveAccount(t.Account)
	if singleNode && t.Role != "" {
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
	for _, key := range fieldsOf(params) {
		if name, ok := args[key.name].(string); ok && key.namesAccount {
			args[key.name] = f.resolveAccount(name)
		}
	}
	b, _ := json.Marshal(args) // cannot fail: decoded values
	return b
}

// isHealedLater reports whether a later entry heals f.Faults[i].
func (f *File) isHealedLater(i int) bool {
	label := f.Faults[i].Label
	heals := func(entry Fault) bool { return entry.Fault == verb.Heal && entry.Target == label }
	return label != "" && slices.IndexFunc(f.Faults[i:], heals) > 0 // index 0 is the entry itself
}

// stepsAfter returns the steps that follow f.Faults[i], according to its 'then'. By default, the run waits for
// the cluster to converge after a fault, a heal or a start. It does not wait while the cluster cannot converge,
// nor after an entry with 'at' that is the last entry or is followed by another entry with 'at'. name appears in the
// label of that wait.
func (f *File) stepsAfter(i int, name string) []engine.StepSpec {
	entry := f.Faults[i]
	converge := []engine.StepSpec{{Verb: verb.Converge, Label: "after " + name}}
	switch gap, _ := spelling.ParseDuration(entry.Then); { // validated during decoding
	case gap > 0:
		return []engine.StepSpec{{Verb: verb.Wait, Label: "no fault", For: faults.Duration(gap)}}
	case entry.Then == thenConverged:
		return converge
	case entry.Then != "" || f.cannotConvergeAfter(i):
		return nil
	case entry.At != nil && (i+1 == len(f.Faults) || f.Faults[i+1].At != nil):
		return nil
	case entry.At != nil || isFault(entry) || entry.Fault == verb.Heal || entry.Fault == verb.Start:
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
// kill, stop and restart are replaced with kill-and-wipe.
//
// The check that kill-and-wipe took effect passes only if it has removed files. A cluster node always has files to
// remove, because it writes its Raft state again at every start. A single server has no Raft state, and its store may
// stay empty after a wipe. There, only the first such fault is replaced, and the report says so.
func (f *File) applyVolatileStore(*Problems) {
	if !f.Cluster.Volatile {
		return
	}
	f.noteLeftOut(
		"your store does not outlive its container: kill, stop and restart run as kill-and-wipe; other faults keep it")
	if f.Cluster.Size == 1 && f.wipeOnce() {
		return
	}
	replace := func(name *string) {
		if endsContainer(*name) {
			*name = killAndWipe
		}
	}
	for i := range f.Faults {
		replace(&f.Faults[i].Fault)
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

const killAndWipe = "kill-and-wipe"

func endsContainer(fault string) bool {
	return fault == "kill" || fault == "stop" || fault == "restart"
}

// wipeOnce replaces the earliest kill, stop or restart in f.Faults with kill-and-wipe, for its first repetition only.
// It reports whether there is such a fault.
func (f *File) wipeOnce() bool {
	first := slices.IndexFunc(f.Faults, func(x Fault) bool { return endsContainer(x.Fault) })
	if first < 0 {
		return false
	}
	// Consecutive entries with 'at' run in the order of their times. An entry without 'at' waits for all of them.
	earliest := &f.Faults[first]
	for i := first; i < len(f.Faults) && f.Faults[i].At != nil; i++ {
		if x := &f.Faults[i]; endsContainer(x.Fault) && *x.At < *earliest.At {
			earliest = x
		}
	}
	earliest.repeatsAs = earliest.Fault
	earliest.Fault = killAndWipe
	if first+1 < len(f.Faults) || earliest.Repeat > 1 || f.Random != nil {
		f.noteLeftOut("on a single node, only the first kill, stop or restart empties the store; later ones keep it")
	}
	return true
}
