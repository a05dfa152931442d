// Package coverage tells which features of NATS scenarios test: with which clients, judged by which
// checkers, and under which faults. It reads the plans and the claims of the scenarios.
package coverage

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Row is a feature, and what tests it. Without scenarios nothing does.
type Row struct {
	Feature   string   `json:"feature"`
	Clients   []string `json:"clients"`   // types of package workload
	Checkers  []string `json:"checkers"`  // that judge what these clients did
	Faults    []string `json:"faults"`    // groups of faults that are injected meanwhile
	Scenarios []string `json:"scenarios"` // in which all this happens
}

// unlisted are the features that no workload has, in the order of their worth to users.
var unlisted = []string{
	"counters, and the atomicity of replicated batches under faults",
	"moves of streams on request",
	"JWT accounts and auth callout",
}

func emptyRow(feature string) Row {
	return Row{Feature: feature, Clients: []string{}, Checkers: []string{}, Faults: []string{}, Scenarios: []string{}}
}

// Of returns a row for every feature.
func Of(all []engine.Scenario) ([]Row, error) {
	var rows []Row
	for _, f := range load.Features() {
		rows = append(rows, emptyRow(f.Name))
	}
	for _, name := range unlisted {
		rows = append(rows, emptyRow(name))
	}
	for _, s := range all {
		for _, kind := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
			if s.Applies(kind, nil) != "" {
				continue
			}
			r, err := engine.Planned(s, kind, 1, true)
			if err != nil {
				return nil, err
			}
			claims := s.Claims(r)
			for i, f := range load.Features() {
				rows[i].add(f, r, claims)
			}
		}
	}
	for _, r := range rows {
		slices.Sort(r.Checkers)
		slices.Sort(r.Clients)
		slices.Sort(r.Faults)
	}
	return rows, nil
}

// add enters what a scenario tests of a feature.
func (r *Row) add(f load.Feature, run *engine.Run, claims []reports.Claim) {
	for _, s := range run.Steps {
		for _, w := range s.Clients {
			w, _ = workload.Unwrap(w)
			checkers := judges(f, w, claims)
			if len(checkers) == 0 {
				continue
			}
			insert(&r.Clients, reflect.TypeOf(w).Elem().Name())
			insert(&r.Checkers, checkers...)
			insert(&r.Scenarios, run.Scenario.Name)
			for _, step := range run.Steps {
				if d, ok := faults.Lookup(step.Fault); ok {
					insert(&r.Faults, d.Group)
				}
			}
		}
	}
}

func insert(set *[]string, words ...string) {
	for _, w := range words {
		if !slices.Contains(*set, w) {
			*set = append(*set, w)
		}
	}
}

// Unjudged lists what clients do in these steps without a claim that can judge it.
func Unjudged(steps []engine.Step, claims []reports.Claim) (missing []string) {
	for _, s := range steps {
		for _, w := range s.Clients {
			w, _ = workload.Unwrap(w)
			for _, f := range load.Features() {
				if does(f, w) && len(judges(f, w, claims)) == 0 {
					missing = append(missing, fmt.Sprintf("%s: %s", w.Name(), f.Name))
				}
			}
		}
	}
	return missing
}

// does reports whether a client uses the feature.
func does(f load.Feature, w workload.Workload) bool { return f.Target(w) != "" }

// judges lists the checkers of the claims about a client's use of the feature.
func judges(f load.Feature, w workload.Workload, claims []reports.Claim) (checkers []string) {
	if !does(f, w) {
		return nil
	}
	for _, c := range claims {
		if judgedBy(f, c.Spec, f.Target(w)) {
			insert(&checkers, c.Spec.Checker)
		}
	}
	return checkers
}

// scope is the part of a checker's parameters that says what it is about.
type scope struct {
	Target string   `json:"target"`
	Kinds  []string `json:"kinds"` // of deliveries
}

func scopeOf(s check.Spec) (about scope) {
	_ = json.Unmarshal(s.Params, &about) // parameters are JSON objects; those without these fields are about all
	return about
}

func judgedBy(f load.Feature, s check.Spec, target string) bool {
	about := scopeOf(s)
	return (about.Target == "" || about.Target == target) && slices.ContainsFunc(f.Checkers, func(c check.Checker) bool {
		return c.Name() == s.Checker && (f.Kind == "" || len(about.Kinds) == 0 || slices.Contains(about.Kinds, f.Kind))
	})
}

// Table is the rows as a Markdown table that is readable as text, and a list of what is not tested.
func Table(rows []Row) string {
	lines := [][]string{{"feature", "clients", "checkers", "faults"}, nil}
	var missing strings.Builder
	for _, r := range rows {
		if len(r.Scenarios) == 0 {
			fmt.Fprintf(&missing, "- %s\n", r.Feature)
			continue
		}
		lines = append(lines, []string{r.Feature, strings.Join(r.Clients, ", "), strings.Join(r.Checkers, ", "),
			strings.Join(r.Faults, ", ")})
	}
	width := make([]int, len(lines[0]))
	for _, l := range lines {
		for i, cell := range l {
			width[i] = max(width[i], len(cell))
		}
	}
	for _, w := range width {
		lines[1] = append(lines[1], strings.Repeat("-", w))
	}
	var b strings.Builder
	for _, l := range lines {
		for i, cell := range l {
			fmt.Fprintf(&b, "| %-*s ", width[i], cell)
		}
		b.WriteString("|\n")
	}
	return b.String() + "\nNot tested:\n\n" + missing.String()
}
