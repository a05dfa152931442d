package runner

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
)

// This file translates the requirements of the gate's policy into the scenarios that [RunForGate] selects.

// required returns the scenarios that the policy requires of a run with the options o.
func (c *completion) required(o Options) (names []string) {
	policy := c.gate.Policy
	for _, sc := range scenarios.All() {
		isRequired := policy.RequireDefaults && !sc.Nightly
		if sc.Family == regressions.Family {
			isRequired = policy.RequireRegressions
		}
		if isRequired {
			names = append(names, sc.Name)
		}
	}
	for _, word := range c.gate.Required() {
		members, _ := scenarios.Select(scenarios.All(), word, false) // checkSatisfiable reports an unknown word
		// The gate is satisfied with one member of a family, so the nightly members run only if there is no other.
		hasDaily := slices.ContainsFunc(members, func(sc engine.Scenario) bool { return !sc.Nightly })
		for _, sc := range members {
			if !sc.Nightly || !hasDaily {
				names = append(names, sc.Name)
			}
		}
	}
	if o.resumed != nil && o.Regressions != "" { // a user's files always run
		names = append(names, slices.DeleteFunc(slices.Clone(o.resumed.run.Scenarios), func(name string) bool {
			return !strings.HasPrefix(name, userRegressionPrefix)
		})...)
	}
	return names
}

// checkSatisfiable returns an error if a run with the options o cannot have everything that the policy requires. The
// gate would ignore that run, and check an older one.
func (c *completion) checkSatisfiable(o Options) error {
	for _, word := range c.gate.Required() {
		isUserFile := strings.HasPrefix(word, userRegressionPrefix)
		if isUserFile && o.Regressions == "" {
			return fmt.Errorf("the policy requires %s: name the folder of your files with --regressions (REGRESSIONS=)", word)
		}
		if _, err := scenarios.Select(scenarios.All(), word, false); err != nil && !isUserFile {
			return fmt.Errorf("the policy requires an unknown scenario: %w", err)
		}
	}
	if o.Scenarios == "" {
		return errors.New("the policy requires no scenario, so there is nothing to run")
	}
	return nil
}

// scenariosWith returns a value for Options.Scenarios that selects the given words and all required scenarios.
func (c *completion) scenariosWith(words string, o Options) string {
	names := c.required(o)
	if o.Regressions != "" {
		names = append(names, regressions.UserFamily)
	}
	defaults, _ := scenarios.Select(scenarios.All(), label.Default, false)
	var defaultNames []string
	for _, sc := range defaults {
		defaultNames = append(defaultNames, sc.Name)
	}
	if (reports.Plan{Scenarios: names}).Includes(reports.Plan{Scenarios: defaultNames}) { // keep printed commands short
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(defaultNames, name) })
		names = append(names, label.Default)
	}
	names = append(names, strings.FieldsFunc(words, func(r rune) bool { return r == ',' })...)
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ",")
}
