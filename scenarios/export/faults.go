package export

import (
	"fmt"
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
	if s.damage(st, e) || s.operate(st, e, end) {
		return true
	}
	what := st.String()
	if len(e.Nodes) > 0 {
		what += " (here " + strings.Join(e.Nodes, ", ") + ")"
	}
	s.lack(what)
	return true
}

// damage repeats the damage to one file of one node, as the probe has measured it.
func (s *script) damage(st step, e history.Event) bool {
	_, path, ok := strings.Cut(e.Detail, ": jetstream/")
	if !ok || len(e.Nodes) != 1 {
		return false
	}
	path, _, _ = strings.Cut(path, " ")
	_, path, _ = strings.Cut(path, "/") // the script has another account
	figure := func(name string) float64 {
		v, measured := e.Data[e.Nodes[0]+"."+name].(float64)
		ok = ok && measured
		return v
	}
	offset, size, before := figure("offset"), figure("size"), figure("size_before")
	if !ok || size < 0 {
		return false
	}
	s.choose(st, e.Nodes)
	node := s.nodesOf(st.Label)
	if size != before {
		s.add("c.truncate(%s, %q, %.0f)", node, "jetstream/*/"+path, size)
	} else {
		s.add("c.flipBit(%s, %q, %.0f)", node, "jetstream/*/"+path, offset)
	}
	s.heals[st.Label] = "c.revive(" + node + ")"
	return true
}
