package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Effect measures how long a confirmed change takes to be in effect at every node that confirmed
// it. The measure ends with the first attempt that the new rules answer differently from the old
// ones, and that got the new answer.
//
// That is an upper bound: it includes the wait for the next attempt and its duration. The lower
// bound is the start of the last attempt that still got the old answer. Fail needs a lower bound
// above the limit, Pass an upper bound below it. Between them the machine was too slow to tell.
// Changes that no attempt can show are not counted.
type Effect struct {
	Window Window   `json:"window"`
	Users  []string `json:"users"` // name prefixes of users that keep trying
	// limit on the 99th percentile; 0 means that it is only reported
	MaxP99     float64 `json:"max_p99_seconds"`
	MinSamples int     `json:"min_samples,omitempty" sparse:"true"` // a sample is a change at a node; 0 means 1
	MinNodes   int     `json:"min_nodes,omitempty"`                 // with samples; 0 means 1
}

// effectSample is one change at one node.
type effectSample struct {
	change ruleChange
	node   string
	first  *history.Op // first attempt with the new answer; nil for none
	last   int64       // start of the last attempt after the confirmation with the old answer; 0 for none
	tried  int         // attempts that the change answers differently
}

// Name implements Checker.
func (Effect) Name() string { return "effect" }

func (c Effect) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	rules, err := newRuleHistory(h, "")
	if err != nil {
		return judgement{}, err
	}
	never := newViolation(CodeNeverInForce, promiseEffect,
		"confirmed {change|changes} never took effect at a node that confirmed {it|them}")
	slow := newViolation(CodeTooSlow, promiseEffect, "")
	var after, least, whole []float64
	var delays []delay
	nodes := map[string]bool{}
	samples := c.samples(h, rules, w)
	for _, s := range samples {
		op := s.change.op
		if s.first == nil {
			never.add(atOps(op), "%s %s, which %s confirmed, had no effect on %d {attempt|attempts} there", op.Target, op.Key,
				s.node, s.tried)
			continue
		}
		nodes[s.node] = true
		after = append(after, seconds(max(0, s.first.Complete-s.change.at)))
		least = append(least, seconds(max(0, s.last-s.change.at)))
		whole = append(whole, seconds(s.first.Complete-op.Invoke))
		if d := overrunDelay(Span{s.change.at, s.first.Complete}, c.MaxP99); d.excess > 0 {
			delays = append(delays, d)
		}
		if c.MaxP99 > 0 && s.last-s.change.at > nanos(c.MaxP99) {
			slow.add(atOps(op, s.first).withDelays(overrunDelay(Span{s.change.at, s.last}, c.MaxP99)),
				"%s %s was not in effect at %s %.3f s after it was confirmed", op.Target, op.Key,
				s.node, seconds(s.last-s.change.at))
		}
	}
	never.total = len(samples)
	slices.Sort(after)
	slices.Sort(least)
	slices.Sort(whole)
	p99, leastP99 := quantile(after, 0.99), quantile(least, 0.99)
	slow.reason = fmt.Sprintf("The 99th percentile of the time from a confirmed change to its effect is at least %.3f s, "+
		"above %g s.", leastP99, c.MaxP99)
	if leastP99 <= c.MaxP99 {
		slow.count = 0
	}
	j := judgement{
		figures: []Figure{count("samples", len(after)), count("nodes", len(nodes)),
			inSecs("after_confirmed_median_s", median(after)), inSecs("after_confirmed_p99_s", p99),
			inSecs("after_confirmed_max_s", quantile(after, 1)), inSecs("at_least_p99_s", leastP99),
			inSecs("at_least_max_s", quantile(least, 1)), inSecs("after_request_median_s", median(whole)),
			inSecs("after_request_p99_s", quantile(whole, 0.99))},
		violations: []*violation{never, slow},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewSamples, len(after), max(c.MinSamples, 1), "changes took effect during attempts"),
			tooFew(CodeTooFewNodes, len(nodes), max(c.MinNodes, 1), "nodes showed a change")),
		passReason: fmt.Sprintf(
			"In %s at %s, a confirmed change took effect within %.1f ms (median) and %.1f ms (99th percentile).",
			text.Count(len(after), "{sample|samples}"), text.Count(len(nodes), "{node|nodes}"), 1e3*median(after), 1e3*p99),
	}
	if c.MaxP99 > 0 && p99 > c.MaxP99 {
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			inconclusiveDelayed(delays, CodeUnsettled, "The 99th percentile of the time from a confirmed change to its effect "+
				"is between %.3f s and %.3f s. The attempts were too slow to compare it with %g s.", leastP99, p99, c.MaxP99))
	}
	return j, nil
}

// samples pairs confirmed changes with the attempts that show them.
func (c Effect) samples(h *history.History, rules *ruleHistory, w Span) []effectSample {
	attempts := map[string][]*history.Op{} // by user
	for op := range operations(h, "", history.Access) {
		if op.Outcome != history.Unknown && hasPrefix(op.Target, c.Users) {
			attempts[op.Target] = append(attempts[op.Target], op)
		}
	}
	var out []effectSample
	for _, user := range sortedKeys(attempts) {
		ops := attempts[user]
		slices.SortFunc(ops, func(a, b *history.Op) int { return int(a.ID - b.ID) })
		for _, k := range rules.recordsOf(user) {
			for _, change := range rules.changes[k] {
				if change.at == 0 || !w.Has(change.op.Invoke) {
					continue
				}
				for _, node := range sortedKeys(change.confirmedBy) {
					if s := rules.sample(change, user, node, ops); s.tried > 0 {
						out = append(out, s)
					}
				}
			}
		}
	}
	return out
}

// recordsOf returns the records that belong to one user alone.
func (r *ruleHistory) recordsOf(user string) []recordKey {
	keys := []recordKey{{TargetUsers, user}}
	for _, room := range r.rooms {
		keys = append(keys, recordKey{TargetMembers, room + "." + user})
	}
	return keys
}

// sample looks for the first attempt of a user at a node that shows a change, until the next change
// of the user's records begins.
func (r *ruleHistory) sample(change ruleChange, user, node string, ops []*history.Op) effectSample {
	until := int64(math.MaxInt64)
	for _, k := range r.recordsOf(user) {
		for _, other := range r.changes[k] {
			if other.op.ID > change.op.ID {
				until = min(until, other.op.Invoke)
			}
		}
	}
	s := effectSample{change: change, node: node}
	record := recordKey{change.op.Target, change.op.Key}
	for _, op := range ops {
		a, err := attemptOf(op)
		if err != nil || op.Node != node || op.Invoke < change.op.Invoke || op.Complete > until {
			continue
		}
		was := r.answers(a, node, op.Invoke, op.Complete, map[recordKey]string{record: change.before})
		is := r.answers(a, node, op.Invoke, op.Complete, map[recordKey]string{record: change.value})
		if was == is || was.yes && was.no || is.yes && is.no {
			continue // both rules may give the same answer
		}
		if allowed := op.Outcome == history.OK; allowed == is.yes {
			s.first, s.tried = op, s.tried+1
			return s
		}
		if op.Invoke >= change.at {
			s.last, s.tried = op.Invoke, s.tried+1
		}
	}
	return s
}

func (c Effect) corruptions() []Corruption {
	all := []Corruption{{"stale-node", Fail, CodeNeverInForce, "an attempt after a confirmed change", c.staleNode}}
	if c.MaxP99 > 0 {
		all = append(all, Corruption{"slow-time", Inconclusive, CodeUnsettled,
			"a change that took effect after it was confirmed", c.slowTime})
	}
	return all
}

// staleNode makes a node ignore a change that it confirmed: it inverts the answers that show it.
func (c Effect) staleNode(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	rules, err := newRuleHistory(h, "")
	if err != nil {
		return ""
	}
	samples, original := c.samples(h, rules, w), h.Ops
	rng.Shuffle(len(samples), func(i, j int) { samples[i], samples[j] = samples[j], samples[i] })
	for _, s := range samples {
		h.Ops = slices.Clone(original)
		user := userOf(s.change.op)
		var ops []*history.Op
		for op := range operations(h, user, history.Access) {
			if op.Outcome != history.Unknown {
				ops = append(ops, op)
			}
		}
		slices.SortFunc(ops, func(a, b *history.Op) int { return int(a.ID - b.ID) })
		for inverted := 0; ; inverted++ {
			now := rules.sample(s.change, user, s.node, ops)
			if now.first != nil {
				invertAnswer(now.first)
				continue
			}
			if now.tried > 0 && inverted > 0 {
				return fmt.Sprintf("inverted %d answers at %s, as if change %d had never arrived", inverted, s.node,
					s.change.op.ID)
			}
			break
		}
	}
	return ""
}

// slowTime stretches time until the limit is exceeded.
func (c Effect) slowTime(h *history.History, _ *rand.Rand) string {
	p99, _ := Judge(c, h).Figure("after_confirmed_p99_s")
	if p99 <= 0 {
		return ""
	}
	k := int64(math.Ceil(2 * c.MaxP99 / p99))
	changeAll(&h.Ops, func(*history.Op) bool { return true },
		func(op *history.Op) { op.Invoke, op.Complete = op.Invoke*k, op.Complete*k })
	changeAll(&h.Events, func(*history.Event) bool { return true }, func(e *history.Event) { e.At *= k })
	return fmt.Sprintf("made everything take %d times as long", k)
}

// userOf is the user whose record a change is about.
func userOf(op *history.Op) string {
	if op.Target != TargetMembers {
		return op.Key
	}
	return op.Key[strings.LastIndex(op.Key, ".")+1:] // "room.user"
}
