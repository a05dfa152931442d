// Package nightly holds the plan and the stored state of 'chaos nightly', which runs a matrix of scenarios
// against several builds.
//
// The plan (plan.yaml) has one [Column] for each build. A scenario checks claims, and every claim must hold
// unless the column lists it as a known failure. An expected failure that does not occur is also an error,
// which keeps the plan up to date. A column may name a reference build, and a fault must then not disrupt
// clients much more than it does on that build (see [Column.Compare]).
//
// A nightly run can be split into shards, one for each machine. The package stores three files, and replaces
// each atomically:
//
//   - [ProgressFile] lets an interrupted shard resume.
//   - [HistoryFile] holds the outcomes of recent runs and names the baseline, the last build that passed a whole
//     run.
//   - [SourceFile] holds the baseline's source code, in case git does not have it.
package nightly

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/sut/cluster/program"
)

// DefaultPlan is the text of the default plan.
//
//go:embed plan.yaml
var DefaultPlan []byte

// A Column is one build in the matrix, with its scenarios and their expected results.
type Column struct {
	Build string   `yaml:"build"`
	Full  bool     `yaml:"full"` // like the --full flag
	Only  []string `yaml:"only"` // scenarios and families to run instead of the defaults
	Also  []string `yaml:"also"` // scenarios and families to run in addition
	Gate  bool     `yaml:"gate"` // the deploy gate must pass

	// FailoverRounds is how many times 'chaos compare' runs the build and the baseline; 0 for no comparison.
	FailoverRounds uint16 `yaml:"failover_rounds"`

	// Beside names the reference build, which must be another build of the plan. No fault may disrupt clients
	// clearly more than on the reference build, except as Trades allow.
	Beside string               `yaml:"beside"`
	Trades []AcceptedRegression `yaml:"trades"`

	// Policy is the file given with --policy, or "" for the built-in policy.
	Policy string `yaml:"-"`

	// SkipOn maps a GOOS/GOARCH pattern to the scenarios that cannot run on matching platforms.
	SkipOn map[string][]string `yaml:"skip_on"`

	// These fields map a scenario name to patterns of claim IDs. Each pattern in Fails must match a failed
	// claim. Claims in MayFail may pass or fail, and claims in Unjudged may end without a verdict.
	Fails    map[string][]string `yaml:"fails"`
	MayFail  map[string][]string `yaml:"may_fail"`
	Unjudged map[string][]string `yaml:"unjudged"`
}

// Parse decodes and validates a plan.
func Parse(text []byte) (plan []Column, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(&plan); err != nil {
		return nil, err
	}
	if len(plan) == 0 {
		return nil, errors.New("the plan lists no builds")
	}
	for i, c := range plan {
		if slices.ContainsFunc(plan[:i], func(other Column) bool { return other.Build == c.Build }) {
			return nil, fmt.Errorf("the plan lists the build %s twice", c.Build)
		}
		if err := errors.Join(c.check(), c.checkComparison(plan)); err != nil {
			return nil, fmt.Errorf("%s: %w", c.Build, err)
		}
	}
	return plan, nil
}

func (c Column) check() error {
	names, err := c.Scenarios()
	if err != nil {
		return err
	}
	for _, listed := range []map[string][]string{c.Fails, c.MayFail, c.Unjudged} {
		for name := range listed {
			if !slices.Contains(names, name) {
				return fmt.Errorf("the plan lists expected failures for %s, but this build does not run that scenario", name)
			}
		}
	}
	return c.checkSkips(names)
}

// Scenarios returns the names of the selected scenarios that apply to the column's build.
func (c Column) Scenarios() (names []string, err error) {
	kind, _, err := program.Parse(c.Build)
	if err != nil {
		return nil, err
	}
	// Select takes a comma-separated list. An empty list, as from an empty Only, selects the defaults.
	for _, words := range append([]string{strings.Join(c.Only, ",")}, c.Also...) {
		list, err := scenarios.Select(scenarios.All(), words, c.Full)
		if err != nil {
			return nil, err
		}
		for _, s := range list {
			if scenarios.AppliesTo(kind, s) && !slices.Contains(names, s.Name) {
				names = append(names, s.Name)
			}
		}
	}
	if len(names) == 0 {
		return nil, errors.New("none of the selected scenarios applies to this build")
	}
	return names, nil
}

// CheckOutcome returns nil if a scenario's outcome is what the plan expects, and a [reports.StatusError] otherwise.
// A known failure allows only the claims that the plan lists: any other claim must still hold.
func (c Column) CheckOutcome(o render.Outcome) error {
	unexpectedFailures := withoutMatches(o.Failed, slices.Concat(c.Fails[o.Scenario], c.MayFail[o.Scenario]))
	unjudged := withoutMatches(o.Unjudged, c.Unjudged[o.Scenario])
	missingFailures := slices.DeleteFunc(slices.Clone(c.Fails[o.Scenario]), func(pattern string) bool {
		return anyMatch([]string{pattern}, o.Failed...)
	})
	where := o.Scenario + " on " + c.Build
	switch {
	case len(unexpectedFailures) > 0:
		return reports.StatusFail.Errorf("%s: %s failed", where, strings.Join(unexpectedFailures, ", "))
	// No claim failed, but the scenario did not pass either: it was inconclusive or did not run, for example.
	case len(o.Failed) == 0 && o.Status != reports.StatusPass:
		return o.Status.Errorf("%s: %s", where, o.Status.Word())
	case len(unjudged) > 0:
		return reports.StatusInconclusive.Errorf("%s: no verdict on %s", where, strings.Join(unjudged, ", "))
	case len(missingFailures) > 0:
		return reports.StatusFail.Errorf("%s: %s held, but the plan expects a failure", where,
			strings.Join(missingFailures, ", "))
	}
	return nil
}

// withoutMatches returns the IDs that match none of the patterns.
func withoutMatches(ids, patterns []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return anyMatch(patterns, id) })
}

func anyMatch(patterns []string, ids ...string) bool {
	for _, pattern := range patterns {
		for _, id := range ids {
			if matches, _ := path.Match(pattern, id); matches { // an invalid pattern matches nothing
				return true
			}
		}
	}
	return false
}
