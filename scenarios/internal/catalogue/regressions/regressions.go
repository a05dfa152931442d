// Package regressions has the scenarios that try the daemon's fixed bugs again.
//
//	scripts/*.json ── script.Together ──> three clusters of the binary under test ──> the model
//	table.go ──────── go test ──────────> the source that gives this binary ────────> passed or failed
//
// Each entry has a claim of its name.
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

// The families.
const (
	Family    = "regressions"
	OwnFamily = "own-regressions" // a user's findings and experiments
)

// An Entry is one fixed bug.
type Entry struct {
	Name string
	Doc  string // what must hold
}

// Scenarios returns the family.
func Scenarios() (all []engine.Scenario) {
	for _, c := range clusters {
		all = append(all, c.scenario())
	}
	return append(all, testRun{entries: tests}.scenario())
}

// Entries yields those that a scenario of the family has, with the ids of their claims.
func Entries(scenario string) iter.Seq2[Entry, []string] {
	for _, c := range clusters {
		if c.name == scenario {
			return withClaims(c.scripts())
		}
	}
	return withClaims(existOn(runtime.GOOS, tests))
}

// evidence is a script or a test.
type evidence interface {
	entry() Entry
	claims() []string
}

func (e Entry) entry() Entry { return e }

func withClaims[E evidence](all []E) iter.Seq2[Entry, []string] {
	return func(yield func(Entry, []string) bool) {
		for _, e := range all {
			if !yield(e.entry(), e.claims()) {
				return
			}
		}
	}
}

const entriesNote = "entries"

// listing records the claims of a run's entries. A later release has more, and must not miss them in a stored bundle.
func listing[E evidence](all []E) engine.Step {
	var ids []string
	for _, e := range all {
		ids = append(ids, e.claims()...)
	}
	return engine.Do(fmt.Sprintf("list the %d entries", len(all)), func(_ context.Context, r *engine.Run) error {
		r.Note(entriesNote, strings.Join(ids, " "))
		return nil
	})
}

// listed keeps the claims of a run's [listing], if it has one.
func listed(r *engine.Run, all []reports.Claim) []reports.Claim {
	r.Rec.Last(func(h *history.History) {
		if i := slices.IndexFunc(h.Events, func(e history.Event) bool { return e.Name == entriesNote }); i >= 0 {
			ids := strings.Fields(h.Events[i].Detail)
			all = slices.DeleteFunc(all, func(c reports.Claim) bool { return !slices.Contains(ids, c.ID) })
		}
	})
	return all
}
