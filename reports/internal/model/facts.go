package model

import "slices"

// This file lets a violation say what went wrong without its sentence. A rule can be broken in several ways, and the
// ways often have different bugs behind them. Each has a fact: a short ID by which exploration groups failures and
// recognises known bugs. Stored findings contain these IDs, so an ID must never change. The sentences may.

// A way is one of several ways to break a rule.
type way struct {
	rule *Rule
	id   string
}

// as returns the way to break r whose violations have the fact id.
func (r *Rule) as(id string) way { return way{r, id} }

// A ruleOrWay is what a check requires: a *Rule, or one way of it.
type ruleOrWay interface {
	split() (_ *Rule, wayID string)
}

func (r *Rule) split() (*Rule, string) { return r, "" }
func (w way) split() (*Rule, string)   { return w.rule, w.id }

// A fact is a part of a violation's sentence that also tells the violation apart from others. It is passed to require
// among the arguments of the sentence. The zero fact adds nothing to either.
type fact struct {
	id   string
	text string
}

func (f fact) String() string { return f.text }

// A quote is an argument of a violation's sentence that has the server's or the client library's words.
type quote string

// noteFacts sets v.Facts and v.Quote from the way in which the rule was broken, and from the sentence's arguments.
func (v *Violation) noteFacts(wayID string, args []any) {
	v.Facts = []string{wayID}
	for _, arg := range args {
		switch arg := arg.(type) {
		case fact:
			v.Facts = append(v.Facts, arg.id)
		case quote:
			v.Quote = string(arg)
		}
	}
	v.Facts = slices.DeleteFunc(v.Facts, func(id string) bool { return id == "" })
}

// IsHarmlessLeftover reports whether the facts of a violation of the rule "not-removed" show that no deletion, purge,
// rollup or expiry was undone: the message stayed after its acks, or a limit has room for it again.
func IsHarmlessLeftover(facts []string) bool {
	has := func(f fact) bool { return slices.Contains(facts, f.id) }
	// A limit may have evicted a message that also had to be removed for another reason.
	hadToGo := slices.ContainsFunc([]fact{removedByDeletion, removedByPurge, removedByRollup, removedByExpiry}, has)
	return has(removedByAcks) || has(forgottenEvictionHint) && !hadToGo
}
