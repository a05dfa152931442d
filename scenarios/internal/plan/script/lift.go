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

// This file converts the recorded history of a failed run into a script ([FromHistory]), a list of steps that can be
// replayed and shortened. It also annotates a script with the answers that it got in a run ([Script.WithAnswers]).
//
// A history has concurrent operations with start and end times, whereas a script is sequential. Operations are
// therefore sorted by start time, the gaps between them become Wait steps, and a request that overlapped the next step
// becomes Async. For example:
//
//	history:  publish a from 0 to 3 ms, publish b from 1 to 4 ms, get from 9 to 10 ms
//	script:   publish a (async), wait 1ms, publish b, wait 5ms, get

// auditMark is the mark in a history at which the audit, the read-back at the end of a run, begins.
const auditMark = "audit"

// A timedStep is a step with its start and end times, in nanoseconds on the history's clock.
type timedStep struct {
	Step

	start, end int64
}

// FromHistory builds a script from the requests in h, the harness's own restarts and waits for convergence, and the
// injected faults. Each injected fault must have At set, relative to the history time since. The script has no steps if
// h has no recorded request.
func FromHistory(h *history.History, injected []engine.StepSpec, since int64) Script {
	steps := requestSteps(h, nil, func(*history.Op) bool { return true })
	if len(steps) == 0 {
		return Script{}
	}
	scriptStart := steps[0].start
	for i, fault := range slices.Concat(trimOverlaps(injected), harnessRestarts(h, since)) {
		scriptStart = min(scriptStart, since+int64(*fault.At))
		steps = append(steps, faultSteps(fault, fmt.Sprint("f", i+1), since)...)
	}
	for _, e := range h.Events {
		convergence, isConvergence := e.Convergence()
		if !isConvergence || e.At <= scriptStart {
			continue
		}
		if !convergence.OK { // the run has already failed, so later steps are not needed
			steps = slices.DeleteFunc(steps, func(t timedStep) bool { return t.start >= e.At })
			break
		}
		steps = append(steps, instantStep(Step{Do: Converge}, e.At))
	}
	return Script{Steps: tidy(sequence(steps))} // tidy merges adjacent waits, and drops steps without an effect
}

func instantStep(s Step, at int64) timedStep { return timedStep{Step: s, start: at, end: at} }

// faultSteps converts a fault, whose At is relative to since, into a Fault step and a Heal step with the given label. A
// one-time action has no duration, and gets no Heal step.
func faultSteps(fault engine.StepSpec, label string, since int64) []timedStep {
	injectedAt := since + int64(*fault.At)
	healedAt := injectedAt + int64(fault.For)
	fault.Label = label
	fault.At, fault.For = nil, 0
	if definition, _ := faults.Lookup(fault.Verb); definition.Has(faults.Instant) {
		return []timedStep{instantStep(Step{Do: Fault, Fault: fault, Async: true}, injectedAt)}
	}
	return []timedStep{
		instantStep(Step{Do: Fault, Fault: fault}, injectedAt),
		instantStep(Step{Do: Heal, Fault: engine.StepSpec{Label: label}}, healedAt),
	}
}

// trimOverlaps returns the faults sorted by start time. If a fault stops or pauses a node that an earlier fault still
// has stopped or paused, the earlier fault is shortened to end at that moment. Exploration lets such faults overlap,
// but a script's fault can only stop a server that is running.
func trimOverlaps(all []engine.StepSpec) []engine.StepSpec {
	suspends := func(f engine.StepSpec) bool { return endsProcess(f) || f.Verb == "pause" }
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b engine.StepSpec) int { return cmp.Compare(*a.At, *b.At) })
	for i, f := range all {
		hit := func(id cluster.NodeID) bool { return slices.Contains(f.Target.Nodes, id) }
		for k, earlier := range all[:i] {
			overlap := *earlier.At + earlier.For - *f.At
			if overlap > 0 && suspends(earlier) && suspends(f) && slices.ContainsFunc(earlier.Target.Nodes, hit) {
				all[k].For -= overlap
			}
		}
	}
	return all
}

// sequence sorts steps by start time, and inserts waits that reproduce the recorded timing. A request becomes Async if
// it got no answer or was still in flight when the next step started.
func sequence(all []timedStep) (steps []Step) {
	slices.SortStableFunc(all, func(a, b timedStep) int { return cmp.Compare(a.start, b.start) })
	for i, t := range all {
		nextStart := t.end
		if i+1 < len(all) {
			nextStart = all[i+1].start
		}
		waitFrom := t.end
		if overlapsNext := nextStart < t.end; overlapsNext || t.Got == NoAnswer {
			t.Async = t.Do == Request
			waitFrom = t.start
		}
		steps = append(steps, t.Step)
		if pause := time.Duration(nextStart - waitFrom).Round(time.Microsecond); pause > 0 {
			steps = append(steps, Step{Do: Wait, For: faults.Duration(pause)})
		}
	}
	return steps
}

// harnessRestarts returns, as faults, the node stops that the harness performed itself. Each fault lasts until the next
// node start. Times are relative to since.
func harnessRestarts(h *history.History, since int64) (all []engine.StepSpec) {
	verbs := map[string]string{"stopped with SIGKILL": "kill", "stopped with SIGTERM": "stop"}
	var down *engine.StepSpec // the restart in progress; nodes that stop before the next start join it
	for _, e := range h.Events {
		at := faults.Duration(e.At - since)
		verb := verbs[e.Name]
		// The harness describes its own power cut with exactly this word. The description of an injected power failure
		// also has parameters.
		if e.Data[history.DataUnprobed] == "power-failure" && e.Stage == history.StageInForce {
			verb = "power-failure"
		}
		switch {
		case verb != "":
			down = cmp.Or(down, &engine.StepSpec{Verb: verb, At: &at})
			for _, node := range e.Nodes {
				down.Target.Nodes = append(down.Target.Nodes, cluster.NodeID(node))
			}
		case down != nil && e.Kind == "node" && e.Name == "started":
			down.For = at - *down.At
			all = append(all, *down)
			down = nil
		}
	}
	return all
}

// requestSteps converts the selected operations of h into steps, and marks the witnesses: the operations that a
// checker cited as evidence of the failure. It skips requests that cannot have reached a server, unless they are
// witnesses.
func requestSteps(h *history.History, witnesses []int64, selected func(*history.Op) bool) (all []timedStep) {
	streams := streamsBySubject{}
	for i := range h.Ops {
		op := &h.Ops[i]
		// Wire holds a request's message and its answers. Without it, the request cannot be replayed.
		if op.Wire == nil || op.Kind == history.Received || !selected(op) {
			continue
		}
		s := stepOf(op, h.Start)
		s.Witness = slices.Contains(witnesses, op.ID)
		unsent := op.Outcome == history.Failed && len(op.Wire.Answers) == 0
		// A replay sends flow control responses and the chunks of a restore by itself.
		api := s.Call().API
		isAutomatic := api == "FC" || api == "SNAPSHOT.RESTORE"
		if isAutomatic || unsent && !s.Witness {
			continue
		}
		streams.learn(s)
		if s.Stream == "" {
			s.Stream = streams.find(s.Subject)
		}
		sentAt, completedAt := op.Invoke, op.Complete
		all = append(all, timedStep{Step: s, start: sentAt, end: max(sentAt, completedAt)})
	}
	return all
}

// streamsBySubject maps the subjects that streams were configured with to the streams' names. It is needed because a
// publish does not name its stream.
type streamsBySubject map[string]string

// learn adds the subjects of the stream that s configures, if any. The first stream to use a subject keeps it.
func (m streamsBySubject) learn(s Step) {
	var subjects []string
	_ = json.Unmarshal(s.config()["subjects"], &subjects) // most steps have none
	for _, subject := range subjects {
		m[subject] = cmp.Or(m[subject], s.Stream)
	}
}

// find returns the stream that stores subject, or "".
func (m streamsBySubject) find(subject string) string {
	for _, filter := range slices.Sorted(maps.Keys(m)) {
		if m[filter] != "" && history.Matches(filter, subject) {
			return m[filter]
		}
	}
	return ""
}

var absoluteTime = regexp.MustCompile(`2\d{3}-\d\d-\d\dT[\d:.]+Z`)

// stepOf converts a recorded operation into a step. start is the wall-clock time at which the history begins. To make
// the step repeatable, timestamps become offsets such as "{now+2s}", and an ack's subject is reduced to its consumer
// and stream sequence.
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
	w, subject := op.Wire, op.Key
	s := Step{Do: Request, Client: Client{Node: op.Node, Account: w.Account}, Subject: subject, Reply: w.Reply,
		Data: relative(w.Data), Padding: w.Padding}
	s.Header = mapHeader(w.Header, func(_, value string) string { return relative(value) })
	switch {
	case op.Kind == history.Subscribe:
		s.Do, s.Queue = Subscribe, op.Value
	case op.Kind == history.Unsubscribe:
		s.Do = Unsubscribe
	case op.Outcome == history.OK && len(w.Answers) == 0: // succeeded without an answer, so it expected none
		s.Do = Send
	}
	if d := ParseDelivery(subject); d.Seq > 0 { // an ack
		s.Subject, s.Seq = d.Consumer, d.Seq
	}
	s.Stream = s.Call().Stream
	switch s.Call().API {
	case Snapshot: // the recorded inbox belongs to the original run's client
		s.Data = parseObject(s.Data).without("deliver_subject").String()
	case Restore: // a replay restores the stream's latest snapshot, not the recorded one
		s.Data = ""
	}
	return s.WithoutDefaults().withAnswer(op)
}

// withAnswer returns the step with Got, and for a publish also Seq, set from op.
func (s Step) withAnswer(op *history.Op) Step {
	if s.Do != Request || s.isAutoAck(op) {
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

// WithAnswers returns a copy of the script annotated with the results of h, which must be a run of this script: it sets
// each step's Got and Witness, and the script's Audit and FailedInDelivery. witnesses are the IDs of the operations
// that a checker cited as evidence.
//
// In such a run, a request's [history.Op.Prev] is the number of its step.
func (s Script) WithAnswers(h *history.History, witnesses []int64) Script {
	steps := slices.Clone(s.Steps)
	for i := range steps {
		steps[i].Got, steps[i].Witness = "", false
	}
	var lastWitnessAt int64
	failedInDelivery := false
	for i := range h.Ops {
		op := &h.Ops[i]
		isWitness := slices.Contains(witnesses, op.ID)
		if isWitness {
			lastWitnessAt = max(lastWitnessAt, op.Invoke)
			failedInDelivery = failedInDelivery || op.Kind == history.Received
		}
		if number := int(op.Prev); op.Kind == history.Sent && number > 0 && number <= len(steps) {
			step := &steps[number-1]
			*step = step.withAnswer(op)
			step.Witness = step.Witness || isWitness
		}
	}
	return Script{Steps: steps, FailedInDelivery: failedInDelivery, Audit: auditSteps(h, witnesses, lastWitnessAt)}
}

// auditSteps returns the requests of the audit in h that show the failure: the witnesses, and the requests that may
// have changed something before the last witness. These steps only document the failure, and are never run.
func auditSteps(h *history.History, witnesses []int64, lastWitnessAt int64) []Step {
	auditStart, audited := h.Mark(auditMark)
	audit := requestSteps(h, witnesses, func(op *history.Op) bool {
		return audited && op.Invoke >= auditStart && op.Invoke <= lastWitnessAt
	})
	audit = slices.DeleteFunc(audit, func(t timedStep) bool { return t.IsReadOnly() && !t.Witness })
	for i := range audit {
		audit[i].Node = ""
	}
	return mapSteps(sequence(audit), func(s *Step) { s.Async = false })
}

// Unanswered returns a script with only the steps of s, without the annotations that [Script.WithAnswers] adds.
func (s Script) Unanswered() Script {
	return Script{Steps: mapSteps(s.Steps, func(step *Step) {
		step.Got, step.Witness = "", false
		if step.Call().API != Ack { // an ack's Seq says which message to ack, so it is no annotation
			step.Seq = 0
		}
	})}
}
