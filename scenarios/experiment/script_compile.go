package experiment

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

// This file compiles the 'script' of an experiment file: a fixed list of client calls and faults, in which 'want'
// states the expected reply. An entry is one item of that list, and a [script.Step] is one operation of the result.
//
// The entries for faults and for wait, heal and converge are stored in File.Faults, and are converted by the code for
// ordinary experiments in steps.go. A heal ends a fault. An instant fault has no duration and needs no heal.

// requestTimeout is the default timeout of a script's requests. It matches the JetStream default of nats.go.
const requestTimeout = 5 * time.Second

// A compiler turns a file's objects and script entries into the flat list of steps that a run executes. One
// entry can yield many steps: a publish with 'count' yields a request per message, and a fault typically yields
// an injection, a wait, a heal and a wait for convergence.
type compiler struct {
	*File

	problems        *Problems
	clusterTopology cluster.Topology
	compiledSteps   []script.Step     // the steps so far
	entry           scriptStep        // the entry that is being compiled
	lastSent        map[string]object // the settings last sent for each STREAM or STREAM/consumer, even if deleted since
	tracked         tracker           // the settings that the servers have; see script_settings.go
	payloadBytes    int               // of all messages so far; see maxPayloadBytes
	envelopeBytes   int               // of their subjects and headers
	entriesInLine   map[int]int       // how many entries have begun in each line so far
}

// compileScript compiles the file's script, preceded by requests that create its streams, buckets and
// consumers.
func (f *File) compileScript(p *Problems, top cluster.Topology) *script.Script {
	c := &compiler{File: f, problems: p, clusterTopology: top, lastSent: map[string]object{}, tracked: newTracker(),
		entriesInLine: map[int]int{}}
	// The body of a request and a want are decoded only now.
	p.hasScript, p.relativeTimes = true, slices.Clone(f.relativeTimes)
	for _, i := range creationOrder(f.Objects) { // the declared streams and consumers
		o := f.Objects[i]
		c.entry = scriptStep{Line: f.objectLines[i]}
		c.entriesInLine[c.entry.Line]++
		c.reportProblem(c.create(o, f.inlineSettings(o)))
	}
	for _, entry := range f.Script {
		c.entry = entry
		c.entriesInLine[c.entry.Line]++
		if c.entry.call == nil {
			c.reportProblem(c.compileFault(c.entry.faultIndex))
		} else {
			c.reportProblem(c.compileCall())
		}
		if len(c.compiledSteps) > script.MaxSteps {
			c.reportProblem(errTooLong)
			break
		}
		if c.isTooLarge() {
			c.reportProblem(errTooLarge)
			break
		}
	}
	return &script.Script{Steps: c.compiledSteps}
}

// linesOfFaults returns the line number of each fault in s, in order.
func linesOfFaults(s *script.Script) (lines []int) {
	for _, step := range s.Steps {
		if step.Do == script.Fault {
			lines = append(lines, step.Line)
		}
	}
	return lines
}

var errTooLong = fmt.Errorf("the script exceeds the limit of %d requests and faults", script.MaxSteps)

// reportProblem records a non-nil err as a problem of the current entry.
func (c *compiler) reportProblem(err error) {
	if err != nil {
		c.problems.addAtLine(c.entry.Line, "%v", err)
	}
}

// compileCall compiles the current entry's call, and attaches its 'want' to the last resulting step. If the
// entry wants an error, its earlier steps become optional, because they may already fail with that error.
func (c *compiler) compileCall() error {
	first := len(c.compiledSteps)
	if err := c.entry.call.compile(c); err != nil || c.entry.want == nil {
		return err
	}
	if c.entry.Optional {
		return errors.New("a step with 'want' cannot be optional")
	}
	for i := first; i < len(c.compiledSteps)-1; i++ {
		c.compiledSteps[i].Optional = wantsError(c.entry.want)
	}
	last := &c.compiledSteps[len(c.compiledSteps)-1]
	last.Expect = c.problems.decodeWant(c.entry.want, responseType(c.entry.call, *last))
	// A want with fields tests the delete marker itself, as in {found: false}.
	if g, isGet := c.entry.call.(*get); isGet && len(last.Expect.Fields) == 0 {
		last.Expect.OfKey = g.Key != "" && g.Seq == nil
	}
	switch within := last.Expect.Within; {
	case within == 0 || last.IsReadOnly(): // a read-only step is retried for that long instead
	case last.Call().API == script.Pull:
		return errors.New("a fetch is sent once: say how long it waits with 'expires', not with 'within'")
	default:
		last.Timeout = faults.Duration(within) // a write is sent once, and may take that long
	}
	return nil
}

// add appends a step, labelled with the position of the current entry, and tracks its effect on configurations.
func (c *compiler) add(s script.Step) {
	// Several entries can share a line, so Entry says which of them this is.
	s.Line, s.Entry = c.entry.Line, c.entriesInLine[c.entry.Line]-1
	c.compiledSteps = append(c.compiledSteps, s)
	c.countBytes(s)
	c.track(s)
}

// send adds a step that the current entry's client performs. The step is a request unless s.Do says otherwise.
func (c *compiler) send(s script.Step) {
	s.Do = cmp.Or(s.Do, script.Request)
	s.Data = c.problems.withTimePlaceholders(s.Data)
	s.Async = c.entry.Async
	s.Optional = c.entry.Optional
	s.Timeout = faults.Duration(requestTimeout)
	s.Node = c.entry.From
	s.Stream = s.Call().Stream
	s.Account = c.resolveAccount(c.entry.Account)
	if s.Account == c.Account {
		s.Account = "" // the default account
	}
	c.add(s)
}

// compileFault compiles c.Faults[i], with its repetitions and the steps that follow each.
func (c *compiler) compileFault(i int) error {
	fault := c.Faults[i]
	healedLater := c.isHealedLater(i)
	spec, err := c.step(i, c.clusterTopology)
	targetIsLabel := spec.Of != ""
	switch {
	case err != nil:
		return err
	case fault.At != nil || fault.Between != nil:
		return errors.New("a script does not support 'at' or 'between', because its steps run in order: use 'label', " +
			"'wait' and 'heal' instead")
	case fault.Label != "" && !healedLater:
		return fmt.Errorf("no later step heals this fault: add '- heal: %s'", fault.Label)
	case isFault(fault) && targetIsLabel:
		return errors.New("in a script only 'heal' takes a label as its target")
	}
	targets, err := c.faultTargets(fault.Fault, spec.Target)
	if err != nil {
		return err
	}
	for _, target := range slices.Repeat(targets, max(1, fault.Repeat)) {
		spec.Target = target
		spec.Label = fault.Label
		if !healedLater { // each repetition gets its own label, by which its own heal finds it
			spec.Label = fmt.Sprintf("step-%d", len(c.compiledSteps)+1)
		}
		c.addEngineStep(spec, healedLater)
		spec.Verb = cmp.Or(fault.repeatsAs, spec.Verb) // a fault that wipeOnce has replaced wipes only the first time
		// Add the pause or the wait for convergence that follows the entry, as set by its 'then'. Scripts do not use the
		// wait's label, so the name is empty.
		for _, wait := range c.stepsAfter(i, "") {
			c.addEngineStep(wait, false /* healedLater */)
		}
	}
	return nil
}

// faultTargets resolves t against the streams and consumers that the file knows. It returns several targets if a
// fault with a duration targets 'each', because such a fault is injected and healed on one node after the other.
func (c *compiler) faultTargets(faultName string, t faults.Target) ([]faults.Target, error) {
	if t.Stream != "" {
		name, err := c.objectNamed(strings.TrimSuffix(t.Stream+"/"+t.Consumer, "/"))
		c.reportProblem(err)
		t.Stream, t.Consumer, _ = strings.Cut(name, "/")
	}
	if d, _ := faults.Lookup(faultName); t.Role == faults.RoleEach && !d.Has(faults.Instant) {
		return c.expandEach(t)
	}
	return []faults.Target{t}, nil
}

// expandEach expands the target 'each' to one target per node.
func (c *compiler) expandEach(t faults.Target) (targets []faults.Target, _ error) {
	if t.Stream != "" || t.Cluster != "" {
		return nil, errors.New("in a script, 'each' cannot be limited to a stream or cluster: write one step per node")
	}
	for _, id := range c.clusterTopology.Members() {
		targets = append(targets, faults.Target{Nodes: []cluster.NodeID{id}})
	}
	return targets, nil
}

// addEngineStep translates an engine step to script steps. A fault with a duration becomes an injection, a wait
// and a heal, unless a later entry heals it.
func (c *compiler) addEngineStep(spec engine.StepSpec, healedLater bool) {
	heal := func(label string) { c.add(script.Step{Do: script.Heal, Fault: engine.StepSpec{Label: label}}) }
	wait := script.Step{Do: script.Wait, For: spec.For}
	switch d, _ := faults.Lookup(spec.Verb); {
	case spec.Verb == verb.Wait:
		c.add(wait)
	case spec.Verb == verb.Converge:
		c.add(script.Step{Do: script.Converge})
	case spec.Verb == verb.Heal:
		heal(spec.Of)
	case d.Has(faults.Instant) || healedLater:
		c.add(script.Step{Do: script.Fault, Fault: spec})
	default:
		spec.For = 0
		c.add(script.Step{Do: script.Fault, Fault: spec})
		c.add(wait)
		heal(spec.Label)
	}
}
