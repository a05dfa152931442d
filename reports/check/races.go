package check

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Event kinds that [Races] reads.
const (
	// KindRace is a report of Go's race detector. Its Detail has the two accesses.
	KindRace = "data-race"
	// KindRaceSearch records that a node's whole log was searched for race reports.
	KindRaceSearch = "race-search"
)

// Races checks that Go's race detector reported nothing in any server's log. The result is
// inconclusive if no log was searched. It does not verify that the servers were built with -race.
type Races struct{}

// Name implements Checker.
func (Races) Name() string { return "races" }

// judge fails if the history has a race report. Otherwise it passes, provided that at least one log was searched.
func (Races) judge(h *history.History) (judgement, error) {
	races := newViolation(CodeDataRace, promiseNoRace, "data {race|races} {was|were} reported")
	logs := 0
	for i := range h.Events {
		switch e := &h.Events[i]; e.Kind {
		case KindRaceSearch:
			logs++
		case KindRace:
			races.add(atTime(e.At), "on %s: %s", strings.Join(e.Nodes, ", "), e.Detail)
		}
	}
	return judgement{
		figures:         []Figure{count("logs", logs)},
		violations:      []*violation{races},
		whyInconclusive: tooFew(CodeTooFewEvents, logs, 1, "logs were searched"),
		passReason: fmt.Sprintf("The race detector reported nothing in the logs of %s.",
			text.Count(logs, "{node|nodes}")),
	}, nil
}

// corruptions returns the checker's self-test: once a race report is planted in a copy of a history that passed, the
// checker must fail with CodeDataRace.
func (Races) corruptions() []Corruption {
	return []Corruption{{Name: "report-race", Verdict: Fail, Code: CodeDataRace, Needs: "a log that was searched",
		Apply: reportRace}}
}

// reportRace turns a random log search into a race report. It returns a description of the change, or "" if the history
// has no log search.
func reportRace(h *history.History, rng *rand.Rand) string {
	isSearch := func(e *history.Event) bool { return e.Kind == KindRaceSearch }
	return change(rng, &h.Events, isSearch, func(e *history.Event) string {
		e.Kind = KindRace
		e.Detail = "a write and a read"
		return "let the detector report a race on " + strings.Join(e.Nodes, ", ")
	})
}
