package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// ACL compares what users could do with the access rules. An attempt is judged by the rules that
// may have been in force at its node from its invocation to its answer. While the node has not
// confirmed a change, either answer is correct, and the attempt is not counted.
type ACL struct {
	Window     Window   `json:"window"`
	Actions    []string `json:"actions,omitempty"`                   // empty means all
	Nodes      []string `json:"nodes,omitempty"`                     // empty means all
	Users      []string `json:"users,omitempty"`                     // prefixes of their names; empty means all
	MinCases   int      `json:"min_cases,omitempty" sparse:"true"`   // attempts with an answer and certain rules
	MinAllowed int      `json:"min_allowed,omitempty" sparse:"true"` // allowed ones among them
	MinRefused int      `json:"min_refused,omitempty" sparse:"true"` // refused ones among them
	MinEach    int      `json:"min_each,omitempty" sparse:"true"`    // of each action in Actions
	MinUsers   int      `json:"min_users,omitempty"`                 // with judged attempts
	MinChanges int      `json:"min_changes,omitempty" sparse:"true"` // confirmed changes of records in the window
	// largest share of attempts that cannot be judged; 0 means 0.5
	MaxUnsettled float64 `json:"max_unsettled,omitempty"`
	// Wrong makes one rule of the model wrong, for a negative control.
	Wrong string `json:"wrong,omitempty"`
}

const defaultUnsettled = 0.5

// Name implements Checker.
func (ACL) Name() string { return "acl" }

func (c ACL) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	rules, err := newRuleHistory(h, c.Wrong)
	if err != nil {
		return judgement{}, err
	}
	leaked := newViolation(CodeForbidden, promiseAccess,
		"{attempt|attempts} {was|were} allowed although the rules forbid {it|them}")
	blocked := newViolation(CodeWronglyRefused, promiseAccess,
		"{attempt|attempts} {was|were} refused although the rules allow {it|them}")
	var cases, allowed, unknown, uncertain, changes int
	users, actions := map[string]bool{}, map[string]int{}
	for op := range operations(h, "") {
		if slices.Contains(recordTargets, op.Target) && acked(op, "", recordChanges...) && w.Has(op.Complete) {
			changes++
		}
		if !c.judges(op, w) {
			continue
		}
		a, err := attemptOf(op)
		if err != nil {
			return judgement{}, err
		}
		may := rules.answers(a, op.Node, op.Invoke, op.Complete, nil)
		switch {
		case op.Outcome == history.Unknown:
			unknown++
			continue
		case may.yes && may.no:
			uncertain++
			continue
		}
		cases++
		users[a.user] = true
		actions[a.action]++
		if op.Outcome == history.OK {
			allowed++
			if !may.yes {
				leaked.add(atOps(op), "%s: %s allowed %q, which the rules forbid", a.user, op.Node, op.Key)
			}
		} else if !may.no {
			blocked.add(atOps(op), "%s: %s refused %q (%s), which the rules allow", a.user, op.Node, op.Key, orDash(op.Err))
		}
	}
	leaked.total, blocked.total = cases, cases
	j := judgement{
		figures: []Figure{count("cases", cases), count("allowed", allowed), count("refused", cases-allowed),
			count("unknown", unknown), count("in_change", uncertain), count("users", len(users)), count("changes", changes)},
		violations: []*violation{leaked, blocked},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewOps, cases, max(c.MinCases, 1), "attempts could be checked"),
			tooFew(CodeTooFewOps, allowed, c.MinAllowed, "attempts were allowed"),
			tooFew(CodeTooFewOps, cases-allowed, c.MinRefused, "attempts were refused"),
			tooFew(CodeTooFewClients, len(users), c.MinUsers, "users were checked"),
			tooFew(CodeTooFewEvents, changes, c.MinChanges, "changes were confirmed")),
		passReason: fmt.Sprintf("The rules were followed in %s by %s: %d allowed, %d refused. "+
			"The rules changed during %d more, and %d had no answer.%s", text.Count(cases, "{attempt|attempts}"),
			text.Count(len(users), "{user|users}"), allowed, cases-allowed, uncertain, unknown, bound(cases)),
	}
	for _, a := range sortedKeys(actions) {
		j.figures = append(j.figures, count("cases_"+a, actions[a]))
	}
	for _, a := range c.Actions {
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			tooFew(CodeTooFewOps, actions[a], c.MinEach, "attempts at %q could be checked", a))
	}
	total := cases + unknown + uncertain
	if float64(total-cases) > cmp.Or(c.MaxUnsettled, defaultUnsettled)*float64(total) {
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			inconclusive(CodeUnsettled,
				"%d of %d {attempt|attempts} cannot be checked: %d had no answer, and the rules changed during %d.", total-cases,
				total,
				unknown, uncertain))
	}
	return j, nil
}

// judges reports whether the claim is about the attempt.
func (c ACL) judges(op *history.Op, w Span) bool {
	action, _, _ := strings.Cut(op.Key, " ")
	return op.Kind == history.Access && w.Has(op.Invoke) &&
		(len(c.Actions) == 0 || slices.Contains(c.Actions, action)) &&
		(len(c.Nodes) == 0 || slices.Contains(c.Nodes, op.Node)) && hasPrefix(op.Target, c.Users)
}

// bound is the 95 % confidence bound on the failure rate after n attempts without a failure.
func bound(n int) string {
	return fmt.Sprintf(" 0 of %d were wrong: the rate is below %.2g with 95 %% confidence.", n, 3/float64(n))
}

func (c ACL) corruptions() []Corruption {
	return []Corruption{
		{"allow-forbidden", Fail, CodeForbidden, "a refused attempt that can be checked", c.invertAttempt(history.Failed)},
		{"refuse-allowed", Fail, CodeWronglyRefused, "an allowed attempt that can be checked", c.invertAttempt(history.OK)},
	}
}

// invertAttempt inverts one judged answer.
func (c ACL) invertAttempt(was history.Outcome) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		w, _ := c.Window.Span(h)
		rules, err := newRuleHistory(h, c.Wrong)
		if err != nil {
			return ""
		}
		return change(rng, &h.Ops, func(op *history.Op) bool {
			if !c.judges(op, w) || op.Outcome != was {
				return false
			}
			a, err := attemptOf(op)
			may := rules.answers(a, op.Node, op.Invoke, op.Complete, nil)
			return err == nil && may.yes != may.no
		}, invertAnswer)
	}
}
