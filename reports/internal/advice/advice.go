// Package advice suggests what to do about a failed claim (a checked statement about a run).
//
// It looks for two kinds of explanation in the run's history. The first is a configuration that cannot survive the
// injected faults, such as a memory stream whose replicas were stopped. The second is a known nats-server bug
// whose symptom and preconditions match the run. If neither applies, it gives no advice.
//
// Times are in nanoseconds on the history's clock.
package advice

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Failure describes a failed claim and the run in which it failed.
type Failure struct {
	Spec         check.Spec
	Result       check.Result
	Loss, Outage bool  // whether the failure is data loss or unavailability; it may be neither
	At           int64 // time of the first evidence of the failure

	History *history.History
	Release string // nats-server version; "" unless the run tested plain nats-server
	Sync    string // the servers' sync_interval; "" if it is not known
}

// Fix returns advice for the user, or "" if there is none. It gives no advice for a loss that has several possible
// causes.
func (f Failure) Fix() string {
	streams := f.streams()
	for _, s := range streams {
		switch lossCauses := f.lossCauses(s); {
		case len(lossCauses) == 1:
			return lossCauses[0]
		case len(lossCauses) > 1:
			return ""
		}
		if fix := f.explainOutage(s); fix != "" {
			return fix
		}
	}
	// Faults that followed an outage cannot have caused it, so they must not satisfy a bug's preconditions.
	return f.likelyBugs(f.withoutLaterEvents().streams())
}

const (
	// electionTimeout is how long plain nats-server may take to replace a leader, including client retries.
	electionTimeout = 12e9
	// minElection is the shortest gap that is attributed to a leader election in plain nats-server.
	minElection = 4e9
	// gapLead is how long before a fault the resulting gap may begin. A gap starts at the last successful operation,
	// which precedes the fault.
	gapLead = 2e9
)

// explainOutage returns advice if unavailable replicas of s account for the whole outage, and "" otherwise.
//
// The outage begins at f.At and lasts for gap. A period of faults covers it if the outage began no more than
// gapLead before the period, and either the faults were never healed or the outage ended within an election after
// them.
func (f Failure) explainOutage(s *stream) string {
	if !f.Outage {
		return ""
	}
	gap := int64(f.Spec.Headline(f.Result).Gap * 1e9)
	// Only for these codes is the outage taken to have ended after gap.
	ended := f.Result.Code == check.CodeGapTooLong || f.Result.Code == check.CodeOpsFailed
	covers := func(x span) bool {
		return f.At >= x.from-gapLead && (x.to == forever || ended && f.At+gap <= x.to+electionTimeout)
	}
	enoughToBreakQuorum := s.Replicas - s.majority() + 1
	noQuorum := slices.ContainsFunc(s.affectedIntervals(takesDown, enoughToBreakQuorum), covers)
	lostNode := slices.ContainsFunc(s.affectedIntervals(takesDown, 1), covers)
	fitsElection := ended && f.Release != "" && minElection <= gap && gap <= electionTimeout
	switch {
	case noQuorum && s.Replicas < 3:
		return fmt.Sprintf("%s needs %s, so losing one node made it unavailable. Give it three replicas.",
			s.name, s.describeQuorum())
	case noQuorum:
		return fmt.Sprintf("%s needs %s, and fewer were up. Take fewer nodes down at once, or allow for that time.",
			s.name, s.describeQuorum())
	case lostNode && fitsElection:
		return fmt.Sprintf("%s lost a node, and a leader election in nats-server takes 4 to 9 s. Allow for that delay "+
			"in your timeouts and limits.",
			s.name)
	}
	return ""
}
