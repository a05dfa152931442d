package export

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

// signals are what the script does to inject and to heal a fault on some nodes.
var signals = map[string][2]string{
	"kill":          {"c.kill(%s)", "c.start(%s)"},
	"stop":          {"c.terminate(%s)", "c.start(%s)"},
	"lame-duck":     {"c.lameDuck(%s)", "c.start(%s)"},
	"restart":       {"c.terminate(%[1]s)\nc.start(%[1]s)", ""},
	"pause":         {"c.pause(%s)", "c.resume(%s)"},
	"wipe":          {"c.wipe(%s)", "c.revive(%s)"},
	"kill-and-wipe": {"c.kill(%[1]s)\nc.wipe(%[1]s)", "c.start(%s)"},
}

// inForce returns the event that the fault or action of a step took effect.
func inForce(h *history.History, st step) (e history.Event, index int, ok bool) {
	for i, e := range h.Events[st.event:] {
		if e.Kind == "fault" && e.Stage == history.StageInForce && strings.HasPrefix(e.Name, st.Label+" ") {
			return e, st.event + i, true
		}
	}
	return history.Event{}, 0, false
}

// fault translates a fault or an operator action, and reports whether the step is one that took
// effect.
func (s *script) fault(st step) bool {
	if st.Target.Role == faults.RoleEach { // a step for each node follows
		return true
	}
	e, end, ok := inForce(s.h, st)
	if !ok || st.Verb == "" {
		return false
	}
	if code, ok := signals[st.Verb]; ok {
		s.choose(st, e.Nodes)
		s.add(code[0], s.nodesOf(st.Label))
		if code[1] != "" {
			s.heals[st.Label] = fmt.Sprintf(code[1], s.nodesOf(st.Label))
		}
		return true
	}
	if s.damage(st, e) {
		return true
	}
	if s.operate(st, e, end) {
		return true
	}
	what := st.String()
	if len(e.Nodes) > 0 {
		what += " (here " + strings.Join(e.Nodes, ", ") + ")"
	}
	s.lack(what)
	return true
}

// damaged is how the probe describes one damaged file of one node: its path below the account, the
// offset, the first byte there now and before, and the two sizes. Bundles have no other record of it.
var damaged = regexp.MustCompile(
	`(?:^|; )[^:;]+: jetstream/[^/]+/(.+) at (\d+): (\w\w)\w*, before (\w\w)\w*; (\d+) bytes, before (\d+) \(`)

// ownNames are parts of a path that differ from run to run: those of Raft groups and snapshots.
var ownNames = regexp.MustCompile(`(^_js_/[SC]-R\d+[FM]-|/snapshots/snap\.)[^/]+`)

// damage repeats a flipped bit or a truncation, as the probe has measured it.
func (s *script) damage(st step, e history.Event) bool {
	m := damaged.FindStringSubmatch(e.Detail)
	if m == nil || len(e.Nodes) != 1 || st.Verb == "torn-write" {
		return false
	}
	path, offset, size, sizeBefore := "jetstream/*/"+ownNames.ReplaceAllString(m[1], "$1*"), m[2], m[5], m[6]
	now, _ := strconv.ParseUint(m[3], 16, 8) // 0 after a truncation
	before, _ := strconv.ParseUint(m[4], 16, 8)
	s.choose(st, e.Nodes)
	node := s.nodesOf(st.Label)
	if argsOf[struct{ Graceful bool }](st).Graceful {
		s.add("c.halt(%s, c.terminate)", node)
	}
	if size != sizeBefore {
		s.add("c.truncate(%s, %q, %s)", node, path, size)
	} else {
		s.add("c.flipBit(%s, %q, %s, %#02x)", node, path, offset, now^before)
	}
	s.heals[st.Label] = "c.revive(" + node + ")"
	return true
}
