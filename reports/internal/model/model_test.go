package model

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

// An example shows one rule. Its history keeps the rule, or breaks it if told so.
type example struct {
	name  string
	rule  *Rule
	write func(s *script, broken bool)
}

func ifElse[T any](condition bool, then, otherwise T) T {
	if condition {
		return then
	}
	return otherwise
}

func examples() []example {
	return slices.Concat(streamExamples(), consumerExamples(), amnesiaExamples(), excuseExamples(),
		copyExamples(), batchExamples(), counterExamples(), scheduleExamples(), coreExamples(),
		refusalExamples(), updateExamples(), advisoryExamples(), startTimeExamples())
}

func TestEachRuleRejectsAHistoryThatBreaksIt(t *testing.T) {
	t.Parallel()
	for _, rule := range Rules() {
		if !slices.ContainsFunc(examples(), func(x example) bool { return x.rule == rule }) {
			t.Errorf("the rule %s has no example", rule.Code)
		}
	}
	for _, x := range examples() {
		t.Run(x.rule.Code+"/"+x.name, func(t *testing.T) {
			t.Parallel()
			var good, bad script
			x.write(&good, false)
			x.write(&bad, true)
			if r := Check(&good.History, Options{}); len(r.Violations) > 0 || r.Examined[x.rule] == 0 {
				t.Errorf("the sound history: %d checks of the rule, violations %+v", r.Examined[x.rule], r.Violations)
			}
			r := Check(&bad.History, Options{})
			if !slices.ContainsFunc(r.Violations, func(v Violation) bool { return v.Rule == x.rule }) {
				t.Errorf("the broken history has only the violations %+v", r.Violations)
			}
		})
	}
}

func TestAPrefixSelectsStreams(t *testing.T) {
	t.Parallel()
	for _, x := range examples() {
		var bad script
		x.write(&bad, true)
		r := Check(&bad.History, Options{StreamPrefix: "other"})
		if len(r.Violations)+len(r.Examined)+len(r.DeterminedGets)+len(r.Forgeries) > 0 {
			t.Errorf("%s counts for another stream: %+v", x.name, r)
		}
		// Every stream in the examples has a name of one letter. Core NATS belongs to no stream.
		found := 0
		for letter := 'A'; letter <= 'Z'; letter++ {
			found += len(Check(&bad.History, Options{StreamPrefix: string(letter)}).Violations)
		}
		want := len(Check(&bad.History, Options{}).Violations)
		if found != want && !slices.Contains(coreRules(), x.rule) {
			t.Errorf("%s/%s: %d of %d violations count for a stream", x.rule.Code, x.name, found, want)
		}
	}
}

// A script writes a history in which each operation begins after the one before has ended.
type script struct {
	history.History
	now int64
}

// request adds one with its answers, or with an unknown outcome if there are none. The result is valid
// until the next operation is added.
func (s *script) request(subject string, m history.Message, answers ...history.Message) *history.Op {
	const took = 1_000_000
	op := history.Op{ID: int64(len(s.Ops) + 1), Client: "c", Kind: history.Sent, Key: subject, Invoke: s.now + took,
		Complete: s.now + 2*took, Wire: &history.Wire{Message: m, Answers: answers}}
	for i := range answers {
		op.Outcome, answers[i].At = history.OK, op.Complete
	}
	s.now, s.Ops = op.Complete, append(s.Ops, op)
	return &s.Ops[len(s.Ops)-1]
}
