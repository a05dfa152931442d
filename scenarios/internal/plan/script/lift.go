package script

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// auditMark begins the reading back, in a history.
const auditMark = "audit"

// A timed step has its place in a history.
type timed struct {
	Step

	From, To int64
}

// Lift makes a script of the requests in a history, of the restarts and waits of the harness, and of some
// faults whose times count from a moment of that history. It has no steps if no request was recorded.
func Lift(h *history.History, injected []engine.StepSpec, since int64) Script {
	all := requests(h, nil, func(*history.Op) bool { return true })
	if len(all) == 0 {
		return Script{}
	}
	first := all[0].From
	for i, f := range slices.Concat(inTurn(injected), restarts(h, since)) {
		from, to := since+int64(*f.At), since+int64(*f.At+f.For)
		f.Label, f.At, f.For, first = fmt.Sprint("f", i+1), nil, 0, min(first, from)
		d, _ := faults.Lookup(f.Verb)
		all = append(all, timed{Step{Do: Fault, Fault: f, Async: d.Has(faults.Instant)}, from, from})
		if !d.Has(faults.Instant) {
			all = append(all, timed{Step{Do: Heal, Fault: engine.StepSpec{Label: f.Label}}, to, to})
		}
	}
	for _, e := range h.Events {
		if c, is := e.Convergence(); is && e.At > first {
			all = append(all, timed{Step{Do: Converge}, e.At, e.At})
			if !c.OK { // the run has failed by now
				all = slices.DeleteFunc(all, func(t timed) bool { return t.From >= e.At })
				break
			}
		}
	}
	return Script{Steps: tidy(inOrder(all))}
}

// inTurn ends a fault that holds a process when the next such fault hits it. An explorer lets them overlap, but
// the catalogue stops only a daemon that runs.
func inTurn(all []engine.StepSpec) []engine.StepSpec {
	holds := func(f engine.StepSpec) bool { return endsProcess(f) || f.Verb == "pause" }
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b engine.StepSpec) int { return cmp.Compare(*a.At, *b.At) })
	for i, f := range all {
		hit := func(id cluster.NodeID) bool { return slices.Contains(f.Target.Nodes, id) }
		for k, earlier := range all[:i] {
			left := *earlier.At + earlier.For - *f.At
			if left > 0 && holds(earlier) && holds(f) && slices.ContainsFunc(earlier.Target.Nodes, hit) {
				all[k].For -= left
			}
		}
	}
	return all
}

// inOrder keeps the pace of steps, and lets those overlap that did.
func inOrder(all []timed) (steps []Step) {
	slices.SortStableFunc(all, func(a, b timed) int { return cmp.Compare(a.From, b.From) })
	for i, t := range all {
		next := t.To
		if i+1 < len(all) {
			next = all[i+1].From
		}
		if next < t.To || t.Got == NoAnswer {
			t.Async, t.To = t.Do == Request, t.From
		}
		steps = append(steps, t.Step)
		if pause := time.Duration(next - t.To).Round(time.Microsecond); pause > 0 {
			steps = append(steps, Step{Do: Wait, For: faults.Duration(pause)})
		}
	}
	return steps
}

// restarts returns as faults the stops that the harness itself has made. Each lasts until its next start.
func restarts(h *history.History, since int64) (all []engine.StepSpec) {
	verbs := map[string]string{"stopped with SIGKILL": "kill", "stopped with SIGTERM": "stop"}
	var down *engine.StepSpec
	for _, e := range h.Events {
		at, verb := faults.Duration(e.At-since), verbs[e.Name]
		if e.Data[history.DataUnprobed] == "power-failure" && e.Stage == history.StageInForce {
			verb = "power-failure" // an injected one has parameters
		}
		switch {
		case verb != "":
			down = cmp.Or(down, &engine.StepSpec{Verb: verb, At: &at})
			for _, node := range e.Nodes {
				down.Target.Nodes = append(down.Target.Nodes, cluster.NodeID(node))
			}
		case down != nil && e.Kind == "node" && e.Name == "started":
			down.For = at - *down.At
			all, down = append(all, *down), nil
		}
	}
	return all
}

// requests returns the wanted operations that may have reached a server.
func requests(h *history.History, witnesses []int64, wanted func(*history.Op) bool) (all []timed) {
	owners := map[string]string{} // streams by their subjects
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Wire == nil || op.Kind == history.Received || !wanted(op) {
			continue
		}
		s := stepOf(op, h.Start)
		s.Witness = slices.Contains(witnesses, op.ID)
		unsent := op.Outcome == history.Failed && len(op.Wire.Answers) == 0 && !s.Witness
		if api := s.Call().API; unsent || api == "FC" || api == "SNAPSHOT.RESTORE" { // a player sends these by itself
			continue
		}
		var subjects []string
		_ = json.Unmarshal(s.config()["subjects"], &subjects) // most steps have none
		for _, subject := range subjects {
			owners[subject] = cmp.Or(owners[subject], s.Stream)
		}
		for _, subject := range slices.Sorted(maps.Keys(owners)) {
			if s.Stream == "" && history.Matches(subject, s.Subject) {
				s.Stream = owners[subject]
			}
		}
		all = append(all, timed{s, op.Invoke, max(op.Invoke, op.Complete)})
	}
	return all
}

var absoluteTime = regexp.MustCompile(`2\d{3}-\d\d-\d\dT[\d:.]+Z`)

func stepOf(op *history.Op, start time.Time) Step {
	relative := func(text string) string {
		return absoluteTime.ReplaceAllStringFunc(text, func(match string) string {
			t, err := time.Parse(time.RFC3339Nano, match)
			if err != nil {
				return match
			}
			d := (t.Sub(start) - time.Duration(op.Invoke)).Round(time.Millisecond)
			return strings.Replace("{now+"+d.String()+"}", "+-", "-", 1)
		})
	}
	w := op.Wire
	s := Step{Do: Request, Client: Client{op.Node, w.Account}, Subject: op.Key, Reply: w.Reply, Data: relative(w.Data),
		Padding: w.Padding}
	s.Header = mapValues(w.Header, func(_, value string) string { return relative(value) })
	switch {
	case op.Kind == history.Subscribe:
		s.Do, s.Queue = Subscribe, op.Value
	case op.Kind == history.Unsubscribe:
		s.Do = Unsubscribe
	case op.Outcome == history.OK && len(w.Answers) == 0:
		s.Do = Send
	}
	if d := ParseDelivery(op.Key); d.Seq > 0 {
		s.Subject, s.Seq = d.Consumer, d.Seq
	}
	switch s.Stream = s.Call().Stream; s.Call().API {
	case Snapshot:
		s.Data = parse(s.Data).without("deliver_subject").String()
	case Restore:
		s.Data = ""
	}
	return s.WithoutDefaults().answered(op)
}

// answered notes what an operation got.
func (s Step) answered(op *history.Op) Step {
	if s.Do != Request || s.acksWith(op) {
		return s
	}
	answers := answersOf(op)
	s.Got = Gist(answers...)
	var ack nats.PubAck
	if s.Call().API == Publish && len(answers) > 0 && json.Unmarshal(answers[0].Data, &ack) == nil && !ack.Duplicate {
		s.Seq = ack.Sequence
	}
	return s
}

func answersOf(op *history.Op) (answers []*nats.Msg) {
	for _, a := range op.Wire.Answers {
		answers = append(answers, &nats.Msg{Subject: a.Subject, Reply: a.Reply, Header: a.Header, Data: []byte(a.Data)})
	}
	return answers
}

// Answered returns the script with what it got in a run. There, the Prev of a request is the number of its
// step. witnesses are the operations that a violation names.
func (s Script) Answered(h *history.History, witnesses []int64) Script {
	steps := slices.Clone(s.Steps)
	for i := range steps {
		steps[i].Got, steps[i].Witness = "", false
	}
	last, unseen := int64(0), false
	for i := range h.Ops {
		op := &h.Ops[i]
		named := slices.Contains(witnesses, op.ID)
		if named {
			last, unseen = max(last, op.Invoke), unseen || op.Kind == history.Received
		}
		if n := int(op.Prev); op.Kind == history.Sent && n > 0 && n <= len(steps) {
			steps[n-1] = steps[n-1].answered(op)
			steps[n-1].Witness = steps[n-1].Witness || named
		}
	}
	began, audited := h.Mark(auditMark)
	audit := requests(h, witnesses, func(op *history.Op) bool {
		return audited && op.Invoke >= began && op.Invoke <= last
	})
	audit = slices.DeleteFunc(audit, func(t timed) bool { return t.Reads() && !t.Witness })
	for i := range audit {
		audit[i].Node = ""
	}
	return Script{Steps: steps, Unseen: unseen, Audit: each(inOrder(audit), func(s *Step) { s.Async = false })}
}

// Unanswered returns only what a player needs.
func (s Script) Unanswered() Script {
	return Script{Steps: each(s.Steps, func(step *Step) {
		step.Got, step.Witness = "", false
		if step.Call().API != Ack {
			step.Seq = 0
		}
	})}
}
