// Package nightly has the plan of the nightly matrix, and the record of earlier nights.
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
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/sut/cluster/program"
)

// BuiltIn is the project's own plan.
//
//go:embed plan.yaml
var BuiltIn []byte

// A Column is one build, and what is expected of it.
type Column struct {
	Build string   `yaml:"build"`
	Full  bool     `yaml:"full"` // as --full
	Only  []string `yaml:"only"` // scenarios and families, in place of the default ones
	Also  []string `yaml:"also"` // the same, in addition
	Gate  bool     `yaml:"gate"` // the deploy gate must pass

	// FailoverRounds is how often 'chaos compare' runs the build and the baseline; 0 for no comparison.
	FailoverRounds uint16 `yaml:"failover_rounds"`

	// Beside is another build of the plan. No fault may cost an application clearly more than there, but for Trades.
	Beside string  `yaml:"beside"`
	Trades []Trade `yaml:"trades"`

	// Policy is the file of --policy; "" for the built-in policy.
	Policy string `yaml:"-"`

	// SkipOn lists the scenarios that a platform cannot run, by a pattern of GOOS/GOARCH.
	SkipOn map[string][]string `yaml:"skip_on"`

	// Patterns of claim IDs, by scenario.
	Fails    map[string][]string `yaml:"fails"`
	MayFail  map[string][]string `yaml:"may_fail"`
	Unjudged map[string][]string `yaml:"unjudged"`
}

// Parse reads and checks a plan.
func Parse(text []byte) (plan []Column, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(&plan); err != nil {
		return nil, err
	}
	if len(plan) == 0 {
		return nil, errors.New("it names no build")
	}
	for i, c := range plan {
		if slices.ContainsFunc(plan[:i], func(other Column) bool { return other.Build == c.Build }) {
			return nil, fmt.Errorf("it names %s twice", c.Build)
		}
		if err := errors.Join(c.check(), c.checkBeside(plan)); err != nil {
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
				return fmt.Errorf("it has expected failures of %s, which it does not run", name)
			}
		}
	}
	return c.checkSkips(names)
}

// Scenarios lists the names of those that run on this build.
func (c Column) Scenarios() (names []string, err error) {
	kind, _, err := program.Parse(c.Build)
	if err != nil {
		return nil, err
	}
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
		return nil, errors.New("none of its scenarios applies to it")
	}
	return names, nil
}

// Judge returns nil for the expected outcome, and otherwise a [reports.StatusError]. A known failure excuses
// no claim that the plan does not name.
func (c Column) Judge(o reports.Outcome) error {
	surprises := without(o.Failed, slices.Concat(c.Fails[o.Scenario], c.MayFail[o.Scenario]))
	unjudged := without(o.Unjudged, c.Unjudged[o.Scenario])
	mended := slices.DeleteFunc(slices.Clone(c.Fails[o.Scenario]), func(pattern string) bool {
		return anyMatch([]string{pattern}, o.Failed...)
	})
	where := o.Scenario + " on " + c.Build
	switch {
	case len(surprises) > 0:
		return reports.StatusFail.Errorf("%s: %s failed", where, strings.Join(surprises, ", "))
	case len(o.Failed) == 0 && o.Status != reports.StatusPass:
		return o.Status.Errorf("%s: %s", where, o.Status.Word())
	case len(unjudged) > 0:
		return reports.StatusInconclusive.Errorf("%s: no verdict on %s", where, strings.Join(unjudged, ", "))
	case len(mended) > 0:
		return reports.StatusFail.Errorf("%s: %s held, and the plan expects a failure", where, strings.Join(mended, ", "))
	}
	return nil
}

func without(ids, patterns []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return anyMatch(patterns, id) })
}

func anyMatch(patterns []string, ids ...string) bool {
	for _, pattern := range patterns {
		for _, id := range ids {
			if matches, _ := path.Match(pattern, id); matches { // a bad pattern excuses nothing
				return true
			}
		}
	}
	return false
}
