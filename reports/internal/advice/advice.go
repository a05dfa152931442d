// Package advice says what to do about a failed claim, from the facts of its run: a set-up that cannot
// survive the run's faults, or a known bug that fits. Without either it says nothing.
package advice

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Failure is a failed claim and its run.
type Failure struct {
	Spec         check.Spec
	Result       check.Result
	Loss, Outage bool  // what kind of failure it is, if either
	At           int64 // of its first evidence

	History *history.History
	Release string // "" unless the run tested plain nats-server
	Sync    string // the servers' sync_interval; "" if it is not known
}

// Fix returns the advice, or "". It has none for a loss that has several possible causes.
func (f Failure) Fix() string {
	streams := f.streams()
	for _, s := range streams {
		switch causes := f.causes(s); {
		case len(causes) == 1:
			return causes[0]
		case len(causes) > 1:
			return ""
		}
		if fix := f.explainOutage(s); fix != "" {
			return fix
		}
	}
	return f.likelyBugs(f.withoutLaterSteps().streams())
}

const (
	election = 12e9 // ns that plain nats-server may take to replace a leader, with the clients' retries
	lastAck  = 2e9  // ns by which a gap may begin before its fault
)

// explainOutage names missing replicas only if they account for all of the outage.
func (f Failure) explainOutage(s *stream) string {
	gap := int64(f.Spec.Headline(f.Result).Gap * 1e9)
	ended := f.Result.Code == check.CodeGapTooLong || f.Result.Code == check.CodeOpsFailed
	covers := func(x span) bool {
		return f.At >= x.from-lastAck && (x.to == never || ended && f.At+gap <= x.to+election)
	}
	switch noQuorum := slices.ContainsFunc(s.spans(takesDown, s.Replicas-s.majority()+1), covers); {
	case !f.Outage:
	case noQuorum && s.Replicas < 3:
		return fmt.Sprintf("%s needs %s, so one node stopped it. Give it three replicas.", s.name, s.quorum())
	case noQuorum:
		return fmt.Sprintf("%s needs %s, and fewer were up. Take fewer nodes down at once, or allow for that time.",
			s.name, s.quorum())
	case ended && f.Release != "" && gap >= 4e9 && gap <= election && slices.ContainsFunc(s.spans(takesDown, 1), covers):
		return fmt.Sprintf("%s lost a node, and an election of nats-server takes 4 to 9 s. Allow for that time.", s.name)
	}
	return ""
}
