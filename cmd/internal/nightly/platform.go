package nightly

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file decides which scenarios a nightly run skips on this machine, because they cannot run on its platform. The
// nightly plan has one Column for each build, and its skip_on maps a pattern such as "darwin/*" to scenario names.

// Platform returns the GOOS/GOARCH of env, such as "linux/arm64", for matching against [Column.SkipOn].
func Platform(env reports.Environment) string { return env.OS + "/" + env.Arch }

// SplitByPlatform divides the column's scenarios into those that must run on a platform, and those that the plan
// skips there.
func (c Column) SplitByPlatform(platform string) (run, skipped []engine.Scenario) {
	var listed []string
	for pattern, skipNames := range c.SkipOn {
		if anyMatch([]string{pattern}, platform) {
			listed = append(listed, skipNames...)
		}
	}
	names, _ := c.Scenarios() // Parse has checked them
	all := scenarios.All()
	for _, name := range names {
		// Scenarios returns only known names, so the index is valid.
		s := all[slices.IndexFunc(all, func(s engine.Scenario) bool { return s.Name == name })]
		if slices.Contains(listed, s.Name) {
			skipped = append(skipped, s)
		} else {
			run = append(run, s)
		}
	}
	return run, skipped
}

// checkSkips validates SkipOn against the column's scenario names. Families (named groups of scenarios) are not
// accepted, because a scenario added to a family later would be skipped unnoticed.
func (c Column) checkSkips(names []string) error {
	for pattern, listed := range c.SkipOn {
		if _, err := path.Match(pattern, ""); err != nil || strings.Count(pattern, "/") != 1 {
			return fmt.Errorf("skip_on has %q; want a platform such as linux/arm64 or darwin/*", pattern)
		}
		for _, name := range listed {
			if !slices.Contains(names, name) {
				return fmt.Errorf("skip_on lists %s, which is not one of this build's scenarios", name)
			}
		}
	}
	return nil
}

// Names returns the names of the scenarios in list.
func Names(list []engine.Scenario) (names []string) {
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

// SkippedSelectors filters selectors, which name scenarios or families, down to those that the plan skips entirely on
// platform. A selector that matches none of the column's scenarios is dropped.
func (c Column) SkippedSelectors(platform string, selectors []string) []string {
	run, skipped := c.SplitByPlatform(platform)
	return slices.DeleteFunc(slices.Clone(selectors), func(selector string) bool {
		matches := func(s engine.Scenario) bool { return s.Name == selector || s.Family == selector }
		return slices.ContainsFunc(run, matches) || !slices.ContainsFunc(skipped, matches)
	})
}
