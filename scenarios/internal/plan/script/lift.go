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
// becomes Async.

// auditMark is the mark in a history at which the audit, the read-back at the end of a run, begins.
const auditMark = "audit"

// A timedStep is a step with its start and end times, in nanoseconds on the history's clock.
type timedStep struct {
	Step

	From, To int64
}

// FromHistory builds a script from the requests in h, the harness's own restarts and waits for convergence, and the
// injected faults. Each injected fault must have At set, relative to the history time since. The script has no steps if
// h has no recorded request.
func FromHistory(h *history.History, injected []engine.StepSpec, since int64) Script {
	all := requestSteps(h, nil, func(*history.Op) bool { return true })
	if len(all) == 0 {
		return Script{}
	}
	first := all[0].From
	for i, f := range slices.Concat(trimOverlaps(injected), harnessRestarts(h, since)) {
		from, to := since+int64(*f.At), since+int64(*f.At+f.For)
		first = min(first, from)
		f.Label = fmt.Sprint("f", i+1)
		f.At, f.For = nil, 0
		definition, _ := faults.Lookup(f.Verb)
		all = append(all, timedStep{Step{Do: Fault, Fault: f, Async: definition.Has(faults.Instant)}, from, from})
		// An instant fault is a one-time action, which has no duration and needs no Heal step.
		if !definition.Has(faults.Instant) {
			all = append(all, timedStep{Step{Do: Heal, Fault: engine.StepSpec{Label: f.Label}}, to, to})
		}
	}
	for _, e := range h.Events {
		if c, is := e.Convergence(); is && e.At > first {
			all = append(all, timedStep{Step{Do: Converge}, e.At, e.At})
			if !c.OK { // the run has already failed, so later steps are not needed
				all = slices.DeleteFunc(all, func(t timedStep) bool { return t.From >= e.At })
				break
			}
		}
	}
	return Script{Steps: tidy(sequence(all))}
}

// trimOverlaps returns the faults sorted by start time. If a fault stops or pauses a node that an earlier fault still
// has stopped or paused, the earlier fault is shortened to end at that moment. The explorer lets such faults overlap,
// but the fault catalogue can only stop a daemon that is running.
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
	slices.SortStableFunc(all, func(a, b timedStep) int { return cmp.Compare(a.From, b.From) })
	for i, t := range all {
		next := t.To
		if i+1 < len(all) {
			next = all[i+1].From
		}
		if next < t.To || t.Got == NoAnswer {
			t.Async = t.Do == Request
			t.To = t.From
		}
		steps = append(steps, t.Step)
		if pause := time.Duration(next - t.To).Round(time.Microsecond); pause > 0 {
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
		if e.Data[history.DataUnprobed] == "power-failure" && e.Stage == history.StageInForce {
			verb = "power-failure" // not an injected power failure, which has parameters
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
	streamBySubject := map[string]string{} // stream names, by configured subject
	for i := range h.Ops {
		op := &h.Ops[i]
		// Wire holds a request's message and its answers. Without it, the request cannot be replayed.
		if op.Wire == nil || op.Kind == history.Received || !selected(op) {
			continue
		}
		s := stepOf(op, h.Start)
		s.Witness = slices.Contains(witnesses, op.ID)
		unsent := op.Outcome == history.Failed && len(op.Wire.Answers) == 0 && !s.Witness
		// The player sends flow control responses and the chunks of a restore by itself.
		if api := s.Call().API; unsent || api == "FC" || api == "SNAPSHOT.RESTORE" {
			continue
		}
		// A publish does not name its stream, so learn each stream's subjects from the steps that configure it.
		var subjects []string
		_ = json.Unmarshal(s.config()["subjects"], &subjects) // most steps have none
		for _, subject := range subjects {
			streamBySubject[subject] = cmp.Or(streamBySubject[subject], s.Stream)
		}
		for _, subject := range slices.Sorted(maps.Keys(streamBySubject)) {
			if s.Stream == "" && history.Matches(subject, s.Subject) {
				s.Stream = streamBySubject[subject]
			}
		}
		sentAt, completedAt := op.Invoke, op.Complete
		all = append(all, timedStep{s, sentAt, max(sentAt, completedAt)})
	}
	return all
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
	unseen := false // a witness is a delivery to a subscription, which no step shows
	for i := range h.Ops {
		op := &h.Ops[i]
		isWitness := slices.Contains(witnesses, op.ID)
		if isWitness {
			lastWitnessAt = max(lastWitnessAt, op.Invoke)
			unseen = unseen || op.Kind == history.Received
		}
		if n := int(op.Prev); op.Kind == history.Sent && n > 0 && n <= len(steps) {
			steps[n-1] = steps[n-1].withAnswer(op)
			steps[n-1].Witness = steps[n-1].Witness || isWitness
		}
	}
	began, audited := h.Mark(auditMark)
	audit := requestSteps(h, witnesses, func(op *history.Op) bool {
		return audited && op.Invoke >= began && op.Invoke <= lastWitnessAt
	})
	// Of the audit, keep the witnesses and the requests that may have changed something before them.
	audit = slices.DeleteFunc(audit, func(t timedStep) bool { return t.IsReadOnly() && !t.Witness })
	for i := range audit {
		audit[i].Node = ""
	}
	return Script{Steps: steps, FailedInDelivery: unseen,
		Audit: mapSteps(sequence(audit), func(s *Step) { s.Async = false })}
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
