package backupmodel

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file compares what a stream or a backup holds with a history. All properties come down to one rule: each item
// must have a value that it can have had at some instant of a period. The period is the command's run time for a
// backup, and the present for a live stream.
//
// For example, a key is set to a and then to b before a backup begins, to c during the backup, and to d afterwards.
// The backup must have b or c. It may lack the key only if a client also tried to delete it.

// contents maps the items in a stream or a backup to their values.
type contents map[string]string

// A period includes both of its ends.
type period struct{ from, to instant }

func present() period { return period{now(), now()} }

// A problem is the way in which an item contradicts the history.
type problem string

const (
	lost        problem = "lost"
	resurrected problem = "present after a confirmed removal"
	wrongValue  problem = "stale, damaged or never accepted"
)

// A violation is an item with a value that it cannot have had.
type violation struct {
	problem   problem
	item, got string
	want      []string
	// refusals describes the item's requests that were answered with an error. If an item is lost although a removal
	// was refused, suspect that the server executed the removal anyway.
	refusals []string
}

func (v violation) String() string {
	return fmt.Sprintf("%s is %q, want one of %q (refused requests: %q)", v.item, v.got, v.want, v.refusals)
}

// check returns the items for which none of the copies has a value that the history allows during p. It needs at
// least one copy.
func check(h history, p period, copies ...contents) []violation {
	byTarget := map[string]history{}
	items := contents{}
	for _, r := range h {
		byTarget[r.target] = append(byTarget[r.target], r)
		if r.action == write {
			items[r.target] = absent
		}
	}
	for _, c := range copies {
		maps.Copy(items, c)
	}
	var violations []violation
	for _, item := range slices.Sorted(maps.Keys(items)) {
		requests := requestsFor(item, byTarget)
		want := possibleValues(requests, p)
		if slices.ContainsFunc(copies, func(c contents) bool { return slices.Contains(want, c[item]) }) {
			continue
		}
		v := violation{problem: wrongValue, item: item, got: items[item], want: want}
		for _, r := range requests {
			if r.outcome == refused {
				v.refusals = append(v.refusals, fmt.Sprintf("%s at %v: %v", r.target, time.Duration(r.start), r.err))
			}
		}
		wasWritten := slices.ContainsFunc(byTarget[item], func(r request) bool {
			return r.value == v.got && r.outcome != refused
		})
		if v.got == absent {
			v.problem = lost
		} else if wasWritten && slices.Equal(want, []string{absent}) {
			v.problem = resurrected
		}
		violations = append(violations, v)
	}
	return violations
}

// requestsFor returns the requests that target the item by its name or by an alias.
func requestsFor(item string, byTarget map[string]history) history {
	targets := map[string]bool{item: true}
	for _, r := range byTarget[item] {
		for _, alias := range r.aliases {
			targets[alias] = true
		}
	}
	var requests history
	for target := range targets {
		requests = append(requests, byTarget[target]...)
	}
	return requests
}

// possibleValues returns the values that an item with these requests can have had during p, sorted.
//
// A request's value is ruled out only by evidence: the request was refused, it started after the period, or it had
// ended before the start of another request that was confirmed before the period.
func possibleValues(requests history, p period) []string {
	overwrittenAt := -never
	for _, r := range requests {
		if r.outcome == confirmed && r.end < p.from {
			overwrittenAt = max(overwrittenAt, r.start)
		}
	}
	var values []string
	if overwrittenAt == -never {
		values = append(values, absent)
	}
	for _, r := range requests {
		if r.outcome != refused && r.start <= p.to && r.end >= overwrittenAt {
			values = append(values, r.value)
		}
	}
	slices.Sort(values)
	return slices.Compact(values)
}
