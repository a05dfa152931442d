// Package regressions contains the scenarios that check that the daemon's fixed bugs stay fixed.
// Most of those bugs need a rare combination of settings, calls and faults, which general scenarios do not reach.
// CONTRIBUTING.md shows how to add one.
//
// Each fixed bug is an entry, and has a claim with the entry's name. There are two kinds of entries. A script
// (scripts/*.json) is a fixed list of requests and faults. It runs against the binary under test, and a model of
// JetStream checks the responses (scripts.go). A Go test (table.go) runs on the source tree from which that binary
// was built (tests.go).
package regressions

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// Scenario family names.
const (
	Family     = "regressions"
	UserFamily = "own-regressions" // a user's findings and experiments
)

// An Entry is one fixed bug.
type Entry struct {
	Name string
	Doc  string // what must hold
}

// Scenarios returns the scenarios of the family "regressions".
func Scenarios() (all []engine.Scenario) {
	for _, c := range clusters {
		all = append(all, c.scenario())
	}
	return append(all, testRun{entries: tests}.scenario())
}

// Entries yields the entries of the named scenario, each with the IDs of its claims. For any name other than a
// script scenario's, it yields the Go test entries.
func Entries(scenario string) iter.Seq2[Entry, []string] {
	for _, c := range clusters {
		if c.name == scenario {
			return withClaims(c.scripts())
		}
	}
	return withClaims(availableOn(runtime.GOOS, tests))
}

// anyEntry is a [scriptEntry] or a [testEntry].
type anyEntry interface {
	entry() Entry
	claims() []string
}

func (e Entry) entry() Entry { return e }

func withClaims[E anyEntry](all []E) iter.Seq2[Entry, []string] {
	return func(yield func(Entry, []string) bool) {
		for _, e := range all {
			if !yield(e.entry(), e.claims()) {
				return
			}
		}
	}
}

const entriesNote = "entries"

// recordEntries returns a step that records the claim IDs of the run's entries. A later release has more entries,
// and must not expect them when it checks this run's stored bundle.
func recordEntries[E anyEntry](all []E) engine.Step {
	var ids []string
	for _, e := range all {
		ids = append(ids, e.claims()...)
	}
	return engine.Do(fmt.Sprintf("list the %d entries", len(all)), func(_ context.Context, r *engine.Run) error {
		r.Note(entriesNote, strings.Join(ids, " "))
		return nil
	})
}

// keepRecorded returns the claims whose IDs [recordEntries] recorded in the run, or all claims if the run has no
// such record.
func keepRecorded(r *engine.Run, all []reports.Claim) []reports.Claim {
	r.Rec.Last(func(h *history.History) {
		if i := slices.IndexFunc(h.Events, func(e history.Event) bool { return e.Name == entriesNote }); i >= 0 {
			ids := strings.Fields(h.Events[i].Detail)
			all = slices.DeleteFunc(all, func(c reports.Claim) bool { return !slices.Contains(ids, c.ID) })
		}
	})
	return all
}
