package check

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/controlapi"
	"github.com/unibus/unibus/reports/text"
)

// TargetAPI is the target of [history.Admin] operations.
const TargetAPI = "control/api"

// ControlAPI demands that calls about users, roles and rooms are linearizable: a model of the API
// gives the same answers in some order of the calls.
//
// A node that is behind may read old records, and refuse a change because of them. So reads and
// refusals count only at a node that has confirmed all earlier changes. Every success of a change
// counts, also one that says that nothing had to change.
type ControlAPI struct {
	MinCalls int `json:"min_calls,omitempty"` // that can be judged; 0 means 1
}

// Name implements Checker.
func (ControlAPI) Name() string { return "control-api" }

func (c ControlAPI) judge(h *history.History) (judgement, error) {
	byPrefix, err := apiSteps(h)
	if err != nil {
		return judgement{}, err
	}
	wrong := newViolation(CodeNotLinear, promiseAPI, "{set|sets} of records had calls that are not linearizable")
	wrong.total = len(byPrefix)
	var whyInconclusive error
	outcomes := map[history.Outcome]int{}
	for _, prefix := range sortedKeys(byPrefix) {
		for _, s := range byPrefix[prefix] {
			outcomes[s.Op.Outcome]++
		}
		err := controlapi.Search(byPrefix[prefix])
		if m, ok := errors.AsType[*controlapi.Mismatch](err); ok {
			wrong.add(atOps(m.Op), "%v", m)
		} else if err != nil {
			whyInconclusive = inconclusive(CodeUnsettled, "The calls about %s* cannot be checked: %v.", prefix, err)
		}
	}
	calls := outcomes[history.OK] + outcomes[history.Failed]
	if whyInconclusive == nil {
		whyInconclusive = tooFew(CodeTooFewOps, calls, max(c.MinCalls, 1), "calls could be checked")
	}
	return judgement{
		figures: []Figure{count("calls", calls), count("refused", outcomes[history.Failed]),
			count("unknown", outcomes[history.Unknown])},
		violations: []*violation{wrong}, whyInconclusive: whyInconclusive,
		passReason: text.Sprintf(
			"A model of the API gives the same answers to {the|all} %d {call|calls}, %d {refusal|refusals} among them. %d "+
				"{change|changes} had no answer.",
			calls, outcomes[history.Failed], outcomes[history.Unknown]),
	}, nil
}

// apiSteps returns the calls that say something about the records, by the prefix of their names.
func apiSteps(h *history.History) (map[string][]controlapi.Step, error) {
	var all, changes []controlapi.Step
	for op := range operations(h, TargetAPI, history.Admin) {
		s := controlapi.Step{Op: op}
		if history.DecodeJSON([]byte(op.Value), &s.ControlCall) != nil || !controlapi.Knows(s.Method) {
			return nil, inconclusive(CodeBadRecord, "Operation %d is not a call of the control API.", op.ID)
		}
		refused := op.Err == controlapi.Conflict || op.Err == controlapi.NotFound
		switch {
		case op.Outcome != history.Failed && !s.Reads():
			changes = append(changes, s)
		case op.Outcome == history.OK || op.Outcome == history.Failed && refused:
			all = append(all, s)
		}
	}
	all = slices.DeleteFunc(all, func(s controlapi.Step) bool { return mayBeBehind(h, s.Op, changes) })
	byPrefix := map[string][]controlapi.Step{}
	for _, s := range append(all, changes...) {
		byPrefix[s.Op.Key] = append(byPrefix[s.Op.Key], s)
	}
	return byPrefix, nil
}

// mayBeBehind reports whether the node of a call may have lacked a change that was made before it. A
// node has a change once it confirms a later one of that kind, or the cluster has converged.
func mayBeBehind(h *history.History, call *history.Op, changes []controlapi.Step) bool {
	var converged int64
	for _, e := range h.Events {
		if c, ok := e.Convergence(); ok && c.OK && e.At <= call.Invoke {
			converged = max(converged, e.At)
		}
	}
	confirmed, missed := map[string]int64{}, map[string]int64{} // the last invocation, by kind
	for _, s := range changes {
		switch op, kind := s.Op, s.Kind(); {
		case op.Invoke > call.Complete:
		case !slices.Contains(strings.Split(op.Applied, ","), call.Node):
			missed[kind] = max(missed[kind], op.Invoke, op.Complete)
		case s.Answer.Changed && op.Complete <= call.Invoke:
			confirmed[kind] = max(confirmed[kind], op.Invoke)
		}
	}
	return slices.ContainsFunc(sortedKeys(missed), func(kind string) bool {
		return missed[kind] > max(converged, confirmed[kind])
	})
}

func (c ControlAPI) corruptions() []Corruption {
	return []Corruption{
		{"read-other-name", Fail, CodeNotLinear, "a record that was read", corruptCall(func(s *controlapi.Step) bool {
			if len(s.Answer.Records) == 0 {
				return false
			}
			s.Answer.Records[0].Name = neverSent
			return true
		})},
		{"change-nothing", Fail, CodeNotLinear, "a user that was added", corruptCall(func(s *controlapi.Step) bool {
			added := s.Method == "users.add" && s.Answer.Changed
			s.Request.Name, s.Answer.Changed = neverSent, false
			return added
		})},
	}
}

// corruptCall changes one of the judged calls for which f returns true.
func corruptCall(f func(s *controlapi.Step) bool) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		byPrefix, _ := apiSteps(h) // the checker has passed on it
		changed := map[int64]string{}
		for _, steps := range byPrefix {
			for _, s := range steps {
				if f(&s) {
					changed[s.Op.ID] = Encode(s.ControlCall)
				}
			}
		}
		return change(rng, &h.Ops, func(op *history.Op) bool { return changed[op.ID] != "" }, func(op *history.Op) string {
			op.Value = changed[op.ID]
			return fmt.Sprintf("changed call %d to %s", op.ID, op.Value)
		})
	}
}
