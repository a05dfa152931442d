package export

import (
	"encoding/json"
	"fmt"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// step is one that a run has begun.
type step struct {
	engine.StepSpec
	event int // its place in the history's events
}

// recordedSteps lists the steps of a run.
func recordedSteps(h *history.History) (steps []step) {
	for i, e := range h.Events {
		if spec, ok := engine.RecordedStep(e); ok {
			steps = append(steps, step{spec, i})
		}
	}
	if !slices.ContainsFunc(steps, func(s step) bool { return s.Verb != "" }) {
		for i, s := range steps {
			steps[i].StepSpec = fromSentence(h, s.event)
		}
	}
	return steps
}

// argsOf reads the parameters of a step. Those that are damaged are zero.
func argsOf[T any](st step) (args T) {
	_ = json.Unmarshal(st.Args, &args)
	return args
}

// script translates the steps of a run into calls of the functions in cluster_test.go.txt and
// operator_test.go.txt.
type script struct {
	h        *history.History
	steps    []step
	nodes    []string
	lines    []string
	missing  []string          // steps and clients that the script lacks
	victims  map[string]string // Go expressions for nodes, by the label of a step
	unused   []string          // variables
	heals    map[string]string // code that ends a fault, by its label
	clients  verb.Clients      // that the last step has started
	declared []string          // streams that the script has created
	operates bool              // the script needs operator_test.go
}

// plain are the steps whose code is always the same. The script verifies the streams at its end.
var plain = map[string]string{
	verb.Form: "c.form()", verb.KillAll: "c.kill(c.nodes...)", verb.StopAll: "c.terminate(c.nodes...)",
	verb.Converge: "c.healthy()", verb.Settle: "c.healthy()", verb.WaitReady: "c.healthy()",
	verb.WaitHealthy: "c.healthy()", verb.PauseClients: "c.stop()",
	verb.Mark: "", verb.Inspect: "", verb.ReadBack: "",
}

func (s *script) translate() {
	for _, st := range s.steps {
		if st.At != nil {
			s.sleep(s.idleBefore(st.event), "until "+st.At.String())
		}
		if !s.own(st) && !s.translateFault(st) {
			s.lack(s.h.Events[st.event].Name)
		}
	}
	for _, variable := range s.unused {
		s.add("_ = %s", variable)
	}
}

// own translates a step of the engine, and reports whether it is one.
func (s *script) own(st step) bool {
	switch st.Verb {
	case verb.Wait:
		if st.At == nil { // on a time line the next step waits
			s.sleep(time.Duration(st.For), st.Label)
		}
	case verb.WaitEvidence:
		if i := slices.IndexFunc(s.steps, func(next step) bool { return next.event > st.event }); i >= 0 {
			s.sleep(s.idleBefore(s.steps[i].event), "as long as the run waited")
		}
	case verb.WaitOps:
		s.add("c.more(%d)", argsOf[verb.Count](st).Count)
	case verb.Start:
		s.start(st)
	case verb.StartClients:
		s.clients = argsOf[verb.Clients](st)
		s.startClients(st)
	case verb.ResumeClients:
		s.startClients(st)
	case verb.Choose:
		s.choose(st, nil)
	case verb.Heal:
		s.add("%s", s.heals[st.Of])
	case verb.Scale:
		s.add("c.scale(%q, %d)", st.Target.Stream, argsOf[verb.Scaling](st).To)
	case verb.Lead:
		if s.victims[st.Of] == "" {
			return false
		}
		for _, stream := range argsOf[verb.Streams](st).Streams {
			s.add("c.lead(%q, %s)", stream, s.nodesOf(st.Of))
		}
	default:
		code, ok := plain[st.Verb]
		s.add("%s", code)
		return ok
	}
	return true
}

func (s *script) add(format string, args ...any) {
	if line := fmt.Sprintf(format, args...); line != "" {
		s.lines = append(s.lines, line)
	}
}

// lack leaves a step to the reader.
func (s *script) lack(what string) {
	what = oneLine(what)
	s.add("// by hand: %s", what)
	s.missing = append(s.missing, what)
}

func (s *script) sleep(d time.Duration, why string) {
	if d >= time.Millisecond {
		s.add("time.Sleep(%d * time.Millisecond) // %s", d.Milliseconds(), oneLine(why))
	}
}

// idleBefore is how long the steps of a run did nothing before an event.
func (s *script) idleBefore(event int) time.Duration {
	for _, e := range slices.Backward(s.h.Events[:event]) {
		if slices.Contains([]string{"phase", "fault", "converged"}, e.Kind) {
			return time.Duration(s.h.Events[event].At - e.At)
		}
	}
	return 0
}

func (s *script) start(st step) {
	if len(st.Target.Nodes) == 0 {
		s.add("c.start(c.nodes...)")
	}
	for i, n := range st.Target.Nodes {
		if i > 0 {
			s.sleep(time.Duration(st.For), "between two starts")
		}
		s.add("c.start(%q)", n)
	}
}

// group names a Raft group for the script: "ORDERS", "ORDERS/ship", or "" for the meta group.
func group(t faults.Target) string { return strings.TrimSuffix(t.Stream+"/"+t.Consumer, "/") }

// choose finds nodes as the run did: by what they do, or by their names.
func (s *script) choose(st step, recorded []string) {
	switch t := st.Target; {
	case st.Of != "" && s.victims[st.Of] != "":
		s.victims[st.Label] = s.victims[st.Of]
	case t.Role == faults.RoleLeader || t.Role == faults.RoleFollower:
		variable := s.newVariable(st.Label)
		s.add("%s := c.%s(%q)", variable, t.Role, group(t))
		s.victims[st.Label], s.unused = variable, append(s.unused, variable)
	default:
		if len(t.Nodes) > 0 {
			recorded = cluster.Names(t.Nodes)
		}
		var quoted []string
		for _, n := range recorded {
			quoted = append(quoted, strconv.Quote(n))
		}
		s.victims[st.Label] = strings.Join(quoted, ", ")
	}
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9]`)

func (s *script) newVariable(label string) string {
	name := notInNames.ReplaceAllString(label, "")
	taken := slices.Contains([]string{"c", "t", "time", "true", "false"}, name) || slices.ContainsFunc(s.lines,
		func(line string) bool { return strings.HasPrefix(line, name+" := ") })
	if taken || !token.IsIdentifier(name) {
		return fmt.Sprintf("node_%d", len(s.lines))
	}
	return name
}

// nodesOf returns the expression for the nodes of a step, and counts it as used.
func (s *script) nodesOf(label string) string {
	s.unused = slices.DeleteFunc(s.unused, func(variable string) bool { return variable == s.victims[label] })
	return s.victims[label]
}
