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

// requestTimeout is the default timeout of a script's requests. It matches the JetStream default of nats.go.
const requestTimeout = 5 * time.Second

// A compiler turns a file's objects and script entries into the flat list of steps that a run executes. One
// entry can yield many steps: a publish with 'count' yields a request per message, and a fault typically yields
// an injection, a wait, a heal and a wait for convergence.
type compiler struct {
	*File

	problems      *Problems
	top           cluster.Topology
	out           []script.Step     // the steps so far
	entry         scriptStep        // the entry that is being compiled
	lastSent      map[string]object // the settings last sent for each STREAM or STREAM/consumer, even if deleted since
	tracked       tracker           // the settings that the servers have; see script_settings.go
	payloadBytes  int               // of all messages so far; see maxPayloadBytes
	entriesInLine map[int]int       // how many entries have begun in each line so far
}

// compileScript compiles the file's script, preceded by requests that create its streams, buckets and
// consumers.
func (f *File) compileScript(p *Problems, top cluster.Topology) *script.Script {
	c := &compiler{File: f, problems: p, top: top, lastSent: map[string]object{}, tracked: newTracker(),
		entriesInLine: map[int]int{}}
	for i, o := range f.Objects {
		c.entry = scriptStep{Line: f.lines[i]}
		c.entriesInLine[c.entry.Line]++
		c.report(c.create(o, f.inlineSettings(o)))
	}
	for _, c.entry = range f.Script {
		c.entriesInLine[c.entry.Line]++
		if c.entry.call == nil {
			c.report(c.compileFault(c.entry.faultIndex))
		} else {
			c.report(c.compileCall())
		}
		if len(c.out) > script.MaxSteps {
			c.report(errTooLong)
			break
		}
	}
	return &script.Script{Steps: c.out}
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

var errTooLong = fmt.Errorf("a script has up to %d requests and faults", script.MaxSteps)

// report records a non-nil err as a problem of the current entry.
func (c *compiler) report(err error) {
	if err != nil {
		c.problems.at(c.entry.Line, "%v", err)
	}
}

// compileCall compiles the current entry's call, and attaches its 'want' to the last resulting step. If the
// entry wants an error, its earlier steps become optional, because they may already fail with that error.
func (c *compiler) compileCall() error {
	first := len(c.out)
	if err := c.entry.call.compile(c); err != nil || c.entry.want == nil {
		return err
	}
	if c.entry.Optional {
		return errors.New("a step with 'want' cannot be optional")
	}
	for i := first; i < len(c.out)-1; i++ {
		c.out[i].Optional = wantsError(c.entry.want)
	}
	last := &c.out[len(c.out)-1]
	last.Expect = c.problems.decodeWant(c.entry.want, responseType(c.entry.call, *last))
	switch within := last.Expect.Within; {
	case within == 0 || last.IsReadOnly():
	case last.Call().API == script.Pull:
		return errors.New("a fetch is sent once: say how long it waits with 'expires', not with 'within'")
	default:
		last.Timeout = faults.Duration(within)
	}
	return nil
}

// add appends a step, labelled with the position of the current entry, and tracks its effect on configurations.
func (c *compiler) add(s script.Step) {
	s.Line, s.Entry = c.entry.Line, c.entriesInLine[c.entry.Line]-1
	c.out = append(c.out, s)
	c.track(s)
}

// send adds a step that the current entry's client performs. The step is a request unless s.Do says otherwise.
func (c *compiler) send(s script.Step) {
	e := c.entry
	s.Do, s.Async, s.Optional, s.Timeout = cmp.Or(s.Do, script.Request), e.Async, e.Optional,
		faults.Duration(requestTimeout)
	s.Node, s.Account, s.Stream = e.From, c.resolveAccount(e.Account), s.Call().Stream
	if s.Account == c.Account {
		s.Account = ""
	}
	c.add(s)
}

// compileFault compiles c.Faults[i], with its repetitions and the steps that follow each.
func (c *compiler) compileFault(i int) error {
	x := c.Faults[i]
	spec, err := c.step(i, c.top)
	switch {
	case err != nil:
		return err
	case x.At != nil || x.Between != nil:
		return errors.New("the steps of a script follow one another: use 'label', 'wait' and 'heal' for 'at' and 'between'")
	case x.Label != "" && c.healedAt(i) == 0:
		return fmt.Errorf("no later step heals this fault: add '- heal: %s'", x.Label)
	case isFault(x) && spec.Of != "":
		return errors.New("in a script only 'heal' takes a label as its target")
	}
	if t := &spec.Target; t.Stream != "" {
		name, err := c.objectNamed(strings.TrimSuffix(t.Stream+"/"+t.Consumer, "/"))
		c.report(err)
		t.Stream, t.Consumer, _ = strings.Cut(name, "/")
	}
	targets := []faults.Target{spec.Target}
	if d, _ := faults.Lookup(x.Fault); spec.Target.Role == faults.RoleEach && !d.Has(faults.Instant) {
		if targets, err = c.expandEach(spec.Target); err != nil {
			return err
		}
	}
	for _, spec.Target = range slices.Repeat(targets, max(1, x.Repeat)) {
		if spec.Label = x.Label; c.healedAt(i) == 0 {
			spec.Label = fmt.Sprintf("step-%d", len(c.out)+1)
		}
		c.addEngineStep(spec, c.healedAt(i) > 0)
		for _, next := range c.stepsAfter(i, "") {
			c.addEngineStep(next, false)
		}
	}
	return nil
}

// expandEach expands the target 'each' to one target per node.
func (c *compiler) expandEach(t faults.Target) (targets []faults.Target, _ error) {
	if t.Stream != "" || t.Cluster != "" {
		return nil, errors.New("in a script 'each' is every node; for some of them, give each a step")
	}
	for _, id := range c.top.Members() {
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
