package export

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

// This file translates the faults of a recorded run into Go code for a standalone test. The test reproduces the run
// without the harness. In the generated code, c is the test's cluster. A fault that the test cannot inject is noted in
// it as missing.

// faultCode has the generated code for each fault that a plain test can inject. Each string is a format that takes
// the affected nodes. heal is empty if the fault ends by itself.
var faultCode = map[string]struct{ inject, heal string }{
	"kill":          {"c.kill(%s)", "c.start(%s)"},
	"stop":          {"c.terminate(%s)", "c.start(%s)"},
	"lame-duck":     {"c.lameDuck(%s)", "c.start(%s)"},
	"restart":       {"c.terminate(%[1]s)\nc.start(%[1]s)", ""},
	"pause":         {"c.pause(%s)", "c.resume(%s)"},
	"wipe":          {"c.wipe(%s)", "c.revive(%s)"},
	"kill-and-wipe": {"c.kill(%[1]s)\nc.wipe(%[1]s)", "c.start(%s)"},
}

// activationEvent returns the event at which a step's fault or operator action took effect, and its index in h.Events.
// ok is false if it never did.
func activationEvent(h *history.History, st step) (e history.Event, index int, ok bool) {
	// Search from the step's own event. A fault's name begins with the label of its step.
	for i, e := range h.Events[st.event:] {
		if e.Kind == "fault" && e.Stage == history.StageInForce && strings.HasPrefix(e.Name, st.Label+" ") {
			return e, st.event + i, true
		}
	}
	return history.Event{}, 0, false
}

// translateFault emits the code for a fault or an operator action, or notes it as missing. It returns false if the
// step is neither, or never took effect.
func (s *script) translateFault(st step) bool {
	if st.Target.Role == faults.RoleEach { // the history has a separate step for each node
		return true
	}
	e, eventIndex, ok := activationEvent(s.h, st)
	if !ok || st.Verb == "" {
		return false
	}
	if code, ok := faultCode[st.Verb]; ok {
		s.choose(st, e.Nodes) // decides how the test finds the nodes; nodesOf is then their Go expression
		s.add(code.inject, s.nodesOf(st.Label))
		if code.heal != "" { // kept for the later step that ends the fault
			s.heals[st.Label] = fmt.Sprintf(code.heal, s.nodesOf(st.Label))
		}
		return true
	}
	if s.translateDamage(st, e) {
		return true
	}
	if s.translateAction(st, e, eventIndex) {
		return true
	}
	what := st.String()
	if len(e.Nodes) > 0 {
		what += " (here " + strings.Join(e.Nodes, ", ") + ")"
	}
	s.lack(what)
	return true
}

// damageDetail matches the description of a damaged file in the event of a file corruption fault. Bundles have no
// other record of the damage. The groups are the path below the account's directory, the offset, the byte at that
// offset after and before, and the file size after and before.
var damageDetail = regexp.MustCompile(
	`(?:^|; )[^:;]+: jetstream/[^/]+/(.+) at (\d+): (\w\w)\w*, before (\w\w)\w*; (\d+) bytes, before (\d+) \(`)

// generatedNames matches the path elements that differ from run to run: the names of Raft groups and snapshots.
var generatedNames = regexp.MustCompile(`(^_js_/[SC]-R\d+[FM]-|/snapshots/snap\.)[^/]+`)

// translateDamage emits code that repeats the bit flip or truncation described by e. It returns false if e is not such
// a fault on a single node.
func (s *script) translateDamage(st step, e history.Event) bool {
	match := damageDetail.FindStringSubmatch(e.Detail)
	// A torn write also edits files, but it cuts the power and appends zeros, which is neither of the two.
	if match == nil || len(e.Nodes) != 1 || st.Verb == "torn-write" {
		return false
	}
	path := "jetstream/*/" + generatedNames.ReplaceAllString(match[1], "$1*")
	offset := match[2]
	size, sizeBefore := match[5], match[6]
	after, _ := strconv.ParseUint(match[3], 16, 8) // 0 after a truncation
	before, _ := strconv.ParseUint(match[4], 16, 8)
	s.choose(st, e.Nodes)
	node := s.nodesOf(st.Label)
	// Stop the node with SIGTERM before the file is edited, if the fault did.
	if argsOf[struct{ Graceful bool }](st).Graceful {
		s.add("c.halt(%s, c.terminate)", node)
	}
	if size != sizeBefore {
		s.add("c.truncate(%s, %q, %s)", node, path, size)
	} else {
		s.add("c.flipBit(%s, %q, %s, %#02x)", node, path, offset, after^before)
	}
	s.heals[st.Label] = "c.revive(" + node + ")"
	return true
}
